//! Marks the secrets that a lost machine knows, and lists those still in use.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use api_admin::proto::SecretEntry;
use api_s3::port::Caller;
use node_config::tls::shut_out::{issuer_name, served_certificate};
use node_config::{MAX_TOKEN_FILE_BYTES, TokenSource, read_text};
use node_crypto::Purpose;
use raft_machine::{queries, secrets};
use raft_time::WallTime;
use raft_types::Digest;
use raft_types::records::AccessKeyRecord;
use raft_types::secrets::{Credential, Phase, ReplacementKind};

use crate::base::error::Error;
use crate::base::service::AdminService;
use crate::handlers::cluster::failed;

/// Names and keyed fingerprints.
type Credentials = Vec<(String, Digest)>;

const REPLACE: &str = "replace it";

impl AdminService {
    /// Whether a machine that was shut out knows this secret.
    pub fn is_exposed(&self, secret: &str) -> bool {
        self.is_marked(self.mark_of(secret.as_bytes()))
    }

    /// A key that a lost machine knows must not create others, which `status` would not list.
    pub(crate) fn check_unexposed(&self, caller: &Caller) -> Result<(), Error> {
        self.check_unfenced()?;
        if self.is_exposed(caller.credential().secret.expose()) {
            let why = "a lost machine or kit has this access key; ask an administrator for a new one";
            return Err(Error::Refused(why.to_owned()));
        }
        Ok(())
    }

    /// An unreadable row counts as a mark.
    pub(super) fn is_marked(&self, mark: Digest) -> bool {
        self.has_mark(mark).unwrap_or(true)
    }

    pub(crate) fn has_mark(&self, mark: Digest) -> Result<bool, Error> {
        Ok(secrets::is_revoked(
            &self.metadata.local(),
            Credential::Secret(mark),
        )?)
    }

    pub(crate) fn mark_of(&self, secret: &[u8]) -> Digest {
        Digest(self.agreement.secret.mac(Purpose::Fingerprints, secret))
    }

    /// The secrets of the settings, the managed users and the site link.
    pub(super) fn stored_credentials(&self) -> Result<Credentials, Error> {
        let mut found = Vec::new();
        for (path, secret) in self.current_settings()?.credentials() {
            found.push((path, self.mark_of(secret.expose().as_bytes())));
        }
        let cluster_secret = &self.agreement.secret;
        for (name, key) in self.stored_keys()? {
            // A key that cannot be opened does not work.
            if let Ok(secret) = cluster_secret.open(Purpose::UserSecrets, key.id.as_bytes(), &key.secret) {
                found.push((name, self.mark_of(&secret)));
            }
        }
        Ok(found)
    }

    /// The access keys of the managed users and the site link, by their names as credentials.
    fn stored_keys(&self) -> Result<BTreeMap<String, AccessKeyRecord>, Error> {
        let view = self.metadata.local();
        let users = queries::users(&view)?.into_iter();
        let pair = raft_machine::pair::get(&view)?;
        let link = pair.map(|pair| ("the site link".to_owned(), pair.keys));
        let mut found = BTreeMap::new();
        for (name, keys) in users
            .map(|(name, user)| (name.to_string(), user.keys))
            .chain(link)
        {
            for key in keys {
                found.insert(format!("access key {} of {name}", key.id), key);
            }
        }
        Ok(found)
    }

    /// Also those in this node's file.
    pub(super) fn all_credentials(&self) -> Result<Credentials, Error> {
        let mut found = self.stored_credentials()?;
        for (path, secret) in self.config.lock().cluster.file.credentials() {
            let name = format!("{path} on {}", self.metadata.handle().identity().name);
            found.push((name, self.mark_of(secret.expose().as_bytes())));
        }
        let vault = self.config.lock().node.vault.clone();
        if let Some(TokenSource::File(path)) = vault.map(|vault| vault.token)
            && let Ok(token) = read_text(&path, MAX_TOKEN_FILE_BYTES)
        {
            let name = format!("the Vault token in {}", path.display());
            found.push((name, self.mark_of(token.trim().as_bytes())));
        }
        Ok(found)
    }

    pub(crate) async fn mark_secrets(&self, known: Credentials) -> Result<(), Error> {
        let mut ids = Vec::new();
        for (_, mark) in known {
            if !self.has_mark(mark)? {
                ids.push(Credential::Secret(mark).id());
            }
        }
        self.keys.revoke(&ids).await.map_err(failed)
    }

    /// An unfinished replacement, and what the operator has yet to replace.
    pub(crate) fn exposed_secrets(&self) -> Result<Vec<SecretEntry>, Error> {
        let view = self.metadata.local();
        let unfinished = match secrets::replacement(&view)? {
            Some(row) => (row.phase < Phase::Done).then_some(row.plan.kind),
            None if secrets::marks(&view)?.is_empty() => return Ok(Vec::new()),
            // The marks can also come from the other site, without a shut-out here.
            None => {
                let was_shut_out = self.held_keys().is_ok_and(|held| held.was_shut_out());
                was_shut_out.then_some(ReplacementKind::Recovered)
            }
        };
        let mut entries = Vec::new();
        if let Some(kind) = unfinished {
            let problem = match kind {
                ReplacementKind::MasterKey => "is unfinished; repeat `holdfast admin keys rotate-master`",
                ReplacementKind::ShutOut => "is unfinished; repeat `holdfast admin keys shut-out`",
                ReplacementKind::Recovered => "follows the recovery, and may delay writes; see `keys list`",
            };
            entries.push(entry("master", "a key replacement", "pending", problem));
        } else {
            entries.extend(self.exposed_masters()?);
        }
        // `status` must also work while the settings are unreadable.
        let credentials = self.all_credentials().unwrap_or_default();
        let keys = self.stored_keys().unwrap_or_default();
        for (name, mark) in credentials {
            if self.is_marked(mark)
                && let Some(remedy) = keys.get(&name).map_or(Some(REPLACE), remedy_for)
            {
                let problem = format!("is known to a lost machine or kit; {remedy}");
                entries.push(entry("credential", &name, "exposed", &problem));
            }
        }
        entries.extend(self.exposed_certificates());
        Ok(entries)
    }

    /// The exposed master keys that wrap a key, or that this node is configured to activate.
    fn exposed_masters(&self) -> Result<Vec<SecretEntry>, Error> {
        let masters = &self.keys.masters;
        let versions = masters.versions().map_err(failed)?;
        let in_use = versions
            .iter()
            .filter(|known| known.bucket_keys > 0)
            .chain(versions.last());
        let mut ids = BTreeSet::from_iter(in_use.filter_map(|known| masters.id_of(known)));
        ids.extend(masters.primary());
        let mut entries = Vec::new();
        for id in ids {
            if self.keys.is_exposed_master(&id).map_err(failed)? {
                let problem = "is known to a lost machine or kit, and so are the keys that it wraps; repeat \
                               `holdfast admin keys shut-out` with a new kit file";
                entries.push(entry("master", &format!("master key {id}"), "exposed", problem));
            }
        }
        Ok(entries)
    }

    fn exposed_certificates(&self) -> Vec<SecretEntry> {
        let tls = self.config.lock().node.server.tls.clone();
        let configured = tls.map(|tls| tls.cert_file);
        let is_old = |file: &Path| issuer_name(file).is_some_and(|name| self.is_marked(name));
        let mut entries = Vec::new();
        let mut add =
            |name: &str, problem: &str| entries.push(entry("certificate", name, "exposed", problem));
        // The nodes replace only their own certificate, so this one outlasts `--finish`.
        if configured.as_deref().is_some_and(is_old) {
            let problem = "is from the old CA, so clients with only the new one cannot connect; issue it again \
                           with `holdfast pki issue`, and reload";
            add("the certificate in server.tls.cert_file", problem);
        }
        let old = self.held_keys().ok().and_then(|held| held.old_authority());
        if old.is_some_and(|old| !self.is_marked(old)) {
            let (name, fact) = if configured.is_some_and(|file| is_old(&served_certificate(&file))) {
                (
                    "the S3 certificate",
                    "is from the old CA, so it can be forged and is not renewed",
                )
            } else {
                (
                    "the old CA",
                    "is still in ca.crt, and its certificates can be forged",
                )
            };
            let remedy = "give clients the new ca.crt, then run `holdfast admin keys shut-out --finish`";
            add(name, &format!("{fact}; {remedy}"));
        }
        entries
    }
}

/// What to do about an exposed access key. `None` once it has expired, as a rotated key does when its grace ends.
fn remedy_for(key: &AccessKeyRecord) -> Option<&'static str> {
    match key.expires {
        Some(end) if WallTime::now().has_reached(end) => None,
        _ if key.disabled => Some("delete it, so that it cannot be enabled again"),
        Some(_) => Some("it works until it expires, so give its clients another key and delete it"),
        None => Some(REPLACE),
    }
}

fn entry(kind: &str, name: &str, state: &str, problem: &str) -> SecretEntry {
    SecretEntry {
        kind: kind.to_owned(),
        name: name.to_owned(),
        state: state.to_owned(),
        problem: Some(format!("{name} {problem}")),
        ..SecretEntry::default()
    }
}

#[cfg(test)]
mod tests {
    use node_storage::keys::exposed_master;
    use node_storage::testing::World;
    use raft_types::commands::PutUser;
    use raft_types::records::UserRecord;
    use raft_types::{Command, MillisUtc, Outcome, PrincipalName};

    use super::*;

    #[tokio::test]
    async fn an_exposed_access_key_is_listed_until_it_expires() {
        let world = Box::pin(World::new()).await;
        let service = crate::tests::admin_service(&world);
        let settings = crate::tests::file("backends: [{name: memory-1, type: memory}]");
        service.agreement.reach(&settings).await.unwrap();
        let past = Some(MillisUtc(1));
        let future = Some(MillisUtc(1 << 45));
        let cases = [
            ("active", None, false, Some("replace it")),
            ("in-grace", future, false, Some("another key and delete it")),
            ("disabled", None, true, Some("cannot be enabled again")),
            ("expired", past, false, None),
            ("both", past, true, None),
        ];
        for (name, expires, disabled, _) in cases {
            let mut user = UserRecord::default();
            let template = AccessKeyRecord::default();
            service.add_key(&mut user, template).unwrap();
            user.keys[0].expires = expires;
            user.keys[0].disabled = disabled;
            let command = Command::PutUser(Box::new(PutUser {
                name: PrincipalName::new(name).unwrap(),
                revision: 0,
                user: Some(user),
            }));
            let outcome = world.metadata.execute(command).await.unwrap();
            assert!(matches!(outcome, Outcome::Done), "{outcome:?}");
        }
        let known = service.all_credentials().unwrap();
        assert_eq!(known.len(), cases.len(), "expired keys are marked too");
        service.mark_secrets(known).await.unwrap();

        let listed = service.exposed_secrets().unwrap();
        for (name, _, _, remedy) in cases {
            let entry = listed.iter().find(|entry| entry.name.ends_with(name));
            let problem = entry.and_then(|entry| entry.problem.as_deref());
            match remedy {
                Some(remedy) => assert!(problem.unwrap().ends_with(remedy), "{problem:?}"),
                None => assert_eq!(problem, None),
            }
        }
    }

    #[tokio::test]
    async fn a_configured_exposed_master_key_is_reported() {
        let world = Box::pin(World::new()).await;
        let service = crate::tests::admin_service(&world);
        world
            .keys
            .revoke(&[exposed_master("retired").id()])
            .await
            .unwrap();
        assert!(service.exposed_secrets().unwrap().is_empty());

        let id = world.keys.masters.primary().unwrap();
        world.keys.revoke(&[exposed_master(&id).id()]).await.unwrap();
        assert_eq!(
            service.exposed_secrets().unwrap()[0].name,
            format!("master key {id}")
        );
    }
}
