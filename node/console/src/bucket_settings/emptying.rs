//! Deletes the versions and incomplete uploads of a bucket. It never bypasses Object Lock.

use std::collections::HashSet;

use api_s3::documents::Permission;
use api_s3::port::{
    BucketName, BucketSettings, DeleteObject, DeleteVersion, Error, ListCursor, ListedVersion, ObjectKey,
    UploadRef, VersionContent, WriteConditions,
};
use http::StatusCode;
use maud::{Html, html};

use super::BucketView;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::history::undo_hint;
use crate::html::{card_with, count, destructive, dialog, input};
use crate::problem::Problem;
use crate::progress::Progress;
use crate::store::{BATCH, Store, all_uploads, all_versions};

/// Versions of one key that a step deletes. They are held in memory.
const MAX_VERSIONS: usize = 50_000;

pub(crate) fn card(view: &BucketView<'_>, settings: &BucketSettings) -> Html {
    let delete = Permission::DeleteObject.of_version(settings.versioning.is_some());
    let needed = [
        delete,
        Permission::ListBucketVersions,
        Permission::ListBucketMultipartUploads,
    ];
    let undo = undo_hint(view.context, view.bucket);
    let fields = html! {
        p { "All objects, old versions and incomplete uploads in " strong { (view.bucket.as_str()) } " are deleted. Locked versions stay. " (undo) }
        (input("Type the bucket's name to confirm", "confirm", "", ""))
    };
    let controls = html! {
        @if needed.iter().all(|permission| view.can(*permission)) {
            (dialog("Empty bucket", &view.url("empty-bucket", &[]), fields))
        }
        @if view.rights.can_delete_bucket() {
            (destructive("Delete bucket", &view.url("delete-bucket", &[]), "The bucket and its settings are deleted. It must be empty."))
        }
    };
    if crate::html::is_blank(&controls) {
        return controls;
    }
    card_with(
        "Delete data",
        controls,
        html! { p.hint { "Emptying also deletes old versions. " (undo) } },
    )
}

pub(super) async fn run(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    if context.params.get("confirm") != bucket.as_str() {
        return Err(Problem::field(
            "confirm",
            format!("enter “{bucket}”. Nothing was deleted."),
        ));
    }
    let store = &context.store;
    let settings = store.settings(bucket, Permission::GetBucketVersioning).await?;
    let mut emptying = Emptying {
        store,
        bucket,
        is_versioned: settings.versioning.is_some(),
        progress: Progress::of(&context.params)?,
        remaining_keys: HashSet::new(),
    };
    let outcome = Box::pin(emptying.step()).await;
    let progress = emptying.progress;
    let deleted = format!("Items deleted: {}.", progress.done_text());
    match outcome {
        Err(problem) => {
            let message = format!("Emptying stopped. {deleted} {}", problem.message);
            Err(Problem::new(problem.status, message))
        }
        Ok(true) => Ok(progress.unfinished(deleted)),
        Ok(false) if progress.failed > 0 => {
            Err(progress.failure(&format!("{deleted} Refused: {}.", count(progress.failed))))
        }
        Ok(false) => {
            let left = store.list_versions(all_versions(bucket)).await?;
            if !left.versions.is_empty() {
                let message = format!("{deleted} Objects that were written meanwhile remain.");
                return Err(Problem::new(StatusCode::CONFLICT, message));
            }
            Ok(Done::message(format!("Bucket emptied. {deleted}")))
        }
    }
}

struct Emptying<'a> {
    store: &'a Store,
    bucket: &'a BucketName,
    is_versioned: bool,
    progress: Progress,
    /// Keys that may still have a version.
    remaining_keys: HashSet<String>,
}

fn key_of(listed: &ListedVersion) -> &ObjectKey {
    match &listed.content {
        VersionContent::Object(entry) => &entry.key,
        VersionContent::DeleteMarker(key, _) => key,
    }
}

impl Emptying<'_> {
    /// Returns whether another step is needed.
    async fn step(&mut self) -> Result<bool, Problem> {
        let (versions, has_more) = self.list().await?;
        let page = self.store.list_uploads(all_uploads(self.bucket)).await?;
        if let Some(last) = versions.last() {
            self.progress.after = Some(key_of(last).as_str().to_owned());
        }

        // The newest entry of a key goes last, and only if no older one is left to become current.
        let (mut newest, older): (Vec<_>, Vec<_>) = versions.into_iter().partition(|listed| listed.is_latest);
        self.delete(&older).await?;
        newest.retain(|listed| !self.remaining_keys.contains(key_of(listed).as_str()));
        self.delete(&newest).await?;
        if has_more {
            return Ok(true);
        }

        let failed_before = self.progress.failed;
        for listed in page.uploads {
            let upload = UploadRef {
                bucket: self.bucket.clone(),
                key: listed.key.clone(),
                upload: listed.upload,
            };
            let result = self.store.abort_upload(upload).await;
            self.record(&listed.key, result)?;
        }
        // An upload that stays would be listed again.
        Ok(page.next.is_some() && self.progress.failed == failed_before)
    }

    /// All versions of the next keys, and whether more keys may follow.
    async fn list(&mut self) -> Result<(Vec<ListedVersion>, bool), Error> {
        let mut request = all_versions(self.bucket);
        request.keys.after = self.progress.after.clone().map(ListCursor);
        let mut versions = Vec::new();
        loop {
            let page = self.store.list_versions(request.clone()).await?;
            versions.extend(page.versions);
            let Some((key, version)) = page.next else {
                return Ok((versions, false));
            };
            // The page may end among the versions of `key`, which therefore waits for the next step.
            if let Some(last) = versions.iter().rposition(|listed| key_of(listed).as_str() != key) {
                versions.truncate(last + 1);
                return Ok((versions, true));
            }
            if versions.len() >= MAX_VERSIONS {
                let why = "It has more versions than one run deletes. Empty the bucket again.";
                self.progress
                    .note_failure(&key, &Problem::new(StatusCode::CONFLICT, why));
                self.remaining_keys.insert(key);
                return Ok((versions, true));
            }
            request.keys.after = Some(ListCursor(key));
            request.after_version = version;
        }
    }

    async fn delete(&mut self, versions: &[ListedVersion]) -> Result<(), Problem> {
        for batch in versions.chunks(BATCH) {
            let targets: Vec<_> = batch.iter().map(|listed| self.target(listed)).collect();
            let results = self.store.delete(self.bucket, targets).await;
            for (listed, result) in batch.iter().zip(results) {
                self.record(key_of(listed), result)?;
            }
        }
        Ok(())
    }

    fn target(&self, listed: &ListedVersion) -> DeleteVersion {
        DeleteVersion {
            object: DeleteObject {
                bucket: self.bucket.clone(),
                key: key_of(listed).clone(),
                conditions: WriteConditions::default(),
            },
            version: self.is_versioned.then(|| listed.version.clone()),
        }
    }

    /// Counts a refusal, and returns a failure of the server.
    fn record(&mut self, key: &ObjectKey, result: Result<(), Error>) -> Result<(), Problem> {
        match result.map_err(Problem::from) {
            Ok(()) => self.progress.done += 1,
            Err(problem) if problem.status.is_server_error() => return Err(problem),
            Err(problem) => {
                self.progress.note_failure(key.as_str(), &problem);
                self.remaining_keys.insert(key.as_str().to_owned());
            }
        }
        Ok(())
    }
}
