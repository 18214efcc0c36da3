//! Merges an edit of the last accepted configuration file into the settings, which an admin may have changed since.

use node_config::{ClusterSettings, FileEdit};
use node_crypto::{Purpose, SEALED_OVERHEAD};
use raft_machine::secrets::{last_settings_file, settings_file};
use raft_machine::{Fault, queries};
use raft_types::limits::SETTINGS_SIZE;
use raft_types::records::SettingsRecord;
use raft_types::secrets::{ChangeSecrets, ReportFile, SettingsFile};
use raft_types::{Command, Digest, Feature, Outcome, Rejection};

use super::agreement::{Agreement, Load, SettingsError};
use super::file_users::{AdmittedUsers, FileVersions, HeldUsers};
use super::inherited_keys::InheritedKeys;
use super::users::in_batch;

/// Follows the stored document of the accepted file. It starts a YAML comment, so that earlier releases can read the row.
const HELD_MARKER: &str = "\n# held users: ";

/// The result of merging a file's edit.
struct Merged {
    admitted: AdmittedUsers,
    inherited: InheritedKeys,
}

impl Agreement {
    /// Whether an edit of such a file is merged into the settings.
    pub(super) fn tracks(&self, own: &ClusterSettings) -> Result<bool, Fault> {
        let is_whole = !own.file.is_managed() && !own.file.is_standalone;
        Ok(is_whole && queries::has_feature(&self.metadata.local(), Feature::Secrets)?)
    }

    pub(super) fn is_accepted(&self, own: &ClusterSettings) -> Result<bool, Fault> {
        let accepted = settings_file(&self.metadata.local())?;
        let fingerprint = self.fingerprint(self.at_level(own)?.as_ref());
        Ok(accepted.is_some_and(|file| file.fingerprint == fingerprint))
    }

    /// Whether this is the accepted file, and some of its users are held back.
    pub(super) fn has_held_users(&self, own: &ClusterSettings) -> Result<bool, Fault> {
        Ok(self.is_accepted(own)? && !self.held_users()?.is_empty())
    }

    fn held_users(&self) -> Result<HeldUsers, Fault> {
        let decode = |file: SettingsFile| -> Option<HeldUsers> {
            let opened = self
                .secret
                .open(Purpose::Settings, &file.fingerprint.0, &file.content)
                .ok()?;
            let (_, rest) = std::str::from_utf8(&opened).ok()?.rsplit_once(HELD_MARKER)?;
            serde_json::from_slice(&hex::decode(rest.lines().next()?).ok()?).ok()
        };
        Ok(settings_file(&self.metadata.local())?
            .and_then(decode)
            .unwrap_or_default())
    }

    /// Reports a changed file, and applies its changes unless it is stale.
    pub(super) async fn report_file(&self, load: Load, own: &ClusterSettings) -> Result<(), SettingsError> {
        loop {
            match self.try_report(load, own).await {
                Err(SettingsError::Changed) => {}
                result => return result,
            }
        }
    }

    async fn try_report(&self, load: Load, own: &ClusterSettings) -> Result<(), SettingsError> {
        let present = queries::settings(&self.metadata.local())?.ok_or(SettingsError::Missing)?;
        let Some(Merged { admitted, inherited }) = Box::pin(self.merged(load, &present, own)).await? else {
            return self.send(Vec::new(), self.report(own)).await;
        };
        let merged = admitted.settings;
        let mut deletions = admitted.deletions;
        let is_own = merged.document() == own.document();
        let refused = |error: SettingsError| if is_own { error } else { error.of_merge() };
        self.validate_document(&merged).map_err(refused)?;
        Box::pin(self.prepare(&admitted.to_prepare))
            .await
            .map_err(refused)?;
        let notes = encode_held(&admitted.held) + &inherited.encode();
        let mut report = self.acceptance(own, &notes)?;
        if own.document().len() + notes.len() + merged.document().len() > SETTINGS_SIZE {
            // Too large for one command. After a crash in between, the merge is repeated and changes nothing.
            self.replace_after(std::mem::take(&mut deletions), &present, &merged)
                .await?;
        } else {
            report.settings = Some(self.with_declarations(self.replacement(&present, &merged)?, &merged));
        }
        self.send(deletions, report).await?;
        log_warnings(&admitted.warnings);
        tracing::info!("updated the cluster settings from this node's configuration file");
        Ok(())
    }

    /// The settings with this file's changes; `None` unless this node's previous file is the accepted one.
    async fn merged(
        &self,
        load: Load,
        present: &SettingsRecord,
        own: &ClusterSettings,
    ) -> Result<Option<Merged>, SettingsError> {
        let view = self.metadata.local();
        let accepted = settings_file(&view)?;
        let base = accepted
            .as_ref()
            .map_or(present.fingerprint, |file| file.fingerprint);
        if queries::node(&view, self.node)?.and_then(|node| node.seen) != Some(base) {
            return Ok(None);
        }
        let has_admin_changes = ![base, self.fingerprint(own)].contains(&present.fingerprint);
        let current = self.open(present)?;
        let held = self.held_users()?;
        let (old, mut inherited) = match accepted.filter(|_| has_admin_changes) {
            Some(accepted) => self.open_file(&accepted)?,
            None => (current.clone(), InheritedKeys::default()),
        };
        let file = own.to_json()?;
        let mut edit = FileEdit {
            old: old.to_json()?,
            new: file.clone(),
        };
        inherited.extend_edit(&mut edit, &current.to_json()?);
        let versions = FileVersions {
            old: &old,
            new: own,
            current: &current,
            held: &held,
            load,
            last_seen: None,
        };
        let admitted = Box::pin(self.admit_users(&versions, edit)).await?;
        inherited.prune(&admitted.settings.to_json()?, &file);
        Ok(Some(Merged { admitted, inherited }))
    }

    fn open_file(&self, file: &SettingsFile) -> Result<(ClusterSettings, InheritedKeys), SettingsError> {
        let opened = self
            .secret
            .open(Purpose::Settings, &file.fingerprint.0, &file.content);
        let stored = opened.map_err(SettingsError::Secret)?;
        let (document, inherited) = InheritedKeys::split(std::str::from_utf8(&stored)?);
        Ok((ClusterSettings::read(document)?, inherited))
    }

    /// What `own` inherits from an accepted file that no node has.
    fn inherited_by(&self, own: &ClusterSettings) -> Result<InheritedKeys, SettingsError> {
        // A single node may have replaced the secret that sealed it.
        let earlier = last_settings_file(&self.metadata.local())?.and_then(|file| self.open_file(&file).ok());
        let Some((earlier, mut inherited)) = earlier else {
            return Ok(InheritedKeys::default());
        };
        let file = own.to_json()?;
        inherited.add(&earlier.to_json()?, &file);
        inherited.prune(&self.present()?.1.to_json()?, &file);
        Ok(inherited)
    }

    /// Accepts a first file, once it equals the settings or every node has it. The settings stay as they are.
    pub async fn seed(&self, own: &ClusterSettings) -> Result<(), SettingsError> {
        if own.file.is_standalone {
            return Box::pin(self.accept_generated(own)).await;
        }
        if !self.tracks(own)? || settings_file(&self.metadata.local())?.is_some() {
            return Ok(());
        }
        let own = self.at_level(own)?;
        let own = own.as_ref();
        let fingerprint = Some(self.fingerprint(own));
        let settings = queries::settings(&self.metadata.local())?.map(|row| row.fingerprint);
        let nodes = queries::nodes(&self.metadata.local())?;
        if settings == fingerprint || nodes.iter().all(|(_, node)| node.seen == fingerprint) {
            let report = self.acceptance(own, &self.inherited_by(own)?.encode())?;
            // It is rejected if another node's file came first.
            let command = ChangeSecrets::ReportFile(report).command();
            self.metadata.execute(command).await?;
        }
        Ok(())
    }

    /// Records what `serve DIR` has generated as the accepted file, so that a file that replaces it counts as an edit.
    /// The node is alone, so no other node's file can be newer.
    async fn accept_generated(&self, own: &ClusterSettings) -> Result<(), SettingsError> {
        let is_recorded = self.is_accepted(own)? && self.was_shown(self.fingerprint(own))?;
        if is_recorded || !queries::has_feature(&self.metadata.local(), Feature::Secrets)? {
            return Ok(());
        }
        // Only a node that last reported the accepted file may replace it, and an offer has reported `own` since.
        let previous = settings_file(&self.metadata.local())?.map(|file| {
            Box::new(ReportFile {
                node: self.node,
                fingerprint: file.fingerprint,
                content: None,
                settings: None,
            })
        });
        let current = self.acceptance(own, "")?;
        for report in previous.into_iter().chain([current]) {
            // A rejection must not keep the node from starting. The next call tries again.
            let command = ChangeSecrets::ReportFile(report).command();
            self.metadata.execute(command).await?;
        }
        Ok(())
    }

    /// Reports an unchanged file whose fingerprint was `former` at a lower feature level. If it was the accepted file, it
    /// stays so. The settings do not change.
    pub(super) async fn report_again(
        &self,
        former: Digest,
        own: &ClusterSettings,
    ) -> Result<(), SettingsError> {
        let accepted = settings_file(&self.metadata.local())?.filter(|file| file.fingerprint == former);
        let report = match accepted {
            Some(file) => {
                let (_, inherited) = self.open_file(&file)?;
                self.acceptance(own, &(encode_held(&self.held_users()?) + &inherited.encode()))?
            }
            None => self.report(own),
        };
        self.send(Vec::new(), report).await
    }

    fn report(&self, own: &ClusterSettings) -> Box<ReportFile> {
        Box::new(ReportFile {
            node: self.node,
            fingerprint: self.fingerprint(own),
            content: None,
            settings: None,
        })
    }

    /// A report that makes `own` the accepted file. `notes` are stored after its document.
    fn acceptance(&self, own: &ClusterSettings, notes: &str) -> Result<Box<ReportFile>, SettingsError> {
        let mut stored = [own.document(), notes.as_bytes()].concat();
        if stored.len() + SEALED_OVERHEAD > SETTINGS_SIZE {
            tracing::warn!(
                "the settings hold too many keys of an earlier file to track; `holdfast admin status` lists them, and \
                 `holdfast admin cluster settings apply` removes them"
            );
            stored.truncate(own.document().len());
        }
        let mut report = self.report(own);
        let sealed = self
            .secret
            .seal(Purpose::Settings, &report.fingerprint.0, &stored);
        report.content = Some(sealed.map_err(SettingsError::Seal)?.into());
        Ok(report)
    }

    async fn send(&self, before: Vec<Command>, report: Box<ReportFile>) -> Result<(), SettingsError> {
        let command = in_batch(before, ChangeSecrets::ReportFile(report).command());
        match self.metadata.execute(command).await? {
            Outcome::Done => Ok(()),
            Outcome::Rejected(Rejection::Changed) => Err(SettingsError::Changed),
            outcome => Err(SettingsError::Refused(outcome)),
        }
    }
}

fn encode_held(held: &HeldUsers) -> String {
    if held.is_empty() {
        return String::new();
    }
    format!(
        "{HELD_MARKER}{}",
        hex::encode(serde_json::json!(held).to_string())
    )
}

pub(super) fn log_warnings(warnings: &[String]) {
    for warning in warnings {
        tracing::warn!(
            warning = warning.as_str(),
            "the configuration file's edit affects an admin's change"
        );
    }
}
