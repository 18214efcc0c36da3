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
use crate::store::{BATCH, Store, all_uploads, all_versions};

/// Versions that one request deletes. Their keys are held in memory.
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
    if context.params.get("confirm").trim() != bucket.as_str() {
        return Err(Problem::invalid(format!(
            "Type “{bucket}” to confirm. Nothing was deleted."
        )));
    }
    let store = &context.store;
    let settings = store.settings(bucket, Permission::GetBucketVersioning).await?;
    let mut emptying = Emptying {
        store,
        bucket,
        is_versioned: settings.versioning.is_some(),
        deleted: 0,
        failed: 0,
        first_failure: None,
        remaining_keys: HashSet::new(),
        has_more: false,
    };
    if let Err(problem) = Box::pin(emptying.run()).await {
        let message = format!(
            "Emptying stopped. Items deleted: {}. {}",
            count(emptying.deleted),
            problem.message
        );
        return Err(Problem::new(problem.status, message));
    }
    emptying.report()
}

struct Emptying<'a> {
    store: &'a Store,
    bucket: &'a BucketName,
    is_versioned: bool,
    deleted: u64,
    failed: u64,
    first_failure: Option<(ObjectKey, Problem)>,
    /// Keys that may still have a version.
    remaining_keys: HashSet<String>,
    has_more: bool,
}

fn key_of(listed: &ListedVersion) -> &ObjectKey {
    match &listed.content {
        VersionContent::Object(entry) => &entry.key,
        VersionContent::DeleteMarker(key, _) => key,
    }
}

impl Emptying<'_> {
    async fn run(&mut self) -> Result<(), Problem> {
        let versions = self.list().await?;
        let page = self.store.list_uploads(all_uploads(self.bucket)).await?;
        self.has_more |= page.next.is_some();

        // The newest entry of a key goes last, and only if no older one is left to become current.
        let (mut newest, older): (Vec<_>, Vec<_>) = versions.into_iter().partition(|listed| listed.is_latest);
        self.delete(&older).await?;
        newest.retain(|listed| !self.remaining_keys.contains(key_of(listed).as_str()));
        self.delete(&newest).await?;

        for listed in page.uploads {
            let upload = UploadRef {
                bucket: self.bucket.clone(),
                key: listed.key.clone(),
                upload: listed.upload,
            };
            let result = self.store.abort_upload(upload).await;
            self.record(&listed.key, result)?;
        }
        Ok(())
    }

    async fn list(&mut self) -> Result<Vec<ListedVersion>, Error> {
        let mut request = all_versions(self.bucket);
        let mut versions = Vec::new();
        loop {
            let page = self.store.list_versions(request.clone()).await?;
            versions.extend(page.versions);
            let Some((key, version)) = page.next else {
                return Ok(versions);
            };
            if versions.len() >= MAX_VERSIONS {
                self.has_more = true;
                self.remaining_keys.insert(key);
                return Ok(versions);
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
            Ok(()) => self.deleted += 1,
            Err(problem) if problem.status.is_server_error() => return Err(problem),
            Err(problem) => {
                self.failed += 1;
                self.remaining_keys.insert(key.as_str().to_owned());
                self.first_failure.get_or_insert_with(|| (key.clone(), problem));
            }
        }
        Ok(())
    }

    fn report(self) -> Result<Done, Problem> {
        let deleted = format!("Items deleted: {}.", count(self.deleted));
        let rest = if self.has_more {
            " The bucket holds more than one run deletes. Repeat this, or add a lifecycle rule."
        } else {
            ""
        };
        match self.first_failure {
            Some((key, problem)) => {
                let failed = count(self.failed);
                let message = format!(
                    "{deleted}{rest} Refused: {failed}, such as {:?}: {}",
                    key.as_str(),
                    problem.message
                );
                Err(Problem::new(problem.status, message))
            }
            None if self.has_more => Err(Problem::new(StatusCode::CONFLICT, format!("{deleted}{rest}"))),
            None => Ok(Done::message(format!("Bucket emptied. {deleted}"))),
        }
    }
}
