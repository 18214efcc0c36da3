//! Dispatches the forms that pages post.

mod entities;
mod named_keys;
mod objects;
mod users;

use api_admin::proto::{
    BackendAction, ChangeBackendRequest, ControlJobRequest, CordonRequest, DeleteAccessKeyRequest,
    DeleteUserRequest, GetLogLevelRequest, JobAction, LogLevel, Probe, ProbeBackendRequest,
    UpdateAccessKeyRequest, UserChange,
};
use maud::{Html, html};
use node_common::human::bytes;

use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::facts;
use crate::problem::Problem;
use crate::{calls, credentials, history};

pub(crate) async fn run(context: &ConsoleContext<'_>, action: &str) -> Result<Done, Problem> {
    let form = &context.params;
    let name = form.text("name");
    let is_on = form.has("on");
    let message = match action {
        "probe" => {
            let request = ProbeBackendRequest {
                backend: name.clone(),
            };
            return Ok(Done::details(show_probe(
                &name,
                &context.call::<calls::ProbeBackend>(request).await?,
            )));
        }
        "cordon" => {
            context
                .call::<calls::Cordon>(CordonRequest {
                    backend: name,
                    cordoned: is_on,
                })
                .await?;
            if is_on {
                "The backend takes no new replicas."
            } else {
                "The backend takes new replicas again."
            }
        }
        "drain" => {
            let action = if is_on {
                BackendAction::Drain
            } else {
                BackendAction::Cancel
            };
            context
                .call::<calls::ChangeBackend>(ChangeBackendRequest {
                    backend: name,
                    action: action.into(),
                })
                .await?;
            if is_on {
                "Drain started."
            } else {
                "Drain cancelled."
            }
        }
        "add-backend" => return Box::pin(crate::backend_forms::add(context)).await,
        "edit-backend" => return Box::pin(crate::backend_forms::save(context)).await,
        "preview-backends" => return Box::pin(crate::pages::placement::preview(context)).await,
        "use-backends" => return Box::pin(crate::pages::placement::apply(context)).await,
        "remove-backend" => return Box::pin(crate::backend_forms::removal::remove(context)).await,
        "forget-backend" => return Box::pin(crate::backend_forms::removal::forget(context)).await,
        "cache-size" => return Box::pin(crate::pages::cache::save_size(context)).await,
        "set-alerts" => return Box::pin(crate::alerts::set(context)).await,
        "test-alerts" => return Box::pin(crate::alerts::test(context)).await,
        "remove-alerts" => return Box::pin(crate::alerts::remove(context)).await,
        "invite-node" => return Box::pin(crate::invitations::invite(context)).await,
        "revoke-invitation" => return Box::pin(crate::invitations::revoke(context)).await,
        "create-snapshot" => return Box::pin(history::create_snapshot(context)).await,
        "plan-restore" => return Box::pin(history::restore::plan(context)).await,
        "restore-step" => return Box::pin(history::restore::step(context)).await,
        "run-job" => control(context, name, JobAction::Run)
            .await
            .map(|()| "Job started.")?,
        "pause-job" => control(context, name, JobAction::Pause)
            .await
            .map(|()| "Job paused.")?,
        "resume-job" => control(context, name, JobAction::Resume)
            .await
            .map(|()| "Job resumed.")?,
        "rotate-bucket-key" => return Box::pin(crate::pages::encryption::rotate(context)).await,
        "create-named-key" => return Box::pin(named_keys::create(context)).await,
        "grant-named-key" => return Box::pin(named_keys::grant(context)).await,
        "destroy-named-key" => return Box::pin(named_keys::destroy(context)).await,
        "rotate-named-key" => named_keys::change::<calls::RotateNamedKey>(context, "Key rotated.").await?,
        "disable-named-key" => named_keys::change::<calls::DisableNamedKey>(context, "Key disabled.").await?,
        "enable-named-key" => named_keys::change::<calls::EnableNamedKey>(context, "Key enabled.").await?,
        "cancel-key-destruction" => {
            named_keys::change::<calls::CancelKeyDestruction>(context, "Cancelled. The key stays disabled.")
                .await?
        }
        "log-level" => {
            let current = context.call::<calls::GetLogLevel>(GetLogLevelRequest {}).await?;
            form.seen().check(current.level)?;
            context
                .call::<calls::SetLogLevel>(LogLevel {
                    level: form.text("level"),
                })
                .await?;
            "Log level changed."
        }
        "create-user" => return Box::pin(users::create(context)).await,
        "edit-user" => return Box::pin(users::edit(context)).await,
        "enable-user" => {
            context
                .call::<calls::UpdateUser>(UserChange {
                    name,
                    disabled: Some(!is_on),
                    ..UserChange::default()
                })
                .await?;
            if is_on { "User enabled." } else { "User disabled." }
        }
        "delete-user" => {
            context
                .call::<calls::DeleteUser>(DeleteUserRequest { name })
                .await?;
            return Ok(Done::message("User deleted.").then("users".to_owned()));
        }
        "create-group" => return Box::pin(entities::create_group(context)).await,
        "delete-group" => return Box::pin(entities::delete_group(context)).await,
        "add-member" => return Box::pin(entities::add_member(context)).await,
        "remove-member" => return Box::pin(entities::remove_member(context)).await,
        "edit-rights" => return Box::pin(entities::edit_rights(context)).await,
        "create-named-policy" => return Box::pin(entities::create_policy(context)).await,
        "save-named-policy" => return Box::pin(entities::save_policy(context)).await,
        "delete-named-policy" => return Box::pin(entities::delete_policy(context)).await,
        "create-key" => return Box::pin(credentials::create_key(context)).await,
        "create-own-key" => return Box::pin(credentials::create_own_key(context)).await,
        "delete-own-key" => return Box::pin(credentials::delete_own_key(context)).await,
        "temporary-credentials" => return Box::pin(credentials::temporary(context)).await,
        "rotate-key" => return Box::pin(credentials::rotate_key(context)).await,
        "enable-key" => {
            context
                .call::<calls::UpdateAccessKey>(UpdateAccessKeyRequest {
                    id: name,
                    disabled: !is_on,
                })
                .await?;
            if is_on {
                "Access key enabled."
            } else {
                "Access key disabled."
            }
        }
        "delete-key" => {
            context
                .call::<calls::DeleteAccessKey>(DeleteAccessKeyRequest { id: name })
                .await?;
            "Access key deleted."
        }
        _ => return Box::pin(objects::run(context, action)).await,
    };
    Ok(Done::message(message))
}

async fn control(context: &ConsoleContext<'_>, job: String, action: JobAction) -> Result<(), Problem> {
    let action = action.into();
    context
        .call::<calls::ControlJob>(ControlJobRequest { job, action })
        .await?;
    Ok(())
}

fn show_probe(backend: &str, probe: &Probe) -> Html {
    let yes = |is: bool| if is { "yes" } else { "no" };
    html! {
        h2 { "Capabilities of " (backend) }
        (facts(&[
            ("Probed from", &probe.node),
            ("Conditional PUT", &yes(probe.conditions)),
            ("CRC64-NVME", &probe.checksums),
            ("ETag is the MD5", &yes(probe.etag_is_md5)),
            ("Server-side copy", &yes(probe.server_side_copy)),
            ("Ordered listing", &yes(probe.ordered_listing)),
            ("Largest PUT", &probe.largest_put.map_or_else(|| "unknown".to_owned(), bytes)),
            ("Versioning", &probe.versioning),
        ]))
    }
}
