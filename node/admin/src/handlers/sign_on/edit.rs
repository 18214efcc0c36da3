//! Edits one issuer or role in the settings document. The configuration schema validates the result.

use node_common::url_origin;
use node_config::{ClusterSettings, OidcSettings, REDACTED};
use serde_json::{Map, Value as Json, json};

use crate::base::error::Error;

const MAX_KEYS_BYTES: usize = 64 * 1024;

type Keys = Map<String, Json>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Issuer,
    Role,
}

/// Not `Debug`, because the keys can hold a client secret.
pub(super) enum Edit {
    Add(Keys),
    Update(Keys),
    Remove,
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Issuer => "issuer",
            Self::Role => "role",
        }
    }

    /// Its key in the `oidc` section, and its admin command.
    fn plural(self) -> &'static str {
        match self {
            Self::Issuer => "issuers",
            Self::Role => "roles",
        }
    }

    pub(super) fn not_found(self, name: &str) -> Error {
        let kind = self.name();
        let command = self.plural();
        Error::NotFound(format!(
            "there is no {kind} {name:?}; see `holdfast admin {command} list`"
        ))
    }
}

pub(super) fn parse_keys(text: &str) -> Result<Keys, Error> {
    let invalid = |message: &str| Error::Invalid(message.to_owned());
    if text.len() > MAX_KEYS_BYTES {
        return Err(invalid("the keys of an issuer or role must have at most 64 KiB"));
    }
    let keys: Keys = serde_json::from_str(text).map_err(|_| invalid("the keys must be a JSON object"))?;
    if keys.is_empty() {
        return Err(invalid("there is nothing to change; set at least one key"));
    }
    if keys.contains_key("name") {
        return Err(invalid("an issuer or role cannot be renamed; add a new one"));
    }
    if keys.get("client_secret").and_then(Json::as_str) == Some(REDACTED) {
        return Err(invalid(
            "client_secret is redacted; omit it to keep the current one",
        ));
    }
    Ok(keys)
}

impl Edit {
    pub(super) fn apply(
        &self,
        old: &ClusterSettings,
        kind: Kind,
        name: &str,
    ) -> Result<ClusterSettings, Error> {
        self.check(&old.oidc, kind, name)?;
        let new = old.edited(|document| {
            let list = &mut document["oidc"][kind.plural()];
            let mut items = list.as_array().cloned().unwrap_or_default();
            self.apply_to_list(&mut items, &escaped(&name.into()));
            // An empty list would differ from a file that omits the key.
            *list = if items.is_empty() {
                Json::Null
            } else {
                items.into()
            };
        });
        new.map_err(|problems| Error::Invalid(problems.to_string()))
    }

    fn check(&self, oidc: &OidcSettings, kind: Kind, name: &str) -> Result<(), Error> {
        let exists = match kind {
            Kind::Issuer => oidc.issuers.iter().any(|issuer| issuer.name == name),
            Kind::Role => oidc.roles.iter().any(|role| role.name == name),
        };
        let dependent = oidc
            .roles
            .iter()
            .find(|role| kind == Kind::Issuer && role.issuer == name);
        match (self, dependent) {
            (Self::Add(_), _) if exists => Err(Error::Refused(format!(
                "{} {name} exists; change it with `holdfast admin {} set`",
                kind.name(),
                kind.plural()
            ))),
            (Self::Update(_) | Self::Remove, _) if !exists => Err(kind.not_found(name)),
            (Self::Remove, Some(role)) => Err(Error::Refused(format!(
                "role {} uses issuer {name}; remove the role first, or disable the issuer",
                role.name
            ))),
            (Self::Update(keys), _) if kind == Kind::Issuer => check_new_url(oidc, name, keys),
            _ => Ok(()),
        }
    }

    fn apply_to_list(&self, items: &mut Vec<Json>, name: &Json) {
        let (Self::Add(keys) | Self::Update(keys)) = self else {
            items.retain(|item| item["name"] != *name);
            return;
        };
        if matches!(self, Self::Add(_)) {
            items.push(json!({"name": name}));
        }
        let named = items.iter_mut().find(|item| item["name"] == *name);
        if let Some(Json::Object(item)) = named {
            for (key, value) in keys {
                // The schema refuses null for a filter. Any other null stays, so that a misspelled key is reported.
                if value.is_null() && matches!(key.as_str(), "actions" | "scopes" | "groups") {
                    item.remove(key);
                } else {
                    item.insert(key.clone(), escaped(value));
                }
            }
        }
    }

    /// The change for the audit log, without the client secret and the parts of a URL that can hold a token.
    pub(super) fn summary(&self) -> String {
        let (verb, mut keys) = match self {
            Self::Add(keys) => ("add", keys.clone()),
            Self::Update(keys) => ("set", keys.clone()),
            Self::Remove => return "remove".to_owned(),
        };
        if let Some(secret) = keys.get_mut("client_secret") {
            *secret = REDACTED.into();
        }
        for name in ["jwks_url", "internal_url"] {
            if let Some(Json::String(url)) = keys.get_mut(name) {
                *url = format!("{}/{REDACTED}", url_origin(url));
            }
        }
        format!("{verb} {}", Json::Object(keys))
    }
}

/// Keeps one provider's client secret from being sent to another.
fn check_new_url(oidc: &OidcSettings, name: &str, keys: &Keys) -> Result<(), Error> {
    let Some(url) = keys.get("url").and_then(Json::as_str) else {
        return Ok(());
    };
    let moves_secret = oidc
        .issuers
        .iter()
        .any(|issuer| issuer.name == name && issuer.url != url && issuer.client_secret.is_some());
    if moves_secret && !keys.contains_key("client_secret") {
        return Err(Error::Invalid(format!(
            "the client secret of issuer {name} would be sent to the new URL; give the secret again with \
             --client-secret-file, or remove it with --unset client_secret"
        )));
    }
    Ok(())
}

/// The settings document writes `$` as `$$`.
fn escaped(value: &Json) -> Json {
    match value {
        Json::String(text) => text.replace('$', "$$").into(),
        Json::Array(items) => items.iter().map(escaped).collect(),
        Json::Object(keys) => keys
            .iter()
            .map(|(key, value)| (key.clone(), escaped(value)))
            .collect(),
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_shows_only_the_origin_of_a_url() {
        for name in ["jwks_url", "internal_url"] {
            let keys = Keys::from_iter([(name.to_owned(), json!("https://id.test/canary?canary"))]);
            let summary = Edit::Add(keys).summary();
            assert!(
                summary.contains("https://id.test") && !summary.contains("canary"),
                "{summary}"
            );
        }
    }

    #[test]
    fn summary_hides_the_secret() {
        let keys = parse_keys(r#"{"client_id": "console", "client_secret": "canary"}"#).unwrap();
        let summary = Edit::Update(keys).summary();
        assert!(
            summary.contains("console") && !summary.contains("canary"),
            "{summary}"
        );
    }
}
