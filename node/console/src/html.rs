//! The HTML elements that pages share. maud escapes every value.

use http::StatusCode;
use maud::{DOCTYPE, Html, ToHtml, html};
use node_common::human::printable;

use crate::reply::{Reply, reply};

/// The content of a page.
pub(crate) struct Page {
    pub(crate) title: String,
    /// Whether the browser fetches it again every few seconds.
    pub(crate) is_live: bool,
    pub(crate) content: Html,
}

impl Page {
    pub(crate) fn new(title: impl Into<String>, content: Html) -> Self {
        Self {
            title: title.into(),
            is_live: false,
            content,
        }
    }

    pub(crate) fn live(self) -> Self {
        Self {
            is_live: true,
            ..self
        }
    }
}

/// A relative link. Fields with empty values are left out.
pub(crate) fn url(page: &str, fields: &[(&str, &str)]) -> String {
    let fields: Vec<_> = fields.iter().filter(|(_, value)| !value.is_empty()).collect();
    format!(
        "{page}?{}",
        serde_urlencoded::to_string(fields).unwrap_or_default()
    )
}

pub(crate) fn document(status: StatusCode, title: &str, csrf: &str, body: &Html) -> Reply {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="csrf-token" content=(csrf);
                title { (printable(title)) " · Holdfast" }
                link rel="icon" href="icon.svg";
                link rel="stylesheet" href="console.css";
                script type="module" src="console.js" {}
            }
            body { (body) }
        }
    };
    reply(status, "text/html; charset=utf-8", page.into_string())
}

pub(crate) fn brand() -> Html {
    html! { a.brand href="./" { img src="icon.svg" alt="" width="26" height="26"; "Holdfast" } }
}

/// A name that a user has chosen, with control characters and direction overrides spelled out.
pub(crate) fn name(text: &str) -> Html {
    html! { bdi.name { (printable(text).replace('\n', "\\n")) } }
}

/// A message in which backticks mark commands.
pub(crate) fn prose(text: &str) -> Html {
    html! { @for (index, part) in printable(text).split('`').enumerate() { @if index % 2 == 1 { code { (part) } } @else { (part) } } }
}

/// A number with thousands separators.
pub(crate) fn count(number: u64) -> String {
    match number {
        0..1000 => number.to_string(),
        _ => format!("{},{:03}", count(number / 1000), number % 1000),
    }
}

pub(crate) fn heading(title: impl ToHtml, subtitle: impl ToHtml, controls: Html) -> Html {
    html! { header.heading { div { h1 { (title) } p { (subtitle) } } div.controls { (controls) } } }
}

/// Whether a fragment has no content.
pub(crate) fn is_blank(fragment: &Html) -> bool {
    fragment.clone().into_string().is_empty()
}

pub(crate) fn card(title: impl ToHtml, content: Html) -> Html {
    html! { section.card { h2 { (title) } (content) } }
}

pub(crate) fn tile(label: &str, value: impl ToHtml, note: impl ToHtml) -> Html {
    html! { div.card.tile { span { (label) } strong { (value) } small { (note) } } }
}

/// `tone` is `good`, `warn`, `bad`, `info` or empty.
pub(crate) fn badge(tone: &str, text: impl ToHtml) -> Html {
    html! { span.badge.(tone) { (text) } }
}

pub(crate) fn empty(title: &str, hint: impl ToHtml) -> Html {
    html! { div.empty { strong { (title) } p { (hint) } } }
}

pub(crate) fn bar(label: &str, used: u64, limit: u64) -> Html {
    let share = used as f64 / limit.max(1) as f64;
    html! { progress.bad[share >= 0.9].warn[(0.7..0.9).contains(&share)] aria-label=(label) value=(used) max=(limit.max(1)) {} }
}

/// A title that starts with `>` marks a numeric column, and an empty one the column of controls.
pub(crate) fn table(label: &str, titles: &[&str], rows: Html) -> Html {
    html! {
        div.scroll tabindex="0" role="group" aria-label=(label) {
            table {
                thead { tr { @for title in titles {
                    th.number[title.starts_with('>')] scope="col" {
                        @if title.is_empty() { span.hidden { "Actions" } } @else { (title.trim_start_matches('>')) }
                    }
                } } }
                tbody { (rows) }
            }
        }
    }
}

pub(crate) fn facts(rows: &[(&str, &dyn ToHtml)]) -> Html {
    html! { dl { @for (term, value) in rows { dt { (term) } dd { (value) } } } }
}

/// A button that posts to an action.
pub(crate) fn action(label: &str, target: &str) -> Html {
    html! { form method="post" action=(target) { button { (label) } } }
}

/// Like [`action`], and asks first.
pub(crate) fn destructive(label: &str, target: &str, consequence: &str) -> Html {
    html! { form method="post" action=(target) data-confirm=(printable(consequence)) { button.danger { (label) } } }
}

/// A button that opens a form in a dialog.
pub(crate) fn dialog(label: &str, target: &str, fields: Html) -> Html {
    html! {
        button type="button" data-opens { (label) }
        dialog aria-label=(label) {
            form method="post" action=(target) {
                h2 { (label) }
                (fields)
                p.error role="alert" {}
                footer { button type="button" data-closes { "Cancel" } button.primary { (label) } }
            }
        }
    }
}

pub(crate) fn input(label: &str, name: &str, value: &str, hint: &str) -> Html {
    html! {
        label { (label) input name=(name) value=(value) autocomplete="off" autocapitalize="none" spellcheck="false"; small { (hint) } }
        // `Params::get` then trims the value only if it was edited.
        @if value != value.trim() { (hidden(&format!("stored_{name}"), value)) }
    }
}

pub(crate) fn checkbox(label: &str, name: &str, checked: bool) -> Html {
    html! { label.check { input type="checkbox" name=(name) checked[checked]; (label) } }
}

/// `options` are pairs of a value and its text.
pub(crate) fn select(label: &str, name: &str, current: &str, options: &[(&str, &str)]) -> Html {
    html! { label { (label) select name=(name) { @for (value, text) in options { option value=(value) selected[*value == current] { (text) } } } } }
}

/// A value that the user is meant to copy.
pub(crate) fn copyable(label: &str, value: &str) -> Html {
    html! { div.copy { label { (label) input readonly value=(value); } button type="button" data-copies { "Copy" } } }
}

/// `listing.js` fills in the link to the previous page.
pub(crate) fn next_page(link: Option<String>) -> Html {
    html! {
        footer.pages {
            a.button rel="prev" hidden { "Previous page" }
            @if let Some(link) = link { a.button href=(link) rel="next" { "Next page" } }
        }
    }
}

/// A card with controls beside its title.
pub(crate) fn card_with(title: impl ToHtml, controls: Html, content: Html) -> Html {
    html! { section.card { header.heading { h2 { (title) } div.controls { (controls) } } (content) } }
}

/// A highlighted message or result. `tone` is as for [`badge`].
pub(crate) fn notice(tone: &str, title: impl ToHtml, content: impl ToHtml) -> Html {
    html! { div.notice.(tone) { strong { (title) } div { (content) } } }
}

/// Lines that the user is meant to copy.
pub(crate) fn code_block(label: &str, text: &str) -> Html {
    html! {
        div.snippet role="group" aria-label=(label) {
            strong { (label) }
            button type="button" data-copies { "Copy" }
            pre tabindex="0" { (text) }
        }
    }
}

/// A form within the page. It keeps its values after an error, and shows the error above its button.
pub(crate) fn form(label: &str, target: &str, fields: Html) -> Html {
    html! {
        form.fields method="post" action=(target) {
            (fields)
            p.error role="alert" {}
            footer { button.primary { (label) } }
        }
    }
}

/// A button that posts its form to another action, and shows that action's details below itself.
pub(crate) fn preview(label: &str, target: &str) -> Html {
    html! { div { button type="button" data-previews=(target) { (label) } } div.result role="status" {} }
}

/// Fields that are shown and sent only while the field `name` has one of `values`. A ticked checkbox is `on`.
pub(crate) fn when(name: &str, values: &[&str], fields: Html) -> Html {
    html! { fieldset.fields data-when=(name) data-is=(values.join(" ")) { (fields) } }
}

pub(crate) fn hidden(name: &str, value: &str) -> Html {
    html! { input type="hidden" name=(name) value=(value); }
}

/// Like [`input`], for a whole number. It is a text field, because a browser's number field refuses `1,000`.
pub(crate) fn integer_input(label: &str, name: &str, value: &str, hint: &str) -> Html {
    html! { label { (label) input name=(name) value=(value) inputmode="numeric" autocomplete="off"; small { (hint) } } }
}

/// Like [`input`], for a `kind` such as `date` or `password`.
pub(crate) fn typed_input(kind: &str, label: &str, name: &str, value: &str, hint: &str) -> Html {
    html! { label { (label) input type=(kind) name=(name) value=(value) autocomplete="off"; small { (hint) } } }
}

pub(crate) fn textarea(label: &str, name: &str, value: &str, hint: &str) -> Html {
    let rows = (value.lines().count() + 1).clamp(4, 24);
    html! { label { (label) textarea name=(name) rows=(rows) autocapitalize="none" spellcheck="false" { (value) } small { (hint) } } }
}

/// `options` are a value, its title and an explanation.
pub(crate) fn radios(label: &str, name: &str, current: &str, options: &[(&str, &str, &str)]) -> Html {
    html! {
        fieldset.choices {
            legend { (label) }
            @for (value, title, hint) in options {
                label.check { input type="radio" name=(name) value=(value) checked[*value == current]; span { (title) small { (hint) } } }
            }
        }
    }
}
