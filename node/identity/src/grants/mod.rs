//! Maps access keys to their users and permissions, for configured users, managed users and sessions.

#[cfg(test)]
mod bucket_tests;
mod federated;
mod managed;
pub mod names;
pub mod people;
mod sessions;
mod simulated;
pub mod teams;
mod token;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use api_s3::port::{Credential, Error, SecretKey};
pub use federated::{namespace, oidc_settings, simulated_session};
use managed::KeyLimits;
pub use managed::{end_disabled_sessions, key_expiry, key_status};
use node_config::{AllowedBuckets, BucketCreation, ClusterSettings, CredentialSettings, OidcSettings};
use node_crypto::ClusterSecret;
use node_storage::objects::{AccessPolicy, AttachedPolicy, CreateBuckets, SessionIssuer};
use raft_types::records::{Action, AdminRole};
use sessions::SessionCache;
use teams::{Policies, Teams};

/// Stands for the console's admin login, which may use every bucket. No access key contains a slash, and it has no
/// credential, so no S3 request can name it.
pub const CONSOLE_ADMIN: &str = "/console";

/// The permissions of each access key. Immutable; a change of the settings or the users makes another.
#[derive(Debug)]
pub struct Grants {
    by_key: HashMap<String, Grant>,
    /// The buckets of every user, also of one without an active key.
    by_user: HashMap<String, AllowedBuckets>,
    /// The names of the buckets that the configuration has.
    configured: HashSet<String>,
    /// Byte quotas by user name.
    quotas: HashMap<String, u64>,
    blocks_public_access: bool,
    oidc: OidcSettings,
    /// By grant id. Also has the simulated users.
    enabled_roles: HashMap<String, Grant>,
    /// The buckets of every role, also of a disabled one, by grant id.
    by_role: HashMap<String, AllowedBuckets>,
    /// Seals session tokens. Without it, there are no sessions.
    secret: Option<Arc<ClusterSecret>>,
    opened: SessionCache,
    teams: Teams,
    /// The policies of every managed user by name, and of every role by grant id.
    by_holder: HashMap<String, Policies>,
}

#[derive(Debug)]
struct Grant {
    credential: Arc<Credential>,
    buckets: AllowedBuckets,
    creation: BucketCreation,
    /// `None` for an unlimited key of the configuration.
    limits: Option<KeyLimits>,
    attached: Policies,
}

impl Grants {
    /// The grants of these settings.
    #[must_use]
    pub fn of(settings: &ClusterSettings) -> Self {
        let mut by_key = HashMap::new();
        for user in &settings.users {
            let grant = Grant {
                credential: credential(&user.credential, user.name.as_str()),
                buckets: user.allowed.clone(),
                creation: user.creation,
                limits: None,
                attached: Policies::default(),
            };
            by_key.insert(user.credential.access_key_id.clone(), grant);
        }
        for bucket in &settings.buckets {
            for key in &bucket.credentials {
                let grant = Grant {
                    credential: credential(key, &key.access_key_id),
                    buckets: AllowedBuckets::Named(vec![bucket.name.clone()]),
                    creation: BucketCreation::Denied,
                    limits: None,
                    attached: Policies::default(),
                };
                by_key.insert(key.access_key_id.clone(), grant);
            }
        }
        for (key, scope) in &settings.key_scopes {
            if let Some(grant) = by_key.get_mut(key) {
                grant.confine(scope);
            }
        }
        let configured = settings
            .buckets
            .iter()
            .map(|bucket| bucket.name.as_str().to_owned());
        Self {
            by_user: by_key
                .values()
                .map(|grant| (grant.credential.user.to_string(), grant.buckets.clone()))
                .collect(),
            by_key,
            configured: configured.collect(),
            quotas: HashMap::new(),
            blocks_public_access: settings.blocks_public_access,
            oidc: OidcSettings::default(),
            enabled_roles: HashMap::new(),
            by_role: HashMap::new(),
            secret: None,
            opened: SessionCache::default(),
            teams: Teams::default(),
            by_holder: HashMap::new(),
        }
    }

    /// The grant of an access key or a role.
    fn grant(&self, id: &str) -> Option<&Grant> {
        self.by_key.get(id).or_else(|| self.enabled_roles.get(id))
    }

    fn limits(&self, access_key: &str) -> Option<&KeyLimits> {
        self.grant(access_key)?.limits.as_ref()
    }
}

fn includes(allowed: &AllowedBuckets, bucket: &str) -> bool {
    match allowed {
        AllowedBuckets::All => true,
        AllowedBuckets::Named(names) => names
            .iter()
            .any(|name| name.as_str().eq_ignore_ascii_case(bucket)),
    }
}

fn credential(settings: &CredentialSettings, user: &str) -> Arc<Credential> {
    Arc::new(Credential {
        access_key: settings.access_key_id.as_str().into(),
        user: user.into(),
        secret: SecretKey::new(settings.secret_access_key.expose().to_owned()),
    })
}

impl AccessPolicy for Grants {
    fn credential(&self, access_key: &str) -> Option<Arc<Credential>> {
        self.by_key
            .get(access_key)
            .filter(|grant| !grant.limits.as_ref().is_some_and(KeyLimits::has_expired))
            .map(|grant| Arc::clone(&grant.credential))
    }

    fn grants(&self, access_key: &str, bucket: &str) -> bool {
        access_key == CONSOLE_ADMIN
            || self
                .grant(access_key)
                .is_some_and(|grant| includes(&grant.buckets, bucket))
    }

    fn attached(&self, access_key: &str) -> &[Arc<AttachedPolicy>] {
        self.grant(access_key).map_or(&[], |grant| &grant.attached[..])
    }

    fn tests_object_tags(&self) -> bool {
        self.teams.tests_object_tags()
    }

    fn create_buckets(&self, access_key: &str) -> CreateBuckets {
        match self.grant(access_key).map(|grant| grant.creation) {
            Some(BucketCreation::Allowed) => CreateBuckets::Allowed,
            None if access_key == CONSOLE_ADMIN => CreateBuckets::Allowed,
            Some(BucketCreation::Denied) | None => CreateBuckets::Denied,
        }
    }

    fn is_configured(&self, bucket: &str) -> bool {
        self.configured.contains(bucket)
    }

    fn is_in_scope(&self, access_key: &str, bucket: &str, access: Option<(Action, &str)>) -> bool {
        match self.grant(access_key) {
            Some(grant) => grant
                .limits
                .as_ref()
                .is_none_or(|limits| limits.allow(bucket, access)),
            // The key may have been revoked since the request was authenticated.
            None => access_key == CONSOLE_ADMIN,
        }
    }

    fn prefixes(&self, access_key: &str, bucket: &str) -> Vec<String> {
        let prefixes = self
            .limits(access_key)
            .into_iter()
            .flat_map(|limits| limits.prefixes(bucket));
        let prefixes: Vec<_> = prefixes.map(str::to_owned).collect();
        if prefixes.iter().any(String::is_empty) {
            Vec::new()
        } else {
            prefixes
        }
    }

    fn is_managed(&self, access_key: &str) -> bool {
        access_key == CONSOLE_ADMIN || self.limits(access_key).is_some()
    }

    fn is_operator(&self, access_key: &str) -> bool {
        access_key == CONSOLE_ADMIN
    }

    fn key_ids(&self, user: &str) -> Vec<String> {
        let keys = self.by_key.iter();
        let own = keys.filter(|(_, grant)| &*grant.credential.user == user);
        own.map(|(id, _)| id.clone()).collect()
    }

    fn has_user(&self, name: &str) -> bool {
        self.by_user.contains_key(name) || self.is_federated(name)
    }

    fn grantees(&self, bucket: &str) -> Vec<String> {
        let granted =
            self.by_user.iter().chain(&self.by_role).filter(|(_, allowed)| {
                matches!(allowed, AllowedBuckets::Named(_)) && includes(allowed, bucket)
            });
        let names = |all: &[Arc<AttachedPolicy>]| all.iter().any(|one| one.policy.names_literally(bucket));
        let holders = self.by_holder.iter().filter(|(_, all)| names(all));
        let shared = self.teams.shared().filter(|(_, all)| names(all));
        granted
            .map(|(user, _)| user.clone())
            .chain(holders.map(|(holder, _)| holder.clone()))
            .chain(shared.map(|(key, _)| teams::label(key)))
            .collect()
    }

    fn blocks_public_access(&self) -> bool {
        self.blocks_public_access
    }

    fn role(&self, access_key: &str) -> Option<AdminRole> {
        self.limits(access_key)?.role
    }

    fn quota(&self, user: &str) -> Option<u64> {
        self.quotas
            .get(user)
            .copied()
            .or_else(|| self.subject_quota(user))
    }

    fn role_quota(&self, role: &str) -> Option<u64> {
        self.oidc.role(role)?.quota_bytes
    }

    fn admit(&self, access_key: &str) -> Result<(), Error> {
        self.limits(access_key).map_or(Ok(()), KeyLimits::admit)
    }

    fn sessions(&self) -> Option<&dyn SessionIssuer> {
        Some(self)
    }
}

#[cfg(test)]
mod tests {
    use node_config::Loader;

    use super::*;

    const CONFIGURATION: &str = "
backends: [{name: disk, path: /srv/holdfast}]
buckets:
  - name: photos
    credentials:
      - {access_key_id: photos-one, secret_access_key: secret-of-one}
      - {access_key_id: photos-two, secret_access_key: secret-of-two}
  - name: music
    credentials: [{access_key_id: music-key, secret_access_key: secret-of-music}]
users:
  - {access_key: everything, secret_key: secret-of-all, allowed_buckets: ['*', nonsense]}
  - {access_key: reader, secret_key: secret-of-reader, allowed_buckets: ['*'], create_buckets: false}
  - {name: pair, access_key: pair-key, secret_key: secret-of-pair, allowed_buckets: [Photos, films]}
  - {name: maker, access_key: maker-key, secret_key: secret-of-maker, create_buckets: true}
  - {access_key: scoped, secret_key: secret-of-scoped, allowed_buckets: ['*'], actions: [read]}
";

    fn grants() -> Grants {
        Grants::of(
            &Loader::new()
                .text("test", CONFIGURATION)
                .load()
                .unwrap()
                .config
                .cluster,
        )
    }

    #[test]
    fn every_key_stands_for_its_user_and_an_unknown_one_for_nobody() {
        let grants = grants();
        for (key, user, secret) in [
            ("photos-one", "photos-one", "secret-of-one"),
            ("photos-two", "photos-two", "secret-of-two"),
            ("everything", "everything", "secret-of-all"),
            ("pair-key", "pair", "secret-of-pair"),
            ("maker-key", "maker", "secret-of-maker"),
        ] {
            let credential = grants.credential(key).unwrap();
            assert_eq!((&*credential.access_key, &*credential.user), (key, user));
            assert_eq!(credential.secret.expose(), secret);
        }
        for unknown in ["", "pair", "EVERYTHING", "photos", "nobody"] {
            assert!(grants.credential(unknown).is_none(), "{unknown}");
            assert!(!grants.grants(unknown, "photos"), "{unknown}");
            assert_eq!(grants.create_buckets(unknown), CreateBuckets::Denied, "{unknown}");
        }
    }

    #[test]
    fn keys_are_granted_the_buckets_that_name_them_and_no_other() {
        let grants = grants();
        for (key, granted, denied) in [
            (
                "photos-one",
                &["photos"][..],
                &["music", "photo", "photoss", "films"][..],
            ),
            ("photos-two", &["photos"], &["music"]),
            ("music-key", &["music"], &["photos"]),
            ("everything", &["photos", "music", "whatever"], &[]),
            ("reader", &["photos", "music", "whatever"], &[]),
            (
                "pair-key",
                &["photos", "PHOTOS", "films", "Films"],
                &["music", "film", "*"],
            ),
            ("maker-key", &[], &["photos", "music", "*", ""]),
        ] {
            assert!(granted.iter().all(|bucket| grants.grants(key, bucket)), "{key}");
            assert!(!denied.iter().any(|bucket| grants.grants(key, bucket)), "{key}");
        }
    }

    #[test]
    fn only_users_who_may_create_buckets_create_them() {
        let grants = grants();
        for (key, expected) in [
            ("everything", CreateBuckets::Allowed),
            ("maker-key", CreateBuckets::Allowed),
            ("reader", CreateBuckets::Denied),
            ("pair-key", CreateBuckets::Denied),
            ("photos-one", CreateBuckets::Denied),
        ] {
            assert_eq!(grants.create_buckets(key), expected, "{key}");
        }
    }

    #[test]
    fn buckets_of_the_configuration_are_known_by_name() {
        let grants = grants();
        assert!(
            ["photos", "music"]
                .iter()
                .all(|bucket| grants.is_configured(bucket))
        );
        assert!(
            !["films", "photo", "*", ""]
                .iter()
                .any(|bucket| grants.is_configured(bucket))
        );
    }

    #[test]
    fn scoped_key_is_kept_from_pass_through() {
        let grants = grants();
        assert!(grants.is_managed("scoped"));
        assert!(!grants.is_managed("everything"));
    }

    #[test]
    fn nothing_of_a_secret_shows() {
        assert!(!format!("{:?}", grants()).contains("secret-of"));
    }
}
