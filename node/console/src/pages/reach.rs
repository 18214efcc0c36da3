//! The cards that list what a user can reach, and who can reach a bucket.

use api_admin::proto::ListAccessRequest;
use maud::{Html, html};

use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{card, name, prose, table};

pub(super) async fn of_user(context: &ConsoleContext<'_>, user: &str) -> Html {
    let request = ListAccessRequest {
        user: Some(user.to_owned()),
        ..ListAccessRequest::default()
    };
    Box::pin(access_card(context, "What this user can reach", request)).await
}

pub(super) async fn of_bucket(context: &ConsoleContext<'_>, bucket: &str) -> Html {
    let request = ListAccessRequest {
        bucket: Some(bucket.to_owned()),
        ..ListAccessRequest::default()
    };
    Box::pin(access_card(context, "Who can reach this bucket", request)).await
}

/// Empty if the login may not list access. A failure stays in the card, so that the page can still revoke access.
async fn access_card(context: &ConsoleContext<'_>, title: &str, request: ListAccessRequest) -> Html {
    if !context.may::<calls::ListAccess>() {
        return html! {};
    }
    let access = match context.call::<calls::ListAccess>(request).await {
        Ok(access) => access,
        Err(problem) => return card(title, html! { p { (prose(&problem.message)) } }),
    };
    let rows = html! {
        @for entry in &access.entries {
            tr {
                th.wrap scope="row" { (name(&context.with_emails(&entry.holder))) }
                td.wrap { (name(&entry.place)) }
                td.wrap title=(entry.actions.join(", ")) { (entry.summary) @for limit in &entry.limits { br; small { (limit) } } }
                td.wrap { (name(&entry.source)) }
            }
        }
    };
    let content = html! {
        @if access.entries.is_empty() { p { "No access was found." } }
        @else { (table(title, &["Holder", "Place", "Allows", "Through"], rows)) }
        @for note in &access.notes { p.hint { (prose(note)) } }
    };
    card(title, content)
}
