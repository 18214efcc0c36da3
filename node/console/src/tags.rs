//! The form fields for the tags of a bucket or an object.

use maud::{Html, html};
use raft_types::records::MetadataPair;

use crate::html::input;
use crate::params::Params;

/// A row for each possible tag. `forms.js` shows the spare rows one at a time.
pub(crate) fn fields(tags: &[MetadataPair], limit: usize) -> Html {
    html! {
        p.hint { "These replace all current tags. There can be up to " (limit) "." }
        @for index in 0..limit.max(tags.len()) {
            @let tag = tags.get(index);
            div.pair role="group" aria-label={ "Tag " (index + 1) } hidden[index > tags.len()] {
                (input("Key", &format!("tag-name-{index}"), tag.map_or("", |tag| tag.name.as_str()), ""))
                (input("Value", &format!("tag-value-{index}"), tag.map_or("", |tag| tag.value.as_str()), ""))
                button type="button" data-removes { "Remove" }
            }
        }
        div { button type="button" data-adds { "Add tag" } }
    }
}

/// The rows that are not blank, in no order. The caller validates them.
pub(crate) fn parse(form: &Params) -> Vec<MetadataPair> {
    form.names()
        .filter_map(|field| field.strip_prefix("tag-name-"))
        .map(|row| MetadataPair {
            name: form.text(&format!("tag-name-{row}")),
            value: form.text(&format!("tag-value-{row}")),
        })
        .filter(|tag| !tag.name.is_empty() || !tag.value.is_empty())
        .collect()
}
