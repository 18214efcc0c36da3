//! Marks the passwords, tokens and access keys that a lost machine knows, and lists those still in use.

use api_admin::port::Error;
use api_admin::proto::SecretEntry;
use api_s3::port::Caller;
use node_config::{MAX_TOKEN_FILE_BYTES, TokenSource, read_text};
use node_crypto::Purpose;
use raft_machine::{queries, secrets};
use raft_types::Digest;
use raft_types::secrets::{Credential, Phase, ReplacementKind};

use crate::cluster::failed;
use crate::service::{AdminService, fault};

/// Names and keyed fingerprints.
type Credentials = Vec<(String, Digest)>;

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
        secrets::is_revoked(&self.metadata.local(), Credential::Secret(mark)).unwrap_or(true)
    }

    fn mark_of(&self, secret: &[u8]) -> Digest {
        Digest(self.agreement.secret.mac(Purpose::Fingerprints, secret))
    }

    /// The secrets of the settings, the managed users and the site link.
    pub(super) fn stored_credentials(&self) -> Result<Credentials, Error> {
        let mut found = Vec::new();
        for (path, secret) in self.current_settings()?.credentials() {
            found.push((path, self.mark_of(secret.expose().as_bytes())));
        }
        let cluster_secret = &self.agreement.secret;
        let view = self.metadata.local();
        let users = queries::users(&view).map_err(fault)?.into_iter();
        let pair = raft_machine::pair::get(&view).map_err(fault)?;
        let link = pair.map(|pair| ("the site link".to_owned(), pair.keys));
        for (name, keys) in users
            .map(|(name, user)| (name.to_string(), user.keys))
            .chain(link)
        {
            for key in keys {
                // A key that cannot be opened does not work.
                if let Ok(secret) = cluster_secret.open(Purpose::UserSecrets, key.id.as_bytes(), &key.secret)
                {
                    found.push((format!("access key {} of {name}", key.id), self.mark_of(&secret)));
                }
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

    pub(super) async fn mark_secrets(&self, known: Credentials) -> Result<(), Error> {
        let mut ids = Vec::new();
        for (_, mark) in known {
            if !secrets::is_revoked(&self.metadata.local(), Credential::Secret(mark)).map_err(fault)? {
                ids.push(Credential::Secret(mark).id());
            }
        }
        self.keys.revoke(&ids).await.map_err(failed)
    }

    /// An unfinished replacement, and what the operator has yet to replace.
    pub(crate) fn exposed_secrets(&self) -> Result<Vec<SecretEntry>, Error> {
        let mut entries = Vec::new();
        let Some(row) = secrets::replacement(&self.metadata.local()).map_err(fault)? else {
            return Ok(entries);
        };
        let mut add = |kind: &str, name: &str, state: &str, problem: &str| {
            let mut entry = SecretEntry::default();
            entry.kind = kind.to_owned();
            entry.name = name.to_owned();
            entry.state = state.to_owned();
            entry.problem = Some(format!("{name} {problem}"));
            entries.push(entry);
        };
        if row.phase < Phase::Done {
            let problem = match row.plan.kind {
                ReplacementKind::MasterKey => "is unfinished; repeat `holdfast admin keys rotate-master`",
                ReplacementKind::ShutOut => "is unfinished; repeat `holdfast admin keys shut-out`",
                ReplacementKind::Recovered => "follows the recovery, and may delay writes; see `keys list`",
            };
            add("master", "a key replacement", "pending", problem);
        }
        // `status` must also work while the settings are unreadable.
        for (name, mark) in self.all_credentials().unwrap_or_default() {
            if self.is_marked(mark) {
                let problem = "is known to a lost machine or kit; replace it";
                add("credential", &name, "exposed", problem);
            }
        }
        let old = self.held_keys().ok().and_then(|held| held.old_authority());
        if old.is_some_and(|old| !self.is_marked(old)) {
            let problem = "is from the old CA, so it can be forged and is not renewed; give clients the new \
                           ca.crt, then run `holdfast admin keys shut-out --finish`";
            add("certificate", "the S3 certificate", "exposed", problem);
        }
        Ok(entries)
    }
}
