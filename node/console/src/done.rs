//! The response to a successful action.

use http::StatusCode;
use maud::{Html, html};
use serde_json::json;

use crate::html::{notice, prose};
use crate::problem::terms;
use crate::reply::{Reply, reply};

/// The result of an action, which `console.js` shows.
#[derive(Default)]
pub(crate) struct Done {
    message: String,
    /// Shown in a dialog.
    details: Option<Html>,
    /// The page to go to.
    location: Option<String>,
    /// The fields that continue an unfinished action. `message` is then its progress.
    next: Option<Vec<(&'static str, String)>>,
}

impl Done {
    pub(crate) fn unfinished(progress: String, next: Vec<(&'static str, String)>) -> Self {
        Self {
            next: Some(next),
            ..Self::message(progress)
        }
    }

    pub(crate) fn message(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            ..Self::default()
        }
    }

    pub(crate) fn details(details: Html) -> Self {
        Self {
            details: Some(details),
            ..Self::default()
        }
    }

    pub(crate) fn with_warnings(mut self, warnings: &[String]) -> Self {
        if !warnings.is_empty() {
            self.details = Some(html! {
                @if let Some(details) = &self.details { (details) } @else { h2 { (self.message) } }
                @for warning in warnings { (notice("warn", "Warning", prose(&terms::translate(warning)))) }
            });
        }
        self
    }

    pub(crate) fn then(self, location: String) -> Self {
        Self {
            location: Some(location),
            ..self
        }
    }
}

impl From<Done> for Reply {
    fn from(
        Done {
            message,
            details,
            location,
            next,
        }: Done,
    ) -> Self {
        let details = details.map(Html::into_string);
        let done = json!({"message": message, "details": details, "location": location, "next": next});
        reply(StatusCode::OK, "application/json", done.to_string())
    }
}
