//! The forms that change groups, named policies and the rights of users.

use api_admin::proto::{EntityChange, EntityGrant, EntityName};

use crate::calls;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::url;
use crate::params::typed_place;
use crate::problem::Problem;

/// The fields of `edit-rights` that a person fills in.
const ADDITIONS: [&str; 3] = ["grant", "join", "attach"];
const REMOVALS: [&str; 4] = ["revoke", "leave", "detach", "remove_document"];

pub(super) async fn create_group(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    context.require::<calls::ChangeEntity>()?;
    let name = context.params.required("name")?;
    let change = EntityChange::new("group", name, |change| change.create = true);
    let created = context.call::<calls::ChangeEntity>(change).await;
    created.map_err(|problem| problem.at("name"))?;
    Ok(Done::message("Group created.").then(url("group", &[("name", name)])))
}

pub(super) async fn delete_group(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let group = EntityName::new("group", context.params.get("name"));
    context.call::<calls::DeleteEntity>(group).await?;
    Ok(Done::message("Group deleted.").then("groups".to_owned()))
}

/// Membership is stored with the user, so this changes the user that the group's page names.
pub(super) async fn add_member(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    context.require::<calls::ChangeEntity>()?;
    let form = &context.params;
    let change = EntityChange::new("user", form.required("user")?, |change| {
        change.join.push(form.text("group"));
    });
    let added = context.call::<calls::ChangeEntity>(change).await;
    added.map_err(|problem| problem.at("user"))?;
    Ok(Done::message("Member added."))
}

pub(super) async fn remove_member(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let form = &context.params;
    let change = EntityChange::new("user", form.get("user"), |change| {
        change.leave.push(form.text("group"));
    });
    context.call::<calls::ChangeEntity>(change).await?;
    Ok(Done::message("Member removed."))
}

pub(super) async fn edit_rights(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    context.require::<calls::ChangeEntity>()?;
    let form = &context.params;
    let typed = ADDITIONS.into_iter().find(|field| form.has(field));
    let blame = |problem: Problem| match typed {
        Some(field) => problem.at(field),
        None => problem,
    };
    let mut fields = ADDITIONS.into_iter().chain(REMOVALS);
    if fields.all(|field| form.get(field).is_empty()) {
        return Err(blame(Problem::invalid("Enter a place, group or policy.")));
    }
    let place = form
        .has("grant")
        .then(|| typed_place(form.get("grant")).to_owned());
    // An existing grant may end with a space.
    let revoked = form.has("revoke").then(|| form.verbatim("revoke").to_owned());
    let change = EntityChange::new(form.get("kind"), form.get("name"), |change| {
        let grant = place.map(|place| EntityGrant::new(place, form.has("write")));
        change.grant.extend(grant);
        change.revoke.extend(revoked);
        change.join.extend(form.optional("join"));
        change.leave.extend(form.optional("leave"));
        change.attach.extend(form.optional("attach"));
        change.detach.extend(form.optional("detach"));
        change.remove_documents.extend(form.optional("remove_document"));
    });
    context.call::<calls::ChangeEntity>(change).await.map_err(blame)?;
    Ok(Done::message("Rights saved."))
}

pub(super) async fn create_policy(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    context.require::<calls::ChangeEntity>()?;
    let name = context.params.required("name")?;
    let text = context.params.required("policy")?;
    let change = EntityChange::new("policy", name, |change| {
        change.create = true;
        change.new_version = Some(text.to_owned());
    });
    let created = context.call::<calls::ChangeEntity>(change).await;
    created.map_err(|problem| {
        // The service quotes a name that is invalid or taken.
        let is_about_name = problem.message.contains(&format!("{name:?}"));
        problem.at(if is_about_name { "name" } else { "policy" })
    })?;
    Ok(Done::message("Policy created.").then(url("policy", &[("name", name)])))
}

pub(super) async fn save_policy(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    context.require::<calls::ChangeEntity>()?;
    let text = context.params.required("policy")?;
    let request = EntityName::new("policy", context.params.get("name"));
    let policy = context.call::<calls::GetEntity>(request).await?;
    let saved = context.call::<calls::ChangeEntity>(policy.with_text(text)).await;
    saved.map_err(|problem| problem.at("policy"))?;
    Ok(Done::message("Policy saved."))
}

pub(super) async fn delete_policy(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let policy = EntityName::new("policy", context.params.get("name"));
    context.call::<calls::DeleteEntity>(policy).await?;
    Ok(Done::message("Policy deleted.").then("policies".to_owned()))
}
