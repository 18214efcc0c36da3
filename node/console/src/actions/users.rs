//! The forms that create and edit a user.

use api_admin::proto::{BucketNames, UserChange};
use node_config::parse_size;

use crate::calls;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::url;
use crate::params::{Params, typed_place};
use crate::problem::Problem;

/// Words of the service's refusals, and the fields that they concern.
const FIELDS: [(&str, &str); 3] = [
    ("request rate", "rate"),
    ("be granted", "buckets"),
    ("outlast", "role"),
];

pub(super) async fn create(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let created = context.call::<calls::CreateUser>(change(&context.params)?).await;
    let user = created.map_err(|problem| problem.at_mentioned(&FIELDS).at("name"))?;
    Ok(Done::message("User created.").then(url("user", &[("name", &user.name)])))
}

pub(super) async fn edit(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let saved = context.call::<calls::UpdateUser>(change(&context.params)?).await;
    let user = saved.map_err(|problem| problem.at_mentioned(&FIELDS))?;
    if context.is_logged_in_as(&user) && user.role == "none" {
        // The user's page needs a role.
        return Ok(Done::message("User saved. You have no admin role now.").then("account".to_owned()));
    }
    Ok(Done::message("User saved."))
}

fn change(form: &Params) -> Result<UserChange, Problem> {
    let rate = |text: &str| {
        text.parse()
            .map_err(|_| "expected a whole number of requests per second")
    };
    Ok(UserChange {
        name: form.text("name"),
        disabled: None,
        role: form.optional("role"),
        buckets: Some(BucketNames {
            names: buckets(form)?,
        }),
        create_buckets: Some(form.has("create_buckets")),
        request_rate: Some(form.parsed("rate", rate)?.unwrap_or(0)),
        quota_bytes: Some(form.parsed("quota", parse_size)?.unwrap_or(0)),
    })
}

fn buckets(form: &Params) -> Result<Vec<String>, Problem> {
    let words = form.get("buckets").split(',').flat_map(str::split_whitespace);
    let mut names = Vec::new();
    for name in words.map(|word| typed_place(word).trim_end_matches('/')) {
        if name.contains('/') {
            let advice =
                format!("{name} is a folder. Leave it out, and use “Grant access” on the user's page.");
            return Err(Problem::field("buckets", advice));
        }
        if name != "*" {
            raft_types::BucketName::new(name).map_err(|error| Problem::field("buckets", error))?;
        }
        names.push(name.to_owned());
    }
    Ok(names)
}
