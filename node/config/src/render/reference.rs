//! Generates the configuration reference page, and the table of keys without effect, from the schema.

use std::fmt::Write;

use crate::schema::{Change, Form, Key, KeySupport, Presence, ROOT, Scope};
use crate::values::forms::{format_duration, format_size};

const INTRODUCTION: &str = "\
# Configuration

*Generated from the schema in `node/config/src/schema`; a test keeps the two in sync. To regenerate:
`make fix`.*

Each node reads one YAML file: `holdfast serve --config FILE`. `holdfast config check FILE` reports all errors and
warnings at once. `holdfast config print FILE` shows the effective configuration, with defaults filled in and secrets
redacted.

- `${VAR}` in a value expands to the environment variable; an unset variable is an error. `$$` is a literal dollar sign,
  as is a dollar sign before anything but `{` or `$`. A variable cannot change the structure of the file, and can supply
  a numeric value.
- Sizes: `10737418240`, `1e10`, `256MB`, `1.5GiB`. All units are powers of 1024: `G`, `GB`, `Gi` and `GiB` are the same.
- Durations: `500ms`, `30s`, `5m`, `2min`, `1h30m`, `768h`, `7 days`.
- Booleans: `true`, `yes` or `on`, and `false`, `no` or `off`.
- Addresses: `:9000` (every interface), `127.0.0.1:9000`, `[::1]:9000`.
- Access keys, secrets and names are strings: quote them in YAML if they consist of digits.
- An unknown key is an error, and the message suggests the closest known key. A key without a value counts as absent,
  except that the limits of an access key and the filters of a lifecycle rule must not be empty.
- Anchors, aliases and merge keys (`<<: *defaults`) work. A merge is shallow, and the mapping's own keys take precedence.
  To define an anchor outside the settings, use a top-level key that starts with `x-`, or any top-level mapping that is
  merged elsewhere in the file, such as `defaults: &defaults`.
- The file is one YAML document in UTF-8, or in UTF-16 with a byte order mark. Curly quotes and non-breaking spaces are
  text in YAML, not syntax, and cause a warning.
- Limits: 4 MiB per file, 32 levels of nesting, and 16 MiB after aliases are expanded, counting each key and value as its
  text, its path and 32 bytes. Aliases can be expanded at most 100 times per YAML element in the file.

A file from s3-orchestrator or s3-iam-proxy can have keys that this page does not list. They are
[keys without effect](predecessors.md#keys-without-effect).

*Scope*: **node** keys apply to the node that reads the file; **cluster** keys are the same on every node.
**Connection** keys are cluster keys with `cluster.settings_file`, and node keys without it. Keys
marked ↻ take effect on reload (SIGHUP), all others at the next start. The files in `server.tls` and `cluster.tls` are
re-read on every reload.
";

/// The text of `docs/reference/configuration.md`.
#[must_use]
pub fn reference_page() -> String {
    let mut page = INTRODUCTION.to_owned();
    let is_section = |key: &&Key| !key.children().is_empty();
    table(
        "Top level",
        "",
        effective(ROOT).filter(|key| !is_section(key)),
        &mut page,
    );
    for key in effective(ROOT).filter(is_section) {
        section(key, key.name, &mut page);
    }
    page
}

/// The keys that the page lists. The others are in `docs/reference/predecessors.md`.
fn effective(keys: &'static [Key]) -> impl Iterator<Item = &'static Key> {
    keys.iter().filter(|key| has_effect(key))
}

/// Whether the key, or any key in its section, configures something.
fn has_effect(key: &Key) -> bool {
    let children = key.children();
    !is_unsupported(key) && (children.is_empty() || children.iter().any(has_effect))
}

fn is_unsupported(key: &Key) -> bool {
    matches!(
        key.standing,
        KeySupport::NoEffect(_) | KeySupport::NotBuilt { .. }
    )
}

/// The path of a section as it precedes its keys: `server`, or `buckets[]` for a list.
fn section_prefix(key: &Key, path: &str) -> String {
    match key.form {
        Form::Sections(_) => format!("{path}[]"),
        _ => path.to_owned(),
    }
}

fn section(key: &'static Key, path: &str, page: &mut String) {
    let prefix = section_prefix(key, path);
    let inline = |child: &&Key| matches!(child.form, Form::Section(_) | Form::Sections(_));
    table(
        &format!("`{prefix}`"),
        key.doc,
        effective(key.children()).filter(|child| !inline(child)),
        page,
    );
    for child in effective(key.children()).filter(inline) {
        section(child, &format!("{prefix}.{}", child.name), page);
    }
}

fn table(title: &str, doc: &str, keys: impl Iterator<Item = &'static Key>, page: &mut String) {
    let _ = write!(page, "\n## {title}\n\n");
    if !doc.is_empty() {
        let _ = write!(page, "{doc}\n\n");
    }
    page.push_str("| key | type | default | scope | description |\n|---|---|---|---|---|\n");
    for key in keys {
        let _ = writeln!(
            page,
            "| {} | {} | {} | {} | {}{} |",
            names(key),
            form(key.form),
            default(key),
            place(key),
            key.doc,
            standing(key.standing)
        );
    }
}

fn names(key: &Key) -> String {
    let aliases: String = key
        .aliases
        .iter()
        .map(|alias| format!(" (or `{alias}`)"))
        .collect();
    format!("`{}`{aliases}", key.name)
}

fn form(form: Form) -> String {
    match form {
        Form::Text => "text".to_owned(),
        Form::Json => "JSON text".to_owned(),
        Form::Url => "URL".to_owned(),
        Form::Secret => "secret text".to_owned(),
        Form::Secrets => "list of secrets".to_owned(),
        Form::Flag => "true, false".to_owned(),
        Form::Count(low, u64::MAX) => format!("number from {low}"),
        Form::Count(low, high) => format!("number, {low} to {high}"),
        Form::Ratio => "number, 0 to 1".to_owned(),
        Form::Decimal => "decimal number".to_owned(),
        Form::Size(low, u64::MAX) => format!("size from {}", format_size(low)),
        Form::Size(low, high) => format!("size, {} to {}", format_size(low), format_size(high)),
        Form::SizeOrAuto(low, high) => format!(
            "size, {} to {}, or `auto` or `off`",
            format_size(low),
            format_size(high)
        ),
        Form::Time(low, high) => format!("duration, {} to {}", format_duration(low), format_duration(high)),
        Form::TimeOrOff(high) => format!("duration up to {}, or `off`", format_duration(high)),
        Form::Address => "address".to_owned(),
        Form::Endpoint => "host and port".to_owned(),
        Form::Path => "absolute path".to_owned(),
        Form::Choice(choices) => choices
            .iter()
            .map(|choice| format!("`{choice}`"))
            .collect::<Vec<_>>()
            .join(", "),
        Form::Texts => "list of strings".to_owned(),
        Form::Section(_) => "section".to_owned(),
        Form::Sections(_) => "list of sections".to_owned(),
        Form::Any => "any".to_owned(),
    }
}

fn default(key: &Key) -> String {
    match (key.default, key.presence) {
        (Some(text), _) => format!("`{text}`"),
        (None, Presence::Required) => "required".to_owned(),
        (None, Presence::Optional | Presence::Switch) => String::new(),
    }
}

fn place(key: &Key) -> String {
    let scope = match key.scope {
        Scope::Node => "node",
        Scope::Cluster => "cluster",
        Scope::Connection => "connection",
    };
    match key.change {
        Change::Reload => format!("{scope} ↻"),
        Change::Restart => scope.to_owned(),
    }
}

fn standing(standing: KeySupport) -> String {
    match standing {
        KeySupport::Works => String::new(),
        KeySupport::NoEffect(why) => format!(" **No effect**: {why}."),
        KeySupport::GoesWith(what) => format!(" It {what}."),
        KeySupport::NotBuilt { harmless: [], why } => format!(" **Not built**: {why}."),
        KeySupport::NotBuilt { harmless, why } => {
            let values: Vec<_> = harmless.iter().map(|value| format!("`{value}`")).collect();
            format!(
                " **Not built**, so only {} is accepted: {why}.",
                values.join(", ")
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;

    use super::*;

    #[test]
    fn reference_page_is_the_one_in_the_repository() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/configuration.md");
        if std::env::var_os("UPDATE_REFERENCE").is_some() {
            std::fs::write(&path, reference_page()).unwrap();
        }
        let stored = std::fs::read_to_string(&path).unwrap_or_default();
        assert!(
            stored == reference_page(),
            "docs/reference/configuration.md differs from the schema; regenerate it with UPDATE_REFERENCE=1"
        );
    }

    /// Collects by path the unsupported keys, and all keys in unsupported sections.
    fn collect_unsupported(
        keys: &'static [Key],
        prefix: &str,
        in_unsupported: bool,
        found: &mut BTreeMap<String, &'static Key>,
    ) {
        for key in keys {
            let path = format!("{prefix}{}", key.name);
            let unsupported = in_unsupported || is_unsupported(key);
            let inner_prefix = format!("{}.", section_prefix(key, &path));
            collect_unsupported(key.children(), &inner_prefix, unsupported, found);
            if unsupported {
                found.insert(path, key);
            }
        }
    }

    #[test]
    fn reference_page_of_predecessors_lists_keys_without_effect() {
        // The generated table ends the page.
        const HEADER: &str = "| key | type | description |\n|---|---|---|\n";
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/predecessors.md");
        let stored = std::fs::read_to_string(&path).unwrap();
        let (handwritten, _) = stored.split_once(HEADER).unwrap();

        let mut keys = BTreeMap::new();
        collect_unsupported(ROOT, "", false, &mut keys);
        let mut expected = format!("{handwritten}{HEADER}");
        for (name, key) in keys {
            let description = format!("{}{}", key.doc, standing(key.standing));
            let _ = writeln!(expected, "| `{name}` | {} | {description} |", form(key.form));
        }

        if std::env::var_os("UPDATE_REFERENCE").is_some() {
            std::fs::write(&path, expected).unwrap();
            return;
        }
        assert!(
            stored == expected,
            "docs/reference/predecessors.md differs from the schema; regenerate it with UPDATE_REFERENCE=1"
        );
    }
}
