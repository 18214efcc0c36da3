//! The transitions in the form of a lifecycle rule.

use maud::{Html, html};
use raft_types::records::StorageClass;

use super::fields::{amount, number, number_input, plain};
use crate::html::select;
use crate::params::Params;
use crate::problem::Problem;

/// Days and class of each transition. `None` stands for transitions that the form cannot show, and keeps them.
type Transitions<'a> = Option<&'a [(u32, String)]>;

/// The transitions of current or of noncurrent versions.
pub(super) struct TransitionFields {
    field: &'static str,
    subject: &'static str,
    hint: &'static str,
}

pub(super) const CURRENT: TransitionFields = TransitionFields {
    field: "transition",
    subject: "objects",
    hint: "Days since they were written.",
};

pub(super) const NONCURRENT: TransitionFields = TransitionFields {
    field: "old-transition",
    subject: "old versions",
    hint: "Days since they were replaced.",
};

impl TransitionFields {
    pub(super) fn effects(&self, transitions: Transitions<'_>) -> Html {
        html! {
            @if transitions.is_none() { div { "Moves " (self.subject) " to another storage class" } }
            @for (days, class) in transitions.unwrap_or_default() {
                div { "Moves " (self.subject) " to " (class) " after " (amount(*days, "day")) }
            }
        }
    }

    /// A row for each transition, and an empty one to add another.
    pub(super) fn inputs(&self, transitions: Transitions<'_>) -> Html {
        let Some(transitions) = transitions else {
            return html! { p.hint { "This rule keeps its transitions of " (self.subject) ". Change them with an S3 client." } };
        };
        let colder = StorageClass::ALL
            .iter()
            .filter(|class| **class != StorageClass::Standard);
        let mut options = vec![("", "None")];
        options.extend(colder.map(|class| (class.name(), class.name())));
        let stored = transitions
            .iter()
            .map(|(days, class)| (Some(*days), class.as_str()));
        let rows = stored.chain([(None, "")]).enumerate();
        html! {
            @for (index, (days, class)) in rows {
                div.row {
                    (number_input(&format!("Move {} after", self.subject), &self.name("days", index), days, self.hint))
                    (select(&format!("Class for {}", self.subject), &self.name("class", index), class, &options))
                }
            }
        }
    }

    pub(super) fn read(&self, form: &Params) -> Result<Option<Vec<(u32, String)>>, Problem> {
        if !form.has(&self.name("class", 0)) {
            return Ok(None);
        }
        let mut transitions = Vec::new();
        for index in 0..StorageClass::ALL.len() {
            let days = number(form, &self.name("days", index))?;
            match (days, form.optional(&self.name("class", index))) {
                (Some(days), Some(class)) => transitions.push((days, plain("class", &class)?)),
                (None, None) => {}
                (days, _) => {
                    let missing = self.name(if days.is_some() { "class" } else { "days" }, index);
                    return Err(Problem::field(
                        &missing,
                        "enter both the days and the class, or neither.",
                    ));
                }
            }
        }
        Ok(Some(transitions))
    }

    fn name(&self, part: &str, index: usize) -> String {
        format!("{}-{part}-{index}", self.field)
    }
}
