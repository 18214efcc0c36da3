//! Adds a backend to managed settings, through the same call and checks as `holdfast admin cluster settings edit`.

use api_admin::port::{ApplyMode, ApplySettings};
use maud::{Markup, html};
use node_admin::service::fault;
use node_config::parse_size;
use raft_machine::queries;
use serde_json::{Value, json};

use crate::calls;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{checkbox, dialog, input, prose, radios, select, when};
use crate::params::Params;
use crate::problem::Problem;

/// How long the form waits for the nodes to apply the settings.
const WAIT_MS: u64 = 10_000;
const UNMANAGED: &str =
    "To add a backend, list it under `backends` in every node's configuration file, and reload.";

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

/// The button and its form, or how to add a backend without managed settings.
pub(crate) fn form(context: &ConsoleContext<'_>) -> Result<Markup, Problem> {
    if let Some(note) = context.unavailable::<calls::ApplySettings>("Add backend") {
        return Ok(note);
    }
    if !context
        .console
        .services
        .config()?
        .lock()
        .cluster
        .file
        .is_managed()
    {
        return Ok(html! { small { (prose(UNMANAGED)) } });
    }
    let nodes = queries::nodes(&context.tables()).map_err(fault)?;
    let names: Vec<_> = nodes
        .iter()
        .map(|(_, node)| (node.name.as_str(), node.name.as_str()))
        .collect();
    let provider = html! {
        (select("Provider", "provider", "", &PROVIDERS))
        (input("Endpoint", "endpoint", "", "Such as https://s3.example.com"))
        div.row { (input("Bucket", "bucket", "", "It must exist.")) (input("Region", "region", "", "Optional.")) }
        div.row {
            (input("Access key", "access_key_id", "", ""))
            // Keeps browsers from filling in the console's own password.
            label { "Secret key" input type="password" name="secret_access_key" autocomplete="new-password"; }
        }
        (checkbox("Use path-style addresses", "force_path_style", false))
    };
    let disk = html! {
        (select("Node", "node", "", &names))
        (input("Directory", "path", "", "An empty directory that exists on that node, and that its service can write to."))
    };
    let fields = html! {
        (input("Name", "name", "", "It cannot be changed later."))
        (radios("Type", "type", "s3", &TYPES))
        (when("type", &["s3"], provider))
        (when("type", &["node"], disk))
        (input("Quota", "quota", "", "Optional, such as 500GiB."))
    };
    Ok(dialog("Add backend", "add-backend", fields))
}

pub(crate) async fn add(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    context.require::<calls::ApplySettings>()?;
    // The cluster would drop the credentials, and the files would no longer match its settings.
    if !context
        .console
        .services
        .config()?
        .lock()
        .cluster
        .file
        .is_managed()
    {
        return Err(Problem::invalid(UNMANAGED));
    }
    let backend = entry(&context.params)?;
    let name = context.params.get("name").trim();
    if context
        .call::<calls::ListBackends>(())
        .await?
        .iter()
        .any(|known| known.name == name)
    {
        return Err(Problem::invalid(
            "Invalid name: a backend has or had this name. Choose another.",
        ));
    }
    let shown = context.call::<calls::GetSettings>(()).await?;
    let request = ApplySettings {
        yaml: with_backend(&shown.yaml, backend)?,
        seen: shown.revision,
        mode: ApplyMode::Replace,
        wait_ms: WAIT_MS,
    };
    context.call::<calls::ApplySettings>(request).await?;
    Ok(Done::message(
        "Backend added. It becomes active once every node can reach it.",
    ))
}

/// The item of `backends` that the form describes.
fn entry(form: &Params) -> Result<Value, Problem> {
    let kind = form.get("type");
    let keys: &[&str] = match kind {
        "s3" => &[
            "name",
            "provider",
            "endpoint",
            "bucket",
            "region",
            "access_key_id",
            "secret_access_key",
        ],
        "node" => &["name", "node", "path"],
        _ => return Err(Problem::invalid("Invalid type: choose a bucket or a disk.")),
    };
    let mut entry = json!({"type": kind});
    for &key in keys {
        let value = form.get(key).trim();
        if !value.is_empty() {
            // In settings, `$` starts a variable.
            entry[key] = json!(value.replace('$', "$$"));
        } else if !matches!(key, "provider" | "region") {
            return Err(Problem::invalid(format!("Invalid {key}: enter a value.")));
        }
    }
    if kind == "s3" && form.has("force_path_style") {
        entry["force_path_style"] = json!(true);
    }
    if let Some(quota) = form.parsed("quota", parse_size)? {
        entry["quota_bytes"] = json!(quota);
    }
    Ok(entry)
}

/// Redacted secrets stay as they are shown, which keeps their values.
fn with_backend(shown: &str, backend: Value) -> Result<String, Problem> {
    let mut settings: serde_json::Map<String, Value> =
        yaml_serde::from_str(shown).map_err(Problem::internal)?;
    let backends = settings
        .entry("backends")
        .or_insert_with(|| json!([]))
        .as_array_mut();
    backends
        .ok_or_else(|| Problem::internal("The setting `backends` is not a list."))?
        .push(backend);
    Ok(Value::Object(settings).to_string())
}

#[cfg(test)]
mod tests {
    use node_config::ClusterSettings;

    use super::*;

    const SETTINGS: &str = "
backends: [{name: disk, path: /srv/holdfast}]
users: [{name: '007', access_key: ann-key, secret_key: 'secret-$$$$-of-ann', allowed_buckets: ['*']}]
";
    const FORM: &str = "type=s3&name=cloud&endpoint=https://s3.example.com&bucket=data&region=here\
                        &access_key_id=key&secret_access_key=secret-${HOME}";

    #[test]
    fn only_the_backend_is_added() {
        let old = ClusterSettings::read(SETTINGS).unwrap();
        for (provider, _) in PROVIDERS {
            let form = Params::parse(format!("{FORM}&provider={provider}").as_bytes()).unwrap();
            let yaml = with_backend(&old.shown().unwrap(), entry(&form).unwrap()).unwrap();
            let changes = old.changes_to(&old.revised(&yaml, true).unwrap()).unwrap();
            let keys: Vec<_> = changes.iter().map(|change| change.key.as_str()).collect();
            assert_eq!(keys, ["backends[cloud]"], "{provider}");
        }
    }

    #[test]
    fn missing_field_is_named() {
        let form = Params::parse(b"type=node&name=disk&node=one").unwrap();
        assert!(entry(&form).unwrap_err().message.starts_with("Invalid path:"));
    }
}
