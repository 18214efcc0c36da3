//! Validates the issuers and roles of the `oidc` section.

use std::collections::BTreeSet;
use std::net::IpAddr;

use http::Uri;
use raft_types::limits;

use super::{Diagnostics, access};
use crate::schema::RootKeys;
use crate::schema::field::Entry;
use crate::schema::oidc::{ConditionKeys, IssuerKeys, RoleKeys};
use crate::{BucketCreation, ClaimCondition, IssuerSettings, KeyScope, OidcSettings, RoleSettings};

const MAX_ISSUERS: usize = 16;
const MAX_CONDITIONS: usize = 16;
const MAX_GROUPS: usize = 20;
const MAX_NAME_BYTES: usize = 64;
/// Items in a list of audiences, scopes or claim values.
const MAX_TEXTS: usize = 64;
const MAX_TEXT_BYTES: usize = 512;
const OPENID_SCOPE: &str = "openid";

/// The first key that needs `Feature::SingleSignOn`. Earlier releases refuse even an empty list.
pub(super) fn feature_key(root: &RootKeys) -> Option<&str> {
    root.oidc.issuers.given_at().or(root.oidc.roles.given_at())
}

pub(super) fn build(root: &RootKeys, findings: &mut Diagnostics) -> OidcSettings {
    let keys = &root.oidc;
    if root.passes_everything_through() && feature_key(root).is_some() {
        findings.problem(
            keys.path(),
            "is not available when all buckets are passed through; add a backend, or remove this section",
        );
    }
    check_count(keys.issuers.path(), keys.issuers.len(), MAX_ISSUERS, findings);
    check_count(keys.roles.path(), keys.roles.len(), limits::ROLES, findings);
    check_unique(keys.issuers.iter().map(|item| &item.name), findings);
    check_unique(keys.issuers.iter().map(|item| &item.url), findings);
    check_unique(keys.roles.iter().map(|item| &item.name), findings);
    let issuers: Vec<_> = keys.issuers.iter().map(|item| issuer(item, findings)).collect();
    let roles = keys
        .roles
        .iter()
        .map(|item| role(item, &issuers, findings))
        .collect();
    OidcSettings { issuers, roles }
}

fn issuer(keys: &IssuerKeys, findings: &mut Diagnostics) -> IssuerSettings {
    check_name(&keys.name, findings);
    check_urls(keys, findings);
    for entry in [&keys.display_name, &keys.client_id] {
        check_texts(entry.path(), entry.as_slice(), findings);
    }
    for entry in [&keys.audiences, &keys.scopes] {
        check_texts(entry.path(), entry.as_deref().unwrap_or_default(), findings);
    }
    let console_keys = [
        keys.client_secret.given_at(),
        keys.redirect_url.given_at(),
        keys.scopes.given_at(),
    ];
    if !keys.client_id.is_given() {
        for path in console_keys.into_iter().flatten() {
            findings.problem(
                path,
                "applies only to the console's login; set client_id, or remove it",
            );
        }
    }
    let audiences = keys
        .audiences
        .value()
        .unwrap_or_else(|| Vec::from_iter(keys.client_id.value()));
    if audiences.is_empty() && !keys.audiences.is_wrong() && !keys.client_id.is_wrong() {
        findings.problem(
            keys.audiences.path(),
            "must list the `aud` claim of the tokens, unless it is omitted and client_id is set",
        );
    }
    let mut scopes = keys.scopes.value().unwrap_or_default();
    scopes.retain(|scope| scope != OPENID_SCOPE);
    scopes.insert(0, OPENID_SCOPE.to_owned());
    IssuerSettings {
        name: keys.name.value(),
        display_name: keys.display_name.value().unwrap_or_else(|| keys.name.value()),
        url: keys.url.value(),
        audiences,
        client_id: keys.client_id.value(),
        client_secret: keys.client_secret.value(),
        redirect_url: keys.redirect_url.value(),
        scopes,
        jwks_url: keys.jwks_url.value(),
        internal_url: keys.internal_url.value(),
        ca_file: keys.ca_file.value(),
        disabled: *keys.disabled,
    }
}

fn check_urls(keys: &IssuerKeys, findings: &mut Diagnostics) {
    let urls = [
        (keys.url.path(), keys.url.checked().map(String::as_str)),
        (keys.jwks_url.path(), keys.jwks_url.as_deref()),
        (keys.internal_url.path(), keys.internal_url.as_deref()),
        (keys.redirect_url.path(), keys.redirect_url.as_deref()),
    ];
    for (path, url) in urls {
        if let Some(Err(rule)) = url.map(check_url) {
            findings.problem(path, rule);
        }
    }
    if keys.url.contains('?') || keys.url.ends_with("/.well-known/openid-configuration") {
        findings.problem(
            keys.url.path(),
            "must equal the `iss` claim, without a query or /.well-known/openid-configuration",
        );
    }
    if keys
        .redirect_url
        .as_deref()
        .is_some_and(|url| !url.ends_with("/callback"))
    {
        findings.problem(
            keys.redirect_url.path(),
            "must be the console's URL followed by /callback",
        );
    }
}

/// Over plain HTTP, anyone on the network path could replace the signing keys or read a login code.
fn check_url(text: &str) -> Result<(), &'static str> {
    const MALFORMED: &str =
        "must be a URL such as https://id.example.com, of at most 512 bytes and without a user or fragment";
    let url: Uri = text.parse().map_err(|_| MALFORMED)?;
    let authority = url.authority().ok_or(MALFORMED)?;
    let host = authority.host().trim_matches(['[', ']']);
    if text.len() > MAX_TEXT_BYTES
        || text.contains('#')
        || host.is_empty()
        || authority.as_str().contains('@')
    {
        return Err(MALFORMED);
    }
    let is_loopback =
        host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    match url.scheme_str() {
        Some("https") => Ok(()),
        Some("http") if is_loopback => Ok(()),
        _ => Err("must start with https://; plain HTTP is allowed only on a loopback address"),
    }
}

fn role(keys: &Entry<RoleKeys>, issuers: &[IssuerSettings], findings: &mut Diagnostics) -> RoleSettings {
    check_name(&keys.name, findings);
    if let Some(name) = keys.issuer.checked()
        && issuers.iter().all(|issuer| issuer.name != *name)
    {
        findings.problem(
            keys.issuer.path(),
            "is not the name of an issuer; add it to oidc.issuers",
        );
    }
    if keys.conditions.checked().is_some_and(Vec::is_empty) {
        findings.problem(
            keys.conditions.path(),
            "must not be empty; name a claim such as `sub` or `groups`",
        );
    }
    check_count(
        keys.conditions.path(),
        keys.conditions.len(),
        MAX_CONDITIONS,
        findings,
    );
    let groups = keys.groups.value().unwrap_or_default();
    check_count(keys.groups.path(), groups.len(), MAX_GROUPS, findings);
    RoleSettings {
        name: keys.name.value(),
        issuer: keys.issuer.value(),
        conditions: keys
            .conditions
            .iter()
            .map(|item| condition(item, findings))
            .collect(),
        allowed: access::allowed(&keys.allowed_buckets, findings),
        groups,
        creation: if *keys.create_buckets {
            BucketCreation::Allowed
        } else {
            BucketCreation::Denied
        },
        scope: scope(keys, findings),
        admin_role: *keys.admin_role,
        request_rate: keys.request_rate.filter(|rate| *rate > 0),
        quota_bytes: keys.quota_bytes.filter(|quota| *quota > 0),
        max_session: *keys.max_session,
        disabled: *keys.disabled,
        stamp: None,
    }
}

fn scope(keys: &Entry<RoleKeys>, findings: &mut Diagnostics) -> KeyScope {
    if keys.admin_role.is_given() && (keys.actions.is_given() || keys.scopes.is_given()) {
        findings.problem(
            keys.admin_role.path(),
            "cannot be combined with actions or scopes, which do not limit admin calls; use a separate role",
        );
    }
    let actions = keys.actions.value().unwrap_or_default();
    let scopes = keys.scopes.value().unwrap_or_default();
    KeyScope::parse(&actions, scopes).unwrap_or_else(|rule| {
        findings.problem(keys.path(), rule);
        KeyScope::default()
    })
}

fn condition(keys: &ConditionKeys, findings: &mut Diagnostics) -> ClaimCondition {
    let path = keys.values.path();
    check_texts(keys.claim.path(), &[keys.claim.value()], findings);
    check_texts(path, &keys.values, findings);
    if keys.values.checked().is_some_and(Vec::is_empty) {
        findings.problem(path, "must not be empty; list the accepted values");
    }
    for value in keys.values.iter() {
        if value.strip_suffix('*').unwrap_or(value).contains('*') {
            findings.problem(path, "can have `*` only at the end of a value");
        } else if value.contains(',') && !value.contains('=') {
            findings.warning(
                path,
                format!("{value:?} is one value with a comma; to accept several values, list each"),
            );
        } else if value == "*" {
            findings.warning(path, "`*` accepts every token of the issuer that has this claim");
        }
    }
    ClaimCondition {
        claim: keys.claim.value(),
        values: keys.values.value(),
    }
}

fn check_name(name: &Entry<String>, findings: &mut Diagnostics) {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    if name.len() > MAX_NAME_BYTES || !name.bytes().all(is_allowed) {
        findings.problem(
            name.path(),
            "must be 1 to 64 letters, digits, dots, hyphens and underscores",
        );
    }
}

fn check_unique<'a>(entries: impl Iterator<Item = &'a Entry<String>>, findings: &mut Diagnostics) {
    let mut seen = BTreeSet::new();
    for entry in entries {
        if entry.checked().is_some_and(|text| !seen.insert(text)) {
            findings.problem(
                entry.path(),
                "duplicates that of an earlier item; it must be unique",
            );
        }
    }
}

fn check_texts(path: &str, texts: &[String], findings: &mut Diagnostics) {
    check_count(path, texts.len(), MAX_TEXTS, findings);
    if texts.iter().any(|text| text.len() > MAX_TEXT_BYTES) {
        findings.problem(path, format!("a value must have at most {MAX_TEXT_BYTES} bytes"));
    }
}

fn check_count(path: &str, count: usize, limit: usize, findings: &mut Diagnostics) {
    if count > limit {
        findings.problem(path, format!("has {count} items, but can have at most {limit}"));
    }
}
