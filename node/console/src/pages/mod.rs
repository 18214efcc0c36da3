//! The pages, and the navigation between them.

mod account;
mod backends;
mod browse;
mod buckets;
pub(crate) mod cache;
mod capacity;
mod changes;
mod classes;
mod deleted_buckets;
pub(crate) mod encryption;
mod explain;
mod groups;
mod history;
mod jobs;
mod layout;
mod logs;
mod named_keys;
mod object;
mod overview;
mod past;
pub(crate) mod placement;
mod policies;
mod properties;
mod reach;
mod remedies;
mod replication;
mod restore;
mod roles;
mod safety;
mod settings;
mod status;
mod transfers;
mod users;

use http::StatusCode;
pub(crate) use layout::error_page;
use layout::frame;

use crate::calls;
use crate::context::ConsoleContext;
use crate::problem::Problem;
use crate::reply::Reply;

/// An entry of the navigation.
pub(crate) struct Section {
    pub(crate) path: &'static str,
    pub(crate) title: &'static str,
    /// Whether the login may make the admin call that its page needs.
    pub(crate) is_shown: Option<fn(&ConsoleContext<'_>) -> bool>,
    /// An SVG path.
    pub(crate) icon: &'static str,
}

const fn section(
    path: &'static str,
    title: &'static str,
    is_shown: Option<fn(&ConsoleContext<'_>) -> bool>,
    icon: &'static str,
) -> Section {
    Section {
        path,
        title,
        is_shown,
        icon,
    }
}

#[rustfmt::skip]
pub(crate) const SECTIONS: [Section; 12] = [
    section("", "Overview", Some(|context| context.may::<calls::GetStatus>()), "M3 12h4l3-8 4 16 3-8h4"),
    section("buckets", "Buckets", None, "M4 7l2 13h12l2-13M4 7c0-4 16-4 16 0s-16 4-16 0"),
    section("backends", "Backends", Some(|context| context.may::<calls::ListBackends>()), "M4 4h16v7H4zM4 13h16v7H4zM8 7.5h1M8 16.5h1"),
    section("users", "Users", Some(|context| context.may::<calls::ListUsers>()), "M8 8a4 4 0 1 0 8 0 4 4 0 1 0-8 0M4 21c0-8 16-8 16 0"),
    section("roles", "Sign-on", Some(|context| context.may::<calls::GetSignOn>()), "M14 4h6v16h-6M3 12h11M10 8l4 4-4 4"),
    section("explain", "Access check", Some(|context| context.may::<calls::ExplainAccess>()), "M12 3l8 3v6c0 5-4 8-8 9-4-1-8-4-8-9V6zM9 12l2 2 4-4"),
    section("encryption", "Encryption", Some(|context| context.may::<calls::ListKeys>()), "M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3"),
    section("jobs", "Jobs", Some(|context| context.may::<calls::ListJobs>()), "M3 12a9 9 0 1 0 18 0 9 9 0 1 0-18 0M12 7v5l3 2"),
    section("transfers", "Migrations", Some(|context| context.may::<calls::ListRuns>()), "M4 8h15M15 4l4 4-4 4M20 16H5M9 12l-4 4 4 4"),
    section("settings", "Settings", Some(|context| context.may::<calls::GetSettings>()), "M4 7h16M4 17h16M9 4v6M15 14v6"),
    section("logs", "Logs", Some(|context| context.may::<calls::ListLogLines>()), "M5 6h14M5 10h10M5 14h14M5 18h7"),
    section("account", "Account", None, "M3 5h18v14H3zM7 10a2 2 0 1 0 4 0 2 2 0 1 0-4 0M6 16h6M15 10h3M15 14h3"),
];

pub(crate) async fn render(context: &ConsoleContext<'_>, path: &str) -> Reply {
    let (section, page) = match path {
        "" if context.may::<calls::GetStatus>() => (path, overview::page(context).await),
        "" | "buckets" => ("buckets", buckets::page(context).await),
        "browse" => ("buckets", browse::page(context).await),
        "uploads" => ("buckets", Box::pin(crate::objects::uploads::page(context)).await),
        "object" => ("buckets", object::page(context).await),
        "properties" => ("buckets", properties::page(context).await),
        "history" => ("buckets", Box::pin(history::page(context)).await),
        "past" => ("buckets", Box::pin(past::page(context)).await),
        "changes" => ("buckets", Box::pin(changes::page(context)).await),
        "restore-past" => ("buckets", Box::pin(restore::page(context)).await),
        "backends" => (path, backends::page(context).await),
        "backend" => ("backends", crate::backend_forms::edit_page(context).await),
        "users" => (path, users::list(context).await),
        "user" => ("users", users::one(context).await),
        "groups" => ("users", Box::pin(groups::list(context)).await),
        "group" => ("users", Box::pin(groups::one(context)).await),
        "policies" => ("users", Box::pin(policies::list(context)).await),
        "policy" => ("users", Box::pin(policies::one(context)).await),
        "roles" => (path, Box::pin(roles::page(context)).await),
        "account" => (path, Box::pin(account::page(context)).await),
        "encryption" => (path, encryption::page(context).await),
        "named-key" => ("encryption", Box::pin(named_keys::page(context)).await),
        "jobs" => (path, jobs::page(context).await),
        "explain" => (path, explain::page(context).await),
        "transfers" => (path, transfers::page(context).await),
        "skipped" => ("transfers", transfers::skipped(context).await),
        "settings" => (path, settings::page(context).await),
        "logs" => (path, logs::page(context).await),
        _ => (
            path,
            Err(Problem::new(StatusCode::NOT_FOUND, "There is no such page.")),
        ),
    };
    match page {
        Ok(page) => frame(context, StatusCode::OK, section, &page),
        Err(failure) => error_page(Some((context, section)), &failure),
    }
}
