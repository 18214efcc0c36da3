//! The forms that add and change a backend, through the calls of `holdfast admin backends add` and `set`.

mod refusals;
pub(crate) mod removal;

use api_admin::proto::{BackendEdit, EditedBackend, GetSettingsRequest};
use maud::{Html, html};
use node_admin::handlers::backend_edits::shown_entry;
use node_cluster::warnings;
use node_common::human::bytes;
use node_config::parse_size;
use raft_machine::queries;
use raft_types::BackendName;
use serde_json::Value;

use crate::calls;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{
    Page, card, checkbox, count, dialog, form, heading, hidden, input, prose, radios, select, url, when,
};
use crate::params::{Params, digest};
use crate::problem::Problem;

const UNMANAGED: &str =
    "To add or change a backend, edit `backends` in every node's configuration file, and reload.";
pub(crate) const NEW_KIT: &str = "Write a new recovery kit, because a restore needs the current backends and their keys: \
                       `holdfast admin backups recovery-kit FILE`.";

const TYPES: [(&str, &str, &str); 2] = [
    (
        "s3",
        "A bucket at a provider",
        "Every node gets the credentials, and stores them encrypted.",
    ),
    ("node", "A disk of a node", "That node serves it to the others."),
];
const PROVIDERS: [(&str, &str); 13] = [
    ("", "Other"),
    ("aws", "Amazon S3"),
    ("b2", "Backblaze B2"),
    ("r2", "Cloudflare R2"),
    ("garage", "Garage"),
    ("gcs", "Google Cloud Storage"),
    ("hetzner", "Hetzner"),
    ("ibm", "IBM Cloud"),
    ("e2", "IDrive e2"),
    ("minio", "MinIO"),
    ("oci", "Oracle Cloud"),
    ("scaleway", "Scaleway"),
    ("wasabi", "Wasabi"),
];

const PATH_STYLES: [(&str, &str); 3] = [
    ("", "As the provider needs"),
    ("true", "Bucket in the path"),
    ("false", "Bucket in the host name"),
];

/// A text field, and the key of `backends[]` that it sets.
struct Field {
    name: &'static str,
    key: &'static str,
    kind: Kind,
    label: &'static str,
    hint: &'static str,
}

#[derive(Clone, Copy)]
enum Kind {
    Size,
    Count,
    Price,
    Text,
}

impl Kind {
    /// The value in the syntax of the settings.
    fn read(self, form: &Params, name: &str) -> String {
        match self {
            Self::Size | Self::Count => form.number(name),
            Self::Price => form.price(name),
            Self::Text => form.text(name),
        }
    }

    /// The settings check this too, but their errors name a request limit only by its position in a list.
    fn check(self, value: &str) -> Result<(), &'static str> {
        match self {
            Self::Size => parse_size(value).map(drop),
            Self::Count if value.parse::<u64>().is_err() => Err("enter a whole number."),
            Self::Price if value.parse::<f64>().is_err() => Err("enter a number such as 0.02."),
            Self::Count | Self::Price | Self::Text => Ok(()),
        }
    }
}

const fn field(
    name: &'static str,
    key: &'static str,
    kind: Kind,
    label: &'static str,
    hint: &'static str,
) -> Field {
    Field {
        name,
        key,
        kind,
        label,
        hint,
    }
}

const QUOTA: Field = field(
    "quota",
    "quota_bytes",
    Kind::Size,
    "Quota",
    "Optional, such as 500GiB.",
);
#[rustfmt::skip]
const BUDGETS: [Field; 12] = [
    field("egress_limit", "egress_byte_limit", Kind::Size, "Egress per month", "Such as 100GiB."),
    field("ingress_limit", "ingress_byte_limit", Kind::Size, "Ingress per month", ""),
    field("class_a_limit", "request_limits.class_a", Kind::Count, "Class A requests per month", "Usually writes and listings."),
    field("class_b_limit", "request_limits.class_b", Kind::Count, "Class B requests per month", "Usually reads."),
    field("class_c_limit", "request_limits.class_c", Kind::Count, "Class C requests per month", "Listings at Backblaze B2."),
    field("request_limit", "api_request_limit", Kind::Count, "All requests per month", ""),
    field("storage_price", "price.storage_gb", Kind::Price, "Price per GiB stored", "For a month."),
    field("egress_price", "price.egress_gb", Kind::Price, "Price per GiB read", ""),
    field("class_a_price", "price.class_a_million", Kind::Price, "Price per million class A", ""),
    field("class_b_price", "price.class_b_million", Kind::Price, "Price per million class B", ""),
    field("billing_day", "billing_day", Kind::Count, "Billing day", "Defaults to 1."),
    field("billing_timezone", "billing_timezone", Kind::Text, "Billing time zone", "Defaults to UTC."),
];
/// The fields of a provider that have the names of their keys.
const CONNECTION: [&str; 7] = [
    "provider",
    "endpoint",
    "bucket",
    "region",
    "force_path_style",
    "access_key_id",
    SECRET,
];
const SECRET: &str = "secret_access_key";
const ACCEPT_RESET: &str = "Let a new billing day reset this month's usage";

fn limit_fields() -> impl Iterator<Item = &'static Field> {
    [&QUOTA].into_iter().chain(&BUDGETS)
}

fn is_managed(context: &ConsoleContext<'_>) -> Result<bool, Problem> {
    Ok(context
        .console
        .services
        .config()?
        .lock()
        .cluster
        .file
        .is_managed())
}

/// The text of a key in a backend's entry; empty if it is not set.
fn current(entry: &Value, key: &str) -> String {
    let value = match key.strip_prefix("request_limits.") {
        Some(class) => {
            let mut limits = entry["request_limits"].as_array().into_iter().flatten();
            limits
                .find(|limit| limit["name"] == class)
                .map(|limit| &limit["limit"])
        }
        None => key.split('.').try_fold(entry, |section, name| section.get(name)),
    };
    match value {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => text.replace("$$", "$"),
        Some(other) => other.to_string(),
    }
}

fn text_input(field: &Field, entry: &Value) -> Html {
    input(field.label, field.name, &current(entry, field.key), field.hint)
}

fn budget_inputs(entry: &Value) -> Html {
    html! { @for pair in BUDGETS.chunks(2) { div.row { @for field in pair { (text_input(field, entry)) } } } }
}

fn connection_inputs(entry: &Value, secret_hint: &str) -> Html {
    let text = |label, key, hint| input(label, key, &current(entry, key), hint);
    html! {
        (select("Provider", "provider", &current(entry, "provider"), &PROVIDERS))
        (text("Endpoint", "endpoint", "Such as https://s3.example.com, without the bucket."))
        div.row { (text("Bucket", "bucket", "It must exist.")) (text("Region", "region", "Optional.")) }
        div.row {
            (text("Access key", "access_key_id", ""))
            // Keeps browsers from filling in the console's own password.
            label { "Secret key" input type="password" name=(SECRET) autocomplete="new-password"; small { (secret_hint) } }
        }
    }
}

/// The button and its form, or how to add a backend without managed settings.
pub(crate) fn add_dialog(context: &ConsoleContext<'_>) -> Result<Html, Problem> {
    if let Some(note) = context.unavailable::<calls::AddBackend>("Add backend") {
        return Ok(note);
    }
    if !is_managed(context)? {
        return Ok(html! { small { (prose(UNMANAGED)) } });
    }
    let nodes = queries::nodes(&context.tables())?;
    let names: Vec<_> = nodes
        .iter()
        .map(|(_, node)| (node.name.as_str(), node.name.as_str()))
        .collect();
    let provider = html! {
        (connection_inputs(&Value::Null, ""))
        (input("Prefix", "prefix", "", "Optional. A folder in the bucket, if the bucket has other uses. It cannot be changed later."))
        (checkbox("Use path-style addresses", "force_path_style", false))
        (checkbox("Keep only an off-site copy of every object there", "offsite", false))
        details { summary { "Budgets and prices" } div.fields { (budget_inputs(&Value::Null)) } }
    };
    let disk = html! {
        (select("Node", "node", "", &names))
        (input("Directory", "path", "", "An empty directory that exists on that node, and that its service can write to."))
    };
    let is_second = queries::backends(&context.tables())?.len() == 1;
    let fields = html! {
        (input("Name", "name", "", "It cannot be changed later."))
        (radios("Type", "type", "s3", &TYPES))
        (when("type", &["s3"], provider))
        (when("type", &["node"], disk))
        (text_input(&QUOTA, &Value::Null))
        @if is_second { (checkbox("Keep one replica of each object, and copy nothing", "keep_factor", false)) }
    };
    Ok(dialog("Add backend", "add-backend", fields))
}

/// The link to [`edit_page`], for a login that may use it.
pub(crate) fn edit_link(context: &ConsoleContext<'_>, name: &str) -> Html {
    let is_shown = context.may::<calls::UpdateBackend>() && is_managed(context).unwrap_or(false);
    html! { @if is_shown { a.button href=(url("backend", &[("name", name)])) { "Edit" } } }
}

/// The redacted entry of the backend that the request names.
async fn requested_entry(context: &ConsoleContext<'_>) -> Result<Value, Problem> {
    context.require::<calls::UpdateBackend>()?;
    if !is_managed(context)? {
        return Err(Problem::invalid(UNMANAGED));
    }
    let shown = context.call::<calls::GetSettings>(GetSettingsRequest {}).await?;
    match shown_entry(&shown.yaml, context.params.get("name"))? {
        Value::Null => Err(Problem::new(
            http::StatusCode::NOT_FOUND,
            "There is no such backend.",
        )),
        entry => Ok(entry),
    }
}

pub(crate) async fn edit_page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let entry = requested_entry(context).await?;
    let name = context.params.get("name");
    let fields = html! {
        (hidden("seen", &digest(entry.to_string())))
        (text_input(&QUOTA, &entry))
        (budget_inputs(&entry))
        (checkbox(ACCEPT_RESET, "accept_usage_reset", false))
        @if !entry["endpoint"].is_null() {
            (connection_inputs(&entry, "Needed only for a new access key or a new secret."))
            (select("Addresses", "force_path_style", &current(&entry, "force_path_style"), &PATH_STYLES))
        }
    };
    let back = html! { a.button href="backends" { "All backends" } };
    let content = html! {
        (heading(name, "An empty field sets no limit. A new location or key is tried first.", back))
        (card("Settings", form("Save", &url("edit-backend", &[("name", name)]), fields)))
    };
    Ok(Page::new(name, content))
}

pub(crate) async fn add(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    context.require::<calls::AddBackend>()?;
    if !is_managed(context)? {
        return Err(Problem::invalid(UNMANAGED));
    }
    let form = &context.params;
    let call = Box::pin(context.call::<calls::AddBackend>(addition(form)?));
    let added = in_terms_of(form, call).await?;
    // The rest names the command that the page has a control for.
    let purpose = added
        .purpose
        .split(". ")
        .flat_map(|sentence| sentence.split("; "))
        .next();
    Ok(Done::details(html! {
        h2 { "Backend added" }
        p { "It becomes active once every node can reach it. " (purpose.unwrap_or_default().trim_end_matches('.')) "." }
        @if !form.has("offsite") { p { "To store objects only on some backends, such as your providers, click “Choose backends”." } }
        @if let Some(size) = added.second_replica_bytes {
            p { "Objects now get two replicas, so " (bytes(size)) " are copied to it." }
        }
        (limits(&added))
        p { (prose(NEW_KIT)) }
    }))
}

pub(crate) async fn save(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let entry = requested_entry(context).await?;
    // The service checks this too, but an outdated form would first be blamed for the other change.
    context.params.seen().check(entry.to_string())?;
    let edit = difference(&context.params, &entry)?;
    let is_connection = |item: &String| CONNECTION.contains(&item.split('=').next().unwrap_or_default());
    let outdates_kit = edit.set.iter().chain(&edit.unset).any(is_connection);
    let call = Box::pin(context.call::<calls::UpdateBackend>(edit));
    let saved = in_terms_of(&context.params, call).await?;
    if !saved.applied {
        let why = format!(
            "this moves today into another billing month, so the budgets would no longer count the usage so far. To \
             allow that, tick “{ACCEPT_RESET}”."
        );
        return Err(Problem::field("billing_day", why));
    }
    Ok(Done::details(html! {
        h2 { "Backend saved" }
        (limits(&saved))
        @if outdates_kit { p { (prose(NEW_KIT)) } }
    }))
}

/// Runs a call, and rewords its warnings and its refusal for the form.
async fn in_terms_of<T>(form: &Params, call: impl Future<Output = Result<T, Problem>>) -> Result<T, Problem> {
    let (result, notes) = warnings::collect(call).await;
    warnings::add(notes.into_iter().map(refusals::reword_warning));
    result.map_err(|problem| refusals::reword(form, problem))
}

fn limits(edited: &EditedBackend) -> Html {
    html! {
        @if edited.limits.is_empty() { p { "It has no quota and no budget." } } @else {
            dl { @for limit in &edited.limits {
                dt { (limit_fields().find(|field| field.key == limit.key).map_or(limit.key.as_str(), |field| field.label)) }
                dd {
                    @if limit.unit == "bytes" { (bytes(limit.amount)) " (" (count(limit.amount)) " bytes)" }
                    @else { (count(limit.amount)) " " (limit.unit) }
                }
            } }
        }
    }
}

/// The backend that the dialog describes.
fn addition(form: &Params) -> Result<BackendEdit, Problem> {
    let kind = form.get("type");
    let required: &[&str] = match kind {
        "s3" => &["name", "endpoint", "bucket", "access_key_id", SECRET],
        "node" => &["name", "node", "path"],
        _ => return Err(Problem::field("type", "choose a bucket or a disk.")),
    };
    for name in required {
        form.required(name)?;
    }
    BackendName::new(form.get("name")).map_err(|error| Problem::field("name", error))?;
    let mut edit = difference(form, &Value::Null)?;
    edit.set.push(format!("type={kind}"));
    edit.keep_factor = form.has("keep_factor");
    if kind == "node" {
        edit.set
            .extend(["node", "path"].map(|key| format!("{key}={}", form.get(key))));
        return Ok(edit);
    }
    let prefix = form.typed_prefix("prefix").trim_end_matches('/');
    if !prefix.is_empty() {
        edit.set.push(format!("prefix={prefix}"));
    }
    if form.has("offsite") {
        edit.set.push("offsite=true".to_owned());
    }
    Ok(edit)
}

/// The fields that differ from `entry`. A key without a field stays as it is, and so does a redacted value.
fn difference(form: &Params, entry: &Value) -> Result<BackendEdit, Problem> {
    let mut edit = BackendEdit {
        name: form.text("name"),
        accept_usage_reset: form.has("accept_usage_reset"),
        ..BackendEdit::default()
    };
    let limits = limit_fields().map(|field| (field.name, field.key, field.kind));
    let fields = limits.chain(CONNECTION.map(|key| (key, key, Kind::Text)));
    for (name, key, kind) in fields.filter(|(name, ..)| form.has(name)) {
        match kind.read(form, name).as_str() {
            "" if key == SECRET => {}
            value if value == current(entry, key) => {}
            "" => edit.unset.push(key.to_owned()),
            // The value of a ticked checkbox.
            "on" if key == "force_path_style" => edit.set.push(format!("{key}=true")),
            value => {
                kind.check(value).map_err(|why| Problem::field(name, why))?;
                edit.set.push(format!("{key}={value}"));
            }
        }
    }
    let has_new_key = edit.set.iter().any(|item| item.starts_with("access_key_id="));
    if has_new_key && form.get(SECRET).is_empty() {
        return Err(Problem::field(SECRET, "enter the secret of the new access key."));
    }
    Ok(edit)
}

#[cfg(test)]
mod tests {
    use node_config::ClusterSettings;

    use super::*;

    fn params(fields: &str) -> Params {
        Params::parse(fields.as_bytes()).unwrap()
    }

    #[test]
    fn dialog_sets_only_the_filled_fields() {
        let form = params(
            "type=s3&name=cloud&provider=&endpoint=https://s3.test&bucket=data&force_path_style=on&access_key_id=key\
             &secret_access_key=secret&quota=&class_a_limit=9",
        );
        let edit = addition(&form).unwrap();
        let expected = "request_limits.class_a=9 endpoint=https://s3.test bucket=data force_path_style=true \
                        access_key_id=key secret_access_key=secret type=s3";
        assert_eq!(edit.set.join(" "), expected);
        assert!(edit.unset.is_empty());
    }

    #[test]
    fn every_offered_provider_exists() {
        for (provider, _) in &PROVIDERS[1..] {
            let yaml = format!(
                "backends: [{{name: a, endpoint: 'https://s3.test', bucket: b, provider: {provider}}}]"
            );
            ClusterSettings::read(&yaml).unwrap();
        }
    }

    #[test]
    fn page_sends_only_what_changed() {
        let settings = ClusterSettings::read(
            "backends: [{name: cloud, endpoint: 'https://s3.test/token', bucket: b, access_key_id: key, \
             secret_access_key: secret, quota_bytes: 1GiB, request_limits: [{name: class_a, limit: 5}], \
             price: {egress_gb: 0.5}}]",
        );
        let shown: Value = yaml_serde::from_str(&settings.unwrap().shown().unwrap()).unwrap();
        let entry = &shown["backends"][0];
        let form = params(&format!(
            "name=cloud&quota=&class_a_limit=5&egress_price=0.5&egress_limit=2GiB&access_key_id=key\
             &secret_access_key=&endpoint={}",
            current(entry, "endpoint")
        ));
        let edit = difference(&form, entry).unwrap();
        assert_eq!(edit.set, ["egress_byte_limit=2GiB"]);
        assert_eq!(edit.unset, ["quota_bytes"]);
    }

    #[test]
    fn numbers_are_read_as_people_type_them() {
        let form = params("quota=1,500 GB&class_a_limit=1,000,000&storage_price=$0.02");
        assert_eq!(
            difference(&form, &Value::Null).unwrap().set,
            [
                "quota_bytes=1500 GB",
                "request_limits.class_a=1000000",
                "price.storage_gb=0.02"
            ]
        );
    }

    #[test]
    fn wrong_value_marks_its_field() {
        let entry = serde_json::json!({"access_key_id": "old"});
        for (fields, name) in [
            ("class_b_limit=many", "class_b_limit"),
            ("egress_limit=1,5GiB", "egress_limit"),
            ("egress_price=$$1", "egress_price"),
            ("access_key_id=new&secret_access_key=", SECRET),
        ] {
            let message = difference(&params(fields), &entry).unwrap_err().message;
            assert!(message.starts_with(&format!("Invalid {name}: ")), "{message}");
        }
    }

    #[test]
    fn missing_field_is_named() {
        let form = params("type=node&name=disk&node=one");
        assert!(addition(&form).unwrap_err().message.starts_with("Invalid path:"));
    }
}
