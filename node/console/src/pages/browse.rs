//! One page of a bucket's objects or versions.

use api_s3::documents::Permission;
use api_s3::port::{
    BucketName, Error, ListCursor, ListEntry, ListObjects, ListVersions, ListedVersion, VersionContent,
    Versioning,
};
use maud::{Html, html};
use node_common::human::{bytes, moment, printable};
use node_storage::objects::{BucketRights, granted_prefixes};
use raft_machine::{Fault, ReadTables, queries};
use raft_types::records::Action;

use crate::bucket_settings::public_badge;
use crate::calls;
use crate::context::ConsoleContext;
use crate::history::undo_hint;
use crate::html::{
    Page, action, badge, checkbox, destructive, dialog, empty, input, name, next_page, table, url,
};
use crate::objects::destination::{self, Destination};
use crate::objects::selection::{MAX_ROWS, RowKind};
use crate::objects::{folder_of, uploads};
use crate::problem::Problem;

/// A bucket as one user sees it.
pub(super) struct Browser<'a> {
    context: &'a ConsoleContext<'a>,
    pub(super) bucket: BucketName,
    pub(super) versioning: Option<Versioning>,
    pub(super) has_lock: bool,
    rights: BucketRights,
    public_badge: Html,
    undo_hint: String,
}

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let browser = Browser::open(context).await?;
    let params = &context.params;
    let bucket = browser.bucket.as_str();
    let prefix = params.get("prefix");
    let mut shared = browser.rights.shared_prefixes();
    shared.extend(granted_prefixes(&*context.policy, &context.caller, bucket));
    shared.sort();
    shared.dedup();
    shared.retain(|shared| shared.starts_with(prefix) && browser.may(Permission::ListBucket, shared));
    let (rows, next) = if !shared.is_empty() && !browser.may(Permission::ListBucket, prefix) {
        (
            html! { @for prefix in &shared { (browser.folder_row(prefix, name(prefix))) } },
            None,
        )
    } else if browser.can(Action::List, prefix) {
        browser.list(prefix).await?
    } else {
        (browser.scopes(prefix), None)
    };
    let titles: &[&str] = if params.has("versions") {
        &["Name", "Version", ">Size", "Modified", ""]
    } else {
        &["Name", ">Size", "Modified", ""]
    };

    let is_versioning_declared = declares_versioning(&context.tables(), bucket)?;
    let folder = folder_of(prefix);
    let is_empty = crate::html::is_blank(&rows);
    let destination = browser.destination(folder).await;
    let uploads = Box::pin(uploads::reminder(context, &browser.bucket, folder)).await?;
    let content = html! {
        header.heading {
            (browser.breadcrumbs(folder))
            div.controls {
                (browser.folder_controls(folder, destination.as_ref()))
                @if context.may::<calls::ListHistory>() || browser.may(Permission::ReadHistory, "") {
                    a.button href=(browser.url("history", &[("prefix", folder)])) { "History" }
                }
                @if folder.is_empty() { (browser.bucket_controls(is_versioning_declared)) }
                @if prefix.is_empty() && is_empty { (browser.delete_bucket()) }
            }
        }
        (uploads)
        section.card data-upload=[browser.can(Action::Write, folder).then(|| browser.url("", &[("prefix", folder)]))] {
            form.filters action="browse" role="search" {
                input type="hidden" name="bucket" value=(bucket);
                label.wide { "Path or prefix" input name="prefix" type="search" value=(prefix) autocomplete="off" autocapitalize="none"; }
                (checkbox("Include subfolders", "flat", params.has("flat")))
                @if browser.versioning.is_some() { (checkbox("Versions and deleted", "versions", params.has("versions"))) }
                button { "Go" }
            }
            @if !is_empty { (browser.selection_bar(folder, destination.as_ref())) (table("Objects", titles, rows)) }
            @else if !browser.can(Action::List, prefix) { (empty("No listing", "You may not list these objects.")) }
            @else if params.has("after") { (empty("No more objects", "The listing ends before this page.")) }
            @else if prefix == folder && !browser.may(Permission::PutObject, folder) { (empty("Nothing here yet", "This folder has no objects.")) }
            @else if prefix == folder { (empty("Nothing here yet", "Upload files, or drop them on this area.")) }
            @else { (empty("No matches", "No name starts with this prefix. Letter case matters.")) }
            (next_page(next))
        }
    };
    Ok(Page::new(format!("{bucket}/{prefix}"), content))
}

/// A path as a heading. `link` gives the address of each folder in it.
pub(super) fn path_title(bucket: &str, path: &str, link: &dyn Fn(&str) -> String) -> Html {
    html! {
        h1.path {
            a href=(link("")) { (bucket) } span { "/" }
            @for (end, _) in path.match_indices('/') {
                @let segment = &path[folder_of(&path[..end]).len()..end];
                a href=(link(&path[..=end])) { (name(if segment.is_empty() { "(empty)" } else { segment })) } span { "/" }
            }
            (name(&path[folder_of(path).len()..]))
        }
    }
}

fn destination_fields(destination: &Destination) -> Html {
    html! {
        (input("Destination bucket", "to_bucket", destination.bucket.as_str(), ""))
        (input("Destination path", "to", &destination.path, "Existing objects are never overwritten."))
    }
}

fn declares_versioning(tables: &impl ReadTables, bucket: &str) -> Result<bool, Fault> {
    let Ok(bucket) = raft_types::BucketName::new(bucket) else {
        return Ok(false);
    };
    let Some((id, _)) = queries::bucket_by_name(tables, &bucket)? else {
        return Ok(false);
    };
    Ok(queries::declaration(tables, id)?.versioning.is_some())
}

impl<'a> Browser<'a> {
    pub(super) async fn open(context: &'a ConsoleContext<'a>) -> Result<Self, Problem> {
        context.store.admit()?;
        let bucket = context.params.bucket()?;
        let is_in_scope = context
            .policy
            .is_in_scope(context.caller.access_key(), bucket.as_str(), None);
        let (versioning, has_lock) = match context
            .store
            .settings(&bucket, Permission::GetBucketVersioning)
            .await
        {
            Ok(settings) => (settings.versioning, settings.lock.is_some()),
            // A policy or ACL may allow listing and reading only. Those calls are authorized themselves.
            Err(Error::AccessDenied) if is_in_scope => (None, false),
            Err(error) => return Err(error.into()),
        };
        let rights = context.store.rights(&bucket).await?;
        let public_badge = public_badge(context, &bucket).await;
        Ok(Self {
            undo_hint: undo_hint(context, &bucket),
            context,
            bucket,
            versioning,
            has_lock,
            rights,
            public_badge,
        })
    }

    /// Whether to offer a control. Ignores the tags and the ACL of the object itself.
    pub(super) fn may(&self, permission: Permission, path: &str) -> bool {
        self.rights.can(permission, path)
    }

    /// Whether the limits of the login allow an action. For what an object's tags or ACL may still permit.
    pub(super) fn can(&self, action: Action, prefix: &str) -> bool {
        self.context.can(action, &self.bucket, prefix)
    }

    /// A link with this bucket.
    pub(super) fn url(&self, page: &str, fields: &[(&str, &str)]) -> String {
        url(page, &[&[("bucket", self.bucket.as_str())], fields].concat())
    }

    /// The title: a key or folder with a link to each folder above it.
    pub(super) fn breadcrumbs(&self, path: &str) -> Html {
        html! {
            div {
                p { a href="buckets" { "Buckets" } " " (self.public_badge) }
                (path_title(self.bucket.as_str(), path, &|prefix| self.url("browse", &[("prefix", prefix)])))
            }
        }
    }

    /// The rows of the requested page, and the link to the next.
    async fn list(&self, prefix: &str) -> Result<(Html, Option<String>), Problem> {
        let ConsoleContext { params, store, .. } = self.context;
        let keys = ListObjects {
            bucket: self.bucket.clone(),
            prefix: prefix.to_owned(),
            delimiter: (!params.has("flat")).then(|| "/".to_owned()),
            after: params.optional("after").map(ListCursor),
            limit: MAX_ROWS as u32,
        };
        let shown = |key: &str| {
            name(
                Some(&key[folder_of(prefix).len()..])
                    .filter(|rest| !rest.is_empty())
                    .unwrap_or("(folder marker)"),
            )
        };
        let (folders, rows, next) = if params.has("versions") {
            let page = store
                .list_versions(ListVersions {
                    keys,
                    after_version: params.version(),
                })
                .await?;
            (
                page.common_prefixes,
                html! { @for version in &page.versions { (self.version_row(version, &shown, false)) } },
                page.next,
            )
        } else {
            let mut page = store.list(keys).await?;
            // The marker of a folder is not part of its content.
            page.entries
                .retain(|entry| entry.size > 0 || entry.key.as_str() != folder_of(prefix));
            (
                page.common_prefixes,
                html! { @for entry in &page.entries { (self.row(entry, &shown)) } },
                page.next.map(|next| (next.0, None)),
            )
        };
        let next = next.map(|(after, version)| {
            let version = version.as_ref().map_or("", |version| version.as_str());
            self.url(
                "browse",
                &[
                    ("prefix", prefix),
                    ("flat", params.get("flat")),
                    ("versions", params.get("versions")),
                    ("after", &after),
                    ("version", version),
                ],
            )
        });
        Ok((
            html! { @for folder in &folders { (self.folder_row(folder, shown(folder))) } (rows) },
            next,
        ))
    }

    /// The prefixes that a confined key may list.
    fn scopes(&self, within: &str) -> Html {
        let prefixes = self
            .context
            .policy
            .prefixes(self.context.caller.access_key(), self.bucket.as_str());
        html! { @for prefix in prefixes.iter().filter(|prefix| prefix.starts_with(within) && self.can(Action::List, prefix)) { (self.folder_row(prefix, name(prefix))) } }
    }

    fn folder_row(&self, prefix: &str, label: Html) -> Html {
        let link = self.url(
            "browse",
            &[
                ("prefix", prefix),
                ("versions", self.context.params.get("versions")),
            ],
        );
        html! { tr { th.folder scope="row" colspan=(if self.context.params.has("versions") { 5 } else { 4 }) { (self.pick(RowKind::Folder, prefix)) a href=(link) { (label) } } } }
    }

    fn row(&self, entry: &ListEntry, shown: &dyn Fn(&str) -> Html) -> Html {
        let key = entry.key.as_str();
        html! {
            tr {
                th.file scope="row" { (self.pick(RowKind::Object, key)) @if self.can(Action::Read, key) { a href=(self.url("object", &[("key", key)])) { (shown(key)) } } @else { (shown(key)) } }
                td.number { (bytes(entry.size)) }
                td { (moment(entry.last_modified.0)) }
                td { div.controls { (self.download(key, "")) (self.delete(key, "", "")) } }
            }
        }
    }

    /// `is_in_view` says that the page shows this version, and so cannot stay once it is deleted.
    pub(super) fn version_row(
        &self,
        listed: &ListedVersion,
        shown: &dyn Fn(&str) -> Html,
        is_in_view: bool,
    ) -> Html {
        let (key, size, modified) = match &listed.content {
            VersionContent::Object(entry) => (entry.key.as_str(), Some(entry.size), entry.last_modified),
            VersionContent::DeleteMarker(key, at) => (key.as_str(), None, *at),
        };
        let version = listed.version.as_str();
        let link = |page| self.url(page, &[("key", key), ("version", version)]);
        html! {
            tr {
                th.file scope="row" { @if size.is_some() && self.can(Action::Read, key) { a href=(link("object")) { (shown(key)) } } @else { (shown(key)) } }
                td { @if size.is_none() { (badge("warn", "Deleted")) } @else if listed.is_latest { (badge("good", "Current")) } @else { (badge("", "Old")) } }
                td.number { (size.map(bytes).unwrap_or_default()) }
                td { (moment(modified.0)) }
                td { div.controls {
                    @if size.is_some() { (self.download(key, version)) }
                    @if size.is_some() && !listed.is_latest && self.may(Permission::PutObject, key) {
                        @if self.versioning == Some(Versioning::Enabled) { (action("Restore", &link("restore"))) }
                        @else { (destructive("Restore", &link("restore"), &format!("Versioning is suspended, so this replaces what was written to the key since then. {}", self.undo_hint))) }
                    }
                    @if size.is_none() && listed.is_latest { @if self.may(Permission::DeleteObjectVersion, key) { (action("Undelete", &link("undelete"))) } }
                    @else { (self.delete(key, version, if is_in_view { "1" } else { "" })) }
                } }
            }
        }
    }

    fn download(&self, key: &str, version: &str) -> Html {
        html! { @if self.may(Permission::GetObject.of_version(!version.is_empty()), key) { a.button href=(self.url("data", &[("key", key), ("version", version)])) { "Download" } } }
    }

    /// With a value for `leave`, the browser then goes to the current version, or else to the object's folder.
    pub(super) fn delete(&self, key: &str, version: &str, leave: &str) -> Html {
        let consequence = match version {
            "" => format!("“{key}” {}", self.fate()),
            _ => format!(
                "This version of “{key}” is deleted. It can be restored only if it was current in a snapshot or within the bucket's history window."
            ),
        };
        let target = self.url("delete", &[("key", key), ("version", version), ("leave", leave)]);
        html! { @if self.may(Permission::DeleteObject.of_version(!version.is_empty()), key) { (destructive("Delete", &target, &consequence)) } }
    }

    fn fate(&self) -> String {
        match self.versioning {
            Some(Versioning::Enabled) => {
                "gets a delete marker. Its versions are kept and can be restored.".to_owned()
            }
            _ => format!("is deleted. {}", self.undo_hint),
        }
    }

    /// Where the forms that copy `path` start; `None` if the login can write nowhere.
    pub(super) async fn destination(&self, path: &str) -> Option<Destination> {
        Box::pin(destination::propose(
            self.context,
            &self.bucket,
            &self.rights,
            path,
        ))
        .await
    }

    /// The dialogs that copy and move the object or folder named by `fields`.
    pub(super) fn copy_and_move(
        &self,
        what: &str,
        path: &str,
        fields: &[(&str, &str)],
        destination: Option<&Destination>,
    ) -> Html {
        let is_current = fields
            .iter()
            .all(|(name, value)| *name != "version" || value.is_empty());
        html! {
            @if let Some(destination) = destination {
                (dialog(&format!("Copy {what}"), &self.url("copy", fields), destination_fields(destination)))
                @if is_current && self.may(Permission::DeleteObject, path) { (dialog(&format!("Move {what}"), &self.url("move", fields), destination_fields(destination))) }
            }
        }
    }

    fn is_selectable(&self) -> bool {
        let params = &self.context.params;
        let folder = folder_of(params.get("prefix"));
        let has_actions =
            self.may(Permission::GetObject, folder) || self.may(Permission::DeleteObject, folder);
        has_actions && !params.has("versions") && self.can(Action::List, folder)
    }

    /// The checkbox of a row.
    fn pick(&self, kind: RowKind, path: &str) -> Html {
        let folder = folder_of(self.context.params.get("prefix"));
        let relative = path.strip_prefix(folder).filter(|_| self.is_selectable());
        html! {
            @if let Some(relative) = relative {
                input.pick type="checkbox" name=(kind.field(relative)) autocomplete="off" aria-label={ "Select " (printable(relative)) };
            }
        }
    }

    /// `console.js` adds the ticked rows to these forms.
    fn selection_bar(&self, folder: &str, destination: Option<&Destination>) -> Html {
        if !self.is_selectable() {
            return html! {};
        }
        let target = |page: &str| self.url(page, &[("prefix", folder)]);
        let may_read = self.may(Permission::GetObject, folder);
        let may_delete = self.may(Permission::DeleteObject, folder);
        let consequence = format!(
            "Each selected object, and everything in a selected folder, {}",
            self.fate()
        );
        html! {
            div.selection {
                label.check { input type="checkbox" autocomplete="off" data-picks-all; "Select all on this page" }
                output {}
                div.controls hidden {
                    @if may_read { button type="button" data-downloads=(target("zip")) { "Download selected" } }
                    @if let Some(destination) = destination.filter(|_| may_read) {
                        (dialog("Copy selected", &target("copy-selected"), destination_fields(destination)))
                        @if may_delete { (dialog("Move selected", &target("move-selected"), destination_fields(destination))) }
                    }
                    @if may_delete { (destructive("Delete selected", &target("delete-selected"), &consequence)) }
                }
            }
        }
    }

    fn folder_controls(&self, folder: &str, destination: Option<&Destination>) -> Html {
        let here = [("prefix", folder)];
        let can_list = self.can(Action::List, folder);
        let may_list = self.may(Permission::ListBucket, folder);
        let may_read_all = may_list && self.may(Permission::GetObject, folder);
        html! {
            @if self.may(Permission::PutObject, folder) {
                label.button.primary { "Upload files" input.hidden type="file" multiple; }
                label.button { "Upload folder" input.hidden type="file" webkitdirectory; }
                // `upload.js` stores the folder's marker like an empty file.
                @if can_list { (dialog("New folder", &self.url("data", &here), input("Name", "new_folder", "", ""))) }
            }
            @if may_read_all { a.button href=(self.url("zip", &here)) { "Download ZIP" } }
            @if may_list && !folder.is_empty() {
                @if may_read_all { (self.copy_and_move("folder", folder, &here, destination)) }
                @if self.may(Permission::DeleteObject, folder) {
                    (destructive("Delete folder", &self.url("delete-folder", &here), &format!("Every object in “{folder}” and its subfolders {}", self.fate())))
                }
            }
        }
    }

    fn bucket_controls(&self, is_versioning_declared: bool) -> Html {
        html! {
            a.button href=(self.url("properties", &[])) { "Properties" }
            // Object Lock keeps versioning enabled.
            @if self.may(Permission::PutBucketVersioning, "") && !self.has_lock {
                @if is_versioning_declared { (badge("", "Versioning is set in the configuration")) }
                @else if self.versioning == Some(Versioning::Enabled) {
                    (destructive("Suspend versioning", &self.url("versioning", &[]), "Objects written from now on keep no old version when they are overwritten or deleted. Existing versions are kept."))
                } @else { (action("Enable versioning", &self.url("versioning", &[("on", "1")]))) }
            }
        }
    }

    fn delete_bucket(&self) -> Html {
        let bucket = self.bucket.as_str();
        html! {
            @if self.rights.can_delete_bucket() && !self.context.policy.is_configured(bucket) {
                (destructive("Delete bucket", &self.url("delete-bucket", &[]), &format!("The bucket “{bucket}” and its incomplete uploads are deleted. It must hold no objects or versions.")))
            }
        }
    }
}
