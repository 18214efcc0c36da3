//! Reconciles this node's configuration file with the replicated cluster settings.
//!
//! The founding node's file provides the initial settings. On a later start or reload, a node proposes the
//! cluster-wide part of its file if that has changed since it last reported it. The proposal is accepted only
//! if the previous version of that file was the last accepted one (below level 8: if it equals the settings), so a
//! stale file never wins. A node whose file differs uses the cluster settings and reports the drift.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use node_common::chain;
use node_config::{ClusterSettings, Problems};
use node_crypto::{ClusterSecret, Purpose, SealError};
use node_identity::grants::names::NameError;
use node_identity::grants::{Grants, names};
use node_storage::metadata::Metadata;
use node_storage::objects::{Granted, ReadGranted};
use parking_lot::Mutex;
use raft::{ExecuteError, View};
use raft_machine::{Fault, pair, queries};
use raft_types::commands::{ProposeSettings, SettingsProposal};
use raft_types::keys::Table;
use raft_types::records::SettingsRecord;
use raft_types::{BackendName, Command, Digest, NodeId, Outcome, Rejection, SettingsVerdict};

use crate::settings::buckets::{self, BucketsError};
use crate::settings::used_backends::{UnnamedBackends, dropped_early, unnamed};
use crate::settings::users::in_batch;
use crate::settings::validator::{
    InvalidSettings, SettingsValidator, validate_level, validate_ports, validate_prefixes,
};
use crate::settings::{provider_only, role_stamps};

/// Failure to read or change the cluster settings.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// The state could not be read.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// The file's settings could not be proposed.
    #[error("cannot propose the settings to the cluster")]
    Execute(#[from] ExecuteError),
    /// The proposal had an unexpected outcome.
    #[error("the settings proposal returned unexpected outcome {0:?}")]
    Refused(Outcome),
    /// The settings could not be sealed or opened.
    #[error(
        "the cluster settings are encrypted with a different secret than this node's: copy \
         `cluster.secret` from another node, or from an unpacked recovery kit"
    )]
    Secret(#[source] SealError),
    /// The settings could not be sealed.
    #[error("cannot encrypt the settings")]
    Seal(#[source] SealError),
    /// The settings are not valid UTF-8.
    #[error("cannot read the cluster settings")]
    Text(#[from] std::str::Utf8Error),
    /// This release cannot parse the settings.
    #[error("this release cannot use the cluster settings")]
    Problems(#[from] Problems),
    /// The changes of a file and those of an admin are invalid together.
    #[error(
        "this file's changes conflict with the cluster settings; correct the file, using `holdfast admin cluster settings show`"
    )]
    Conflict(#[source] Box<Self>),
    /// The settings omit a backend that holds data.
    #[error(transparent)]
    Backends(#[from] UnnamedBackends),
    /// The settings omit a backend that is empty but not yet removed.
    #[error(
        "backend {0} is still attached: add it back to the configuration, and delete it only after \
         `holdfast admin backends remove {0}`"
    )]
    NotRemoved(BackendName),
    /// The current nodes cannot use the settings.
    #[error(transparent)]
    Unfit(#[from] InvalidSettings),
    /// A configured bucket could not be created.
    #[error(transparent)]
    Buckets(#[from] BucketsError),
    /// A new user or bucket would inherit rights.
    #[error(transparent)]
    Names(#[from] NameError),
    /// The settings were replaced after they were read.
    #[error("the settings were changed concurrently; review them and retry")]
    Changed,
    /// The cluster has no settings, even after a proposal.
    #[error("the cluster has no settings")]
    Missing,
}

impl SettingsError {
    /// Marks a refusal of merged settings as a conflict. A failure to reach the cluster stays as it is.
    pub(super) fn of_merge(self) -> Self {
        match self {
            Self::Fault(_) | Self::Execute(_) | Self::Changed | Self::Conflict(_) => self,
            _ => Self::Conflict(Box::new(self)),
        }
    }
}

/// The settings that this node must use.
#[derive(Debug)]
pub enum Agreed {
    /// The settings in this node's file.
    Own,
    /// The cluster's settings, which differ from the file.
    Others(Box<ClusterSettings>),
}

/// Why a node loads its file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Load {
    Start,
    Reload,
}

/// Reconciles one node's settings with the cluster's, using the cluster secret.
#[derive(Debug)]
pub struct Agreement {
    /// The replicated metadata.
    pub metadata: Metadata,
    /// This node.
    pub node: NodeId,
    /// The cluster secret.
    pub secret: Arc<ClusterSecret>,
    /// Validates settings before they are proposed.
    pub rules: SettingsValidator,
    /// The settings that were parsed last.
    pub cache: SettingsCache,
}

/// The row that was parsed last, and its settings. Parsing thousands of users is too slow for periodic checks.
#[derive(Debug, Default)]
pub struct SettingsCache(Mutex<Option<(SettingsRecord, Arc<ClusterSettings>)>>);

impl Agreement {
    /// Proposes this node's file if it has changed since it was last reported. Returns the settings in effect.
    ///
    /// # Errors
    /// The settings in effect cannot be determined, or the cluster cannot use them: see [`validate`](Self::validate).
    pub async fn reach(&self, own: &ClusterSettings) -> Result<Agreed, SettingsError> {
        Box::pin(self.reach_on(Load::Reload, own)).await
    }

    async fn reach_on(&self, load: Load, own: &ClusterSettings) -> Result<Agreed, SettingsError> {
        let own = self.at_level(own)?;
        let own = own.as_ref();
        if own.file.is_managed() {
            return Box::pin(self.reach_managed(load, own)).await;
        }
        if own.file.is_standalone {
            self.check_folder_key(own)?;
            if self.has_restored_settings()? && self.would_be_taken()? {
                return Box::pin(self.reach_standalone(own)).await;
            }
        }
        let fingerprint = self.fingerprint(own);
        let is_new = !self.was_shown(fingerprint)?;
        let is_due = is_new || load == Load::Reload && self.has_held_users(own)?;
        if is_due && self.tracks(own)? && self.present().is_ok() {
            Box::pin(self.report_file(load, own)).await?;
        } else if is_new {
            self.check_secret()?;
            // Validate before proposing, so that settings rejected here never take effect on other nodes.
            if self.would_be_taken()? {
                self.validate_document(own)?;
                Box::pin(self.prepare(own)).await?;
            }
            self.offer(own, fingerprint).await?;
        }
        let present = queries::settings(&self.metadata.local())?.ok_or(SettingsError::Missing)?;
        if present.fingerprint == fingerprint {
            self.check_backends(own)?;
            Box::pin(self.seed(own)).await?;
            return Ok(Agreed::Own);
        }
        if own.file.is_standalone {
            return Box::pin(self.reach_standalone(own)).await;
        }
        let others = self.open(&present)?;
        let changes = others.changes_to(own).unwrap_or_default();
        if changes.is_empty() || changes.iter().any(super::adopted::is_drift) {
            tracing::warn!(
                file = %fingerprint,
                cluster = %present.fingerprint,
                revision = present.revision,
                by = %present.node,
                "this node's configuration file differs from the cluster settings; using the cluster settings"
            );
        }
        self.check_backends(&others)?;
        Ok(Agreed::Others(Box::new(others)))
    }

    /// Like [`reach`](Self::reach), but a conflict is only drift: a change by an admin or by the other site of a pair must
    /// not keep a node from starting.
    pub async fn reach_at_start(&self, own: &ClusterSettings) -> Result<Agreed, SettingsError> {
        let is_paired = pair::get(&self.metadata.local())?.is_some();
        let is_conflict = |error: &SettingsError| match error {
            SettingsError::Names(NameError::Taken(_)) => is_paired,
            // A demo's user expects this run's flags to apply, and can correct them at once.
            error => matches!(error, SettingsError::Conflict(_)) && !own.file.is_demo,
        };
        match Box::pin(self.reach_on(Load::Start, own)).await {
            Err(error) if is_conflict(&error) => {
                own.file.has_conflict.store(true, Ordering::Relaxed);
                tracing::error!(
                    error = chain(&error),
                    "cannot apply this node's file; using the cluster settings"
                );
                Ok(Agreed::Others(Box::new(self.present()?.1)))
            }
            result => result,
        }
    }

    /// With a different secret, an unchanged file looks new and would become settings that no other node can decrypt. A
    /// single node is exempt: it locks out no peer, and has no other way to recover from a lost secret.
    pub(super) fn check_secret(&self) -> Result<(), SettingsError> {
        let view = self.metadata.local();
        let Some(present) = queries::settings(&view)? else {
            return Ok(());
        };
        let Err(error) = self
            .secret
            .open(Purpose::Settings, &present.fingerprint.0, &present.content)
        else {
            return Ok(());
        };
        if queries::nodes(&view)?.len() > 1 {
            return Err(SettingsError::Secret(error));
        }
        tracing::warn!(
            "the cluster secret has changed: back up the new one, and keep the old one for existing \
             backups"
        );
        Ok(())
    }

    /// Whether proposing this node's file would replace the settings, according to the local state.
    fn would_be_taken(&self) -> Result<bool, Fault> {
        let view = self.metadata.local();
        let Some(present) = queries::settings(&view)? else {
            return Ok(true);
        };
        let seen = queries::node(&view, self.node)?.and_then(|node| node.seen);
        Ok(seen == Some(present.fingerprint))
    }

    /// Checks that the cluster can use these settings in its current state.
    ///
    /// # Errors
    /// The settings omit a backend that is in use, or the current nodes cannot use them.
    pub fn validate(&self, new: &ClusterSettings) -> Result<(), SettingsError> {
        self.fits(new)?;
        if let Some(identity) = queries::identity(&self.metadata.local())? {
            validate_level(new, identity.feature_level)?;
        }
        self.check_backends(new)?;
        self.check_declarations(new)?;
        // Missing or unreadable settings must not block their own replacement.
        let Ok((_, present)) = self.present() else {
            return Ok(());
        };
        validate_prefixes(&present, new)?;
        validate_ports(&present, new)?;
        if let Some(name) = dropped_early(&self.metadata.local(), &present, new)? {
            return Err(SettingsError::NotRemoved(name));
        }
        super::used_classes::check(&self.metadata.local(), &present, new)
    }

    /// Like [`validate`](Self::validate), for settings from a file or a whole document. There, a missing key may be an
    /// oversight, so dropping the backends of a class or a bucket must not move objects from providers onto the disks.
    pub fn validate_document(&self, new: &ClusterSettings) -> Result<(), SettingsError> {
        self.validate(new)?;
        let Ok((_, present)) = self.present() else {
            return Ok(());
        };
        if let Some(class) = provider_only::opened_to_disks(&present, new).first() {
            return Err(InvalidSettings::OpenedToDisks(*class).into());
        }
        match provider_only::bucket_opened_to_disks(&self.metadata.local(), &present, new)? {
            Some(bucket) => Err(InvalidSettings::BucketOpenedToDisks(bucket).into()),
            None => Ok(()),
        }
    }

    /// Refuses new users and buckets that would inherit rights, and reports the warnings about the change.
    pub async fn check_names(&self, new: &ClusterSettings) -> Result<(), SettingsError> {
        // The first settings, also those after a rebuild, define what the names mean.
        if let Ok((_, present)) = self.present() {
            Box::pin(names::check_settings(&self.metadata, &self.secret, &present, new)).await?;
            for warning in super::warnings::about(&self.metadata.local(), &present, new)? {
                tracing::warn!(warning, "warning about the new settings");
                crate::warnings::add([warning]);
            }
        }
        Ok(())
    }

    /// Runs before settings are proposed: checks their names, records the users that they remove, and creates their
    /// buckets, so that a new key never finds its bucket missing. If the proposal is refused, the buckets stay empty.
    pub async fn prepare(&self, new: &ClusterSettings) -> Result<(), SettingsError> {
        self.check_names(new).await?;
        if let Ok((_, present)) = self.present() {
            // Otherwise a stale key would start to work when its user leaves the settings.
            Box::pin(self.retire_duplicate_users()).await?;
            Box::pin(names::record_removed_users(&self.metadata, &present, new)).await?;
        }
        Ok(buckets::ensure(&self.metadata, new).await?)
    }

    /// Checks that the current nodes can use these settings.
    ///
    /// # Errors
    /// The settings are invalid for the current nodes.
    pub fn fits(&self, new: &ClusterSettings) -> Result<(), SettingsError> {
        let nodes = queries::nodes(&self.metadata.local())?.len();
        Ok(self.rules.validate(new, nodes)?)
    }

    pub(super) fn check_backends(&self, settings: &ClusterSettings) -> Result<(), SettingsError> {
        match unnamed(&self.metadata.local(), settings)? {
            Some(unnamed) => Err(unnamed.into()),
            None => Ok(()),
        }
    }

    /// Whether the cluster has settings and has seen this version of the node's file.
    pub(super) fn was_shown(&self, fingerprint: Digest) -> Result<bool, Fault> {
        let view = self.metadata.local();
        let seen = queries::node(&view, self.node)?.and_then(|node| node.seen);
        Ok(seen == Some(fingerprint) && queries::settings(&view)?.is_some())
    }

    pub(super) async fn offer(
        &self,
        own: &ClusterSettings,
        fingerprint: Digest,
    ) -> Result<(), SettingsError> {
        let offer = ProposeSettings {
            node: self.node,
            content: self.seal(own, fingerprint)?,
            fingerprint,
            proposal: SettingsProposal::Offer,
        };
        let command = self.command_for(offer, own)?;
        match self.metadata.execute(command).await? {
            Outcome::SettingsTaken(SettingsVerdict::Taken) => {
                tracing::info!(%fingerprint, "updated the cluster settings from this node's configuration file");
                Ok(())
            }
            Outcome::SettingsTaken(_) => Ok(()),
            other => Err(SettingsError::Refused(other)),
        }
    }

    /// Replaces the settings, unless they have changed since `present` was read.
    pub async fn replace(
        &self,
        present: &SettingsRecord,
        new: &ClusterSettings,
    ) -> Result<(), SettingsError> {
        self.replace_after(Vec::new(), present, new).await
    }

    /// Like [`Self::replace`], in one batch with `commands`.
    pub(super) async fn replace_after(
        &self,
        commands: Vec<Command>,
        present: &SettingsRecord,
        new: &ClusterSettings,
    ) -> Result<(), SettingsError> {
        let command = in_batch(commands, self.replace_command(present, new)?);
        match self.metadata.execute(command).await? {
            Outcome::SettingsTaken(SettingsVerdict::Taken | SettingsVerdict::Equal) => Ok(()),
            Outcome::Rejected(Rejection::Changed) => Err(SettingsError::Changed),
            outcome => Err(SettingsError::Refused(outcome)),
        }
    }

    /// The command of [`Self::replace`], for a caller that commits it together with others.
    pub fn replace_command(
        &self,
        present: &SettingsRecord,
        new: &ClusterSettings,
    ) -> Result<Command, SettingsError> {
        Ok(self.command_for(self.replacement(present, new)?, new)?)
    }

    pub(super) fn replacement(
        &self,
        present: &SettingsRecord,
        new: &ClusterSettings,
    ) -> Result<ProposeSettings, SettingsError> {
        let new = self.at_level(new)?;
        let fingerprint = self.fingerprint(&new);
        Ok(ProposeSettings {
            node: self.node,
            content: self.seal(&new, fingerprint)?,
            fingerprint,
            proposal: SettingsProposal::Replace(present.fingerprint),
        })
    }

    /// Edits the document of the current settings, retrying if they change meanwhile.
    pub async fn edit(&self, edit: impl Fn(&mut serde_json::Value)) -> Result<(), SettingsError> {
        loop {
            let present = queries::settings(&self.metadata.local())?.ok_or(SettingsError::Missing)?;
            let new = self.open(&present)?.edited(&edit)?;
            self.validate(&new)?;
            Box::pin(self.prepare(&new)).await?;
            match self.replace(&present, &new).await {
                Err(SettingsError::Changed) => {}
                result => return result,
            }
        }
    }

    /// Revision of the settings of the cluster; 0 where there are none.
    pub fn revision(&self) -> Result<u64, Fault> {
        let present = queries::settings(&self.metadata.local())?;
        Ok(present.map_or(0, |present| present.revision))
    }

    /// The settings of the cluster, and their revision.
    ///
    /// # Errors
    /// There are none, or they cannot be used.
    pub fn present(&self) -> Result<(u64, ClusterSettings), SettingsError> {
        self.settings_in(&self.metadata.local())
    }

    /// Like [`present`](Self::present), in a given view.
    pub fn settings_in(&self, tables: &View) -> Result<(u64, ClusterSettings), SettingsError> {
        let present = queries::settings(tables)?.ok_or(SettingsError::Missing)?;
        Ok((present.revision, self.open(&present)?))
    }

    /// Like [`settings_in`](Self::settings_in), without copying the settings.
    pub fn shared_in(&self, tables: &View) -> Result<(u64, Arc<ClusterSettings>), SettingsError> {
        let present = queries::settings(tables)?.ok_or(SettingsError::Missing)?;
        Ok((present.revision, self.cached(&present)?))
    }

    /// What the settings of a revision and the users in `tables` grant together.
    pub(crate) fn granted(
        &self,
        tables: &View,
        revision: u64,
        settings: &ClusterSettings,
    ) -> Result<Granted, Fault> {
        let grants = Grants::with_users(settings, tables, &self.secret)?;
        Ok(Granted {
            revision: revision.max(queries::revision(tables, Table::Principals)?),
            policy: Arc::new(grants.with_sessions(Arc::clone(&self.secret))),
        })
    }

    /// The keyed digest by which nodes compare `settings`.
    pub fn fingerprint(&self, settings: &ClusterSettings) -> Digest {
        fingerprint(settings, &self.secret)
    }

    /// Seals the settings for storage in the cluster state.
    ///
    /// # Errors
    /// They could not be sealed.
    pub fn seal(&self, settings: &ClusterSettings, fingerprint: Digest) -> Result<Bytes, SettingsError> {
        let sealed = self
            .secret
            .seal(Purpose::Settings, &fingerprint.0, settings.document());
        Ok(sealed.map_err(SettingsError::Seal)?.into())
    }

    /// Decrypts and parses the stored settings.
    pub fn open(&self, present: &SettingsRecord) -> Result<ClusterSettings, SettingsError> {
        self.cached(present).map(Arc::unwrap_or_clone)
    }

    fn cached(&self, row: &SettingsRecord) -> Result<Arc<ClusterSettings>, SettingsError> {
        let has_default_protection = self.has_default_protection()?;
        let mut cache = self.cache.0.lock();
        if let Some((parsed, settings)) = cache.as_ref()
            && parsed == row
            && settings.has_default_protection() == has_default_protection
        {
            return Ok(Arc::clone(settings));
        }
        let mut settings = open(row, &self.secret)?;
        if !has_default_protection {
            settings = settings.without_default_protection();
        }
        let settings = Arc::new(settings);
        *cache = Some((row.clone(), Arc::clone(&settings)));
        Ok(settings)
    }
}

/// The digest of `settings`, keyed with the cluster secret.
pub fn fingerprint(settings: &ClusterSettings, secret: &ClusterSecret) -> Digest {
    let mac = |statement: &[u8]| secret.mac(Purpose::Fingerprints, statement);
    Digest(settings.fingerprint(mac).0)
}

/// The settings that a row holds, with the meaning that the newest feature level gives to unset keys.
pub fn open(row: &SettingsRecord, secret: &ClusterSecret) -> Result<ClusterSettings, SettingsError> {
    let opened = secret.open(Purpose::Settings, &row.fingerprint.0, &row.content);
    let document = opened.map_err(SettingsError::Secret)?;
    let mut settings = ClusterSettings::read(std::str::from_utf8(&document)?)?;
    role_stamps::assign(&mut settings.oidc, &row.roles, secret);
    Ok(settings)
}

impl ReadGranted for Agreement {
    fn read(&self, tables: &View) -> Result<Granted, Box<dyn std::error::Error + Send + Sync>> {
        let (revision, settings) = self.shared_in(tables)?;
        Ok(self.granted(tables, revision, &settings)?)
    }
}
