//! CORS rules.

use api_s3::documents::{Cors, CorsFields, RuleEdit};
use api_s3::port::{BucketName, BucketSettings};
use maud::{Html, html};

use super::document::CORS;
use super::fields::{add_or_replace, is_plain, number, number_input, plain, position};
use super::{BucketView, Editor, not_set};
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{card_with, checkbox, destructive, dialog, name, table, textarea};
use crate::params::Params;
use crate::problem::Problem;

const METHODS: [&str; 5] = ["GET", "HEAD", "PUT", "POST", "DELETE"];

pub(crate) fn card(view: &BucketView<'_>, settings: &BucketSettings) -> Html {
    let editor = view.editor(&CORS, settings);
    let rules = settings
        .documents
        .cors
        .as_ref()
        .map(Cors::fields)
        .unwrap_or_default();
    let content = if rules.is_empty() {
        not_set("Scripts on other websites cannot read from this bucket.")
    } else {
        let rows = html! { @for (index, rule) in rules.iter().enumerate() { (row(&editor, index, rule)) } };
        table("CORS rules", &["Origins", "Methods", "Headers", ""], rows)
    };
    let new = CorsFields {
        methods: vec!["GET".to_owned(), "HEAD".to_owned()],
        ..CorsFields::default()
    };
    let controls = dialog("Add CORS rule", &editor.target("cors-rule"), fields(&new));
    card_with("CORS", editor.offer(controls), content)
}

fn row(editor: &Editor, index: usize, rule: &CorsFields) -> Html {
    let mut patterns = rule.origins.iter().chain(&rule.headers);
    let fits_form = patterns.all(|pattern| is_plain(pattern));
    html! {
        tr {
            th.wrap scope="row" { (name(&rule.origins.join(", "))) }
            td { (rule.methods.join(", ")) }
            td.wrap { div {
                @if rule.headers.is_empty() { "None" } @else { (name(&rule.headers.join(", "))) }
                @if !rule.exposed.is_empty() { div { small { "Exposes " (name(&rule.exposed.join(", "))) } } }
                @if let Some(seconds) = rule.max_age { div { small { "Cached for " (seconds) " s" } } }
            } }
            td { div.controls { @if editor.is_allowed {
                @if fits_form { (dialog("Change rule", &editor.rule_target("cors-rule", index), fields(rule))) }
                (destructive("Remove", &editor.rule_target("remove-cors-rule", index), &format!("Websites that rely on the rule for {} can no longer use the bucket.", rule.origins.join(", "))))
            } } }
        }
    }
}

fn fields(rule: &CorsFields) -> Html {
    html! {
        (textarea("Origins", "origins", &rule.origins.join("\n"), "One per line, such as https://app.example.com. Each may have one *."))
        fieldset name="methods" {
            legend { "Methods" }
            @for method in METHODS { (checkbox(method, method, rule.methods.iter().any(|allowed| allowed == method))) }
        }
        div.row {
            (textarea("Request headers", "headers", &rule.headers.join("\n"), "One per line, or * for all."))
            (textarea("Exposed headers", "exposed", &rule.exposed.join("\n"), "One per line, such as ETag."))
        }
        (number_input("Seconds to cache a preflight", "seconds", rule.max_age, ""))
    }
}

fn parse(form: &Params) -> Result<CorsFields, Problem> {
    let lines = |field: &str| -> Result<Vec<String>, Problem> {
        let lines = form.get(field).lines().map(str::trim);
        lines
            .filter(|line| !line.is_empty())
            .map(|line| plain(field, line))
            .collect()
    };
    let methods = METHODS.into_iter().filter(|method| form.has(method));
    let rule = CorsFields {
        origins: lines("origins")?,
        methods: methods.map(str::to_owned).collect(),
        headers: lines("headers")?,
        exposed: lines("exposed")?,
        max_age: number(form, "seconds")?,
    };
    if rule.origins.is_empty() {
        return Err(Problem::invalid(
            "Invalid origins: enter at least one, or * for all.",
        ));
    }
    if rule
        .origins
        .iter()
        .any(|origin| origin.rsplit("://").next().is_some_and(|host| host.contains('/')))
    {
        return Err(Problem::invalid(
            "Invalid origins: a browser sends no path and no final slash, so leave them out.",
        ));
    }
    if rule.methods.is_empty() {
        return Err(Problem::field("methods", "allow at least one method."));
    }
    Ok(rule)
}

pub(super) async fn save(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let edit = add_or_replace(&context.params, parse(&context.params)?)?;
    apply(context, bucket, &edit).await?;
    Ok(Done::message("CORS rule saved."))
}

pub(super) async fn remove(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let edit = RuleEdit::Remove(position(&context.params)?);
    apply(context, bucket, &edit).await?;
    Ok(Done::message("CORS rule removed."))
}

async fn apply(
    context: &ConsoleContext<'_>,
    bucket: &BucketName,
    edit: &RuleEdit<CorsFields>,
) -> Result<(), Problem> {
    let stored = CORS.load(context, bucket).await?;
    let text = Cors::edited(&stored, edit).map_err(Problem::invalid)?;
    CORS.save(context, bucket, &stored, text).await
}
