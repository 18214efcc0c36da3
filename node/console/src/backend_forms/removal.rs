//! Removes a drained backend, and then its entry in the settings.

use api_admin::proto::{Backend, BackendAction, BackendState, ChangeBackendRequest, ListBackendsRequest};
use http::StatusCode;
use maud::{Html, html};
use node_admin::base::roles::Permission;
use node_cluster::enrollment::disks;
use node_config::ClusterSettings;
use raft_types::BackendName;

use super::is_managed;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{badge, destructive, prose, url};
use crate::problem::Problem;
use crate::{calls, settings_change};

const FORGET: &str = "Delete from settings";
const UNMANAGED: &str = "Delete its entry from `backends` in every node's configuration file, and reload.";

pub(crate) fn is_allowed(context: &ConsoleContext<'_>) -> bool {
    context.has(Permission::for_backend(BackendAction::Remove))
}

pub(crate) fn button(name: &str) -> Html {
    let consequence = format!(
        "{name} leaves the cluster. What the cluster still keeps there is permanently deleted: old replicas, which \
         earlier backups may need, and replicas that no metadata refers to."
    );
    destructive("Remove", &url("remove-backend", &[("name", name)]), &consequence)
}

/// A name can be used again, and its last record counts.
fn is_removed(backends: &[Backend], name: &str) -> bool {
    let last = backends.iter().rfind(|backend| backend.name == name);
    last.is_some_and(|backend| backend.state() == BackendState::Removed)
}

/// A card for each removed backend that the settings still list. The leader deletes the entry of a replaced disk.
pub(crate) fn leftovers(
    context: &ConsoleContext<'_>,
    backends: &[Backend],
    settings: &ClusterSettings,
) -> Html {
    let listed = settings.backends.iter().map(|backend| &backend.name);
    let names =
        listed.filter(|name| is_removed(backends, name.as_str()) && !settings.replaced.contains_key(*name));
    html! {
        @for name in names.map(|name| name.as_str()) {
            section.card id=(format!("backend-{name}")) aria-label=(name) {
                header.heading {
                    div {
                        h2 { (name) " " (badge("", "Removed")) }
                        p { "It gets no data, but the settings still list it." }
                    }
                    div.controls { (forget_control(context, name)) }
                }
            }
        }
    }
}

fn forget_control(context: &ConsoleContext<'_>, name: &str) -> Html {
    if let Some(note) = context.unavailable::<calls::ApplySettings>(FORGET) {
        return note;
    }
    if !is_managed(context).unwrap_or(false) {
        return html! { small { (prose(UNMANAGED)) } };
    }
    let consequence = format!(
        "The location, keys, budgets and prices of {name} are deleted, and no storage class or bucket lists it any more."
    );
    destructive(FORGET, &url("forget-backend", &[("name", name)]), &consequence)
}

pub(crate) async fn remove(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    // The service checks this too, but reports it as a conflict.
    if !is_allowed(context) {
        let why = "Only an admin with access to all buckets may remove a backend.";
        return Err(Problem::new(StatusCode::FORBIDDEN, why));
    }
    let request = ChangeBackendRequest {
        backend: context.params.text("name"),
        action: BackendAction::Remove.into(),
    };
    context.call::<calls::ChangeBackend>(request).await?;
    Ok(Done::message("Removal started."))
}

pub(crate) async fn forget(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    context.require::<calls::ApplySettings>()?;
    if !is_managed(context)? {
        return Err(Problem::invalid(UNMANAGED));
    }
    let name = context.params.get("name");
    // The revision is read first, so that it guards against a backend that is added under this name meanwhile.
    let (seen, current) = context.console.services.settings()?;
    let list = context
        .call::<calls::ListBackends>(ListBackendsRequest {})
        .await?;
    if !is_removed(&list.backends, name) {
        let why = "Only a removed backend can be deleted from the settings. Drain it and remove it first.";
        return Err(Problem::new(StatusCode::CONFLICT, why));
    }
    let new = without(&current, name)?;
    settings_change::save(context, seen, &new, "Backend deleted from the settings.").await
}

/// The settings without a backend. Only a backend that was abandoned or never active can still be needed by a list.
fn without(settings: &ClusterSettings, name: &str) -> Result<ClusterSettings, Problem> {
    let is_only = |listed: Option<&[BackendName]>| matches!(listed, Some([only]) if only.as_str() == name);
    let mut classes = settings.classes.defined.iter();
    let mut buckets = settings.bucket_policies.iter();
    let dependent = if let Some((class, _)) = classes.find(|(_, own)| is_only(own.backends.as_deref())) {
        format!("The storage class {class}")
    } else if let Some((bucket, _)) = buckets.find(|(_, own)| is_only(own.backends.as_deref())) {
        format!("The bucket {bucket}")
    } else {
        let new = settings.edited(|document| disks::forget(name, document));
        return new.map_err(|problems| {
            let why =
                format!("The other settings still need {name}. Add another backend first. ({problems})");
            Problem::new(StatusCode::CONFLICT, why)
        });
    };
    let why = format!(
        "{dependent} is limited to {name}, so nothing was deleted. First give it another backend in the cluster \
         settings, or add a new backend with this name."
    );
    Err(Problem::new(StatusCode::CONFLICT, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without_west(more: &str) -> Result<ClusterSettings, Problem> {
        let backends = "backends: [{name: east, type: memory}, {name: west, type: memory}]";
        without(
            &ClusterSettings::read(&format!("{backends}\n{more}")).unwrap(),
            "west",
        )
    }

    #[test]
    fn last_backend_of_a_class_or_bucket_is_kept() {
        for (more, start) in [
            (
                "storage_classes: [{name: GLACIER, backends: [west]}]",
                "The storage class GLACIER is limited",
            ),
            (
                "buckets: [{name: logs, limits_only: true, backends: [west]}]",
                "The bucket logs is limited",
            ),
        ] {
            let message = without_west(more).unwrap_err().message;
            assert!(message.starts_with(start), "{message}");
        }
        let new = without_west("storage_classes: [{name: GLACIER, backends: [east, west]}]").unwrap();
        assert_eq!(new.backends.len(), 1);
    }
}
