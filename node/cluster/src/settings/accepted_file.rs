//! Merges an edit of the last accepted configuration file into the settings, which an admin may have changed since.

use node_config::{ClusterSettings, merge_changes};
use node_crypto::Purpose;
use raft_machine::secrets::settings_file;
use raft_machine::{Fault, queries};
use raft_types::current::{Feature, Outcome, Rejection};
use raft_types::limits::SETTINGS_SIZE;
use raft_types::records::SettingsRecord;
use raft_types::secrets::{ChangeSecrets, ReportFile};
use serde_json::Value as Json;

use super::agreement::{Agreement, SettingsError};

impl Agreement {
    /// Whether an edit of such a file is merged into the settings.
    pub(super) fn tracks(&self, own: &ClusterSettings) -> Result<bool, Fault> {
        let is_whole = !own.file.is_managed() && !own.file.is_standalone;
        Ok(is_whole && queries::has_feature(&self.metadata.local(), Feature::Secrets)?)
    }

    pub(super) fn is_accepted(&self, own: &ClusterSettings) -> Result<bool, Fault> {
        let accepted = settings_file(&self.metadata.local())?;
        Ok(accepted.is_some_and(|file| file.fingerprint == self.fingerprint(own)))
    }

    /// Reports a changed file, and applies its changes unless it is stale.
    pub(super) async fn report_file(&self, own: &ClusterSettings) -> Result<(), SettingsError> {
        loop {
            match self.try_report(own).await {
                Err(SettingsError::Changed) => {}
                result => return result,
            }
        }
    }

    async fn try_report(&self, own: &ClusterSettings) -> Result<(), SettingsError> {
        let present = queries::settings(&self.metadata.local())?.ok_or(SettingsError::Missing)?;
        let Some(merged) = self.merged(&present, own)? else {
            return self.send(self.report(own, false)?).await;
        };
        let is_own = merged.document() == own.document();
        let refused = |error: SettingsError| if is_own { error } else { error.of_merge() };
        self.validate(&merged).map_err(refused)?;
        Box::pin(self.prepare(&merged)).await.map_err(refused)?;
        let mut report = self.report(own, true)?;
        if own.document().len() + merged.document().len() > SETTINGS_SIZE {
            // Too large for one command. After a crash in between, the merge is repeated and changes nothing.
            self.replace(&present, &merged).await?;
        } else {
            report.settings = Some(self.with_declarations(self.replacement(&present, &merged)?, &merged));
        }
        self.send(report).await?;
        tracing::info!("updated the cluster settings from this node's configuration file");
        Ok(())
    }

    /// The settings with this file's changes; `None` unless this node's previous file is the accepted one.
    fn merged(
        &self,
        present: &SettingsRecord,
        own: &ClusterSettings,
    ) -> Result<Option<ClusterSettings>, SettingsError> {
        let view = self.metadata.local();
        let accepted = settings_file(&view)?;
        let base = accepted
            .as_ref()
            .map_or(present.fingerprint, |file| file.fingerprint);
        if queries::node(&view, self.node)?.and_then(|node| node.seen) != Some(base) {
            return Ok(None);
        }
        let has_admin_changes = ![base, self.fingerprint(own)].contains(&present.fingerprint);
        let Some(accepted) = accepted.filter(|_| has_admin_changes) else {
            return Ok(Some(own.clone()));
        };
        let opened = self.secret.open(Purpose::Settings, &base.0, &accepted.content);
        let document = opened.map_err(SettingsError::Secret)?;
        let old = ClusterSettings::read(std::str::from_utf8(&document)?)?.to_json()?;
        let new = own.to_json()?;
        let merged = self.open(present)?.edited(|json| apply_changes(json, &old, &new));
        merged
            .map(Some)
            .map_err(|problems| SettingsError::from(problems).of_merge())
    }

    /// Accepts a first file, once it equals the settings or every node has it. The settings stay as they are.
    pub(super) async fn seed(&self, own: &ClusterSettings) -> Result<(), SettingsError> {
        if own.file.is_standalone {
            return Box::pin(self.accept_generated(own)).await;
        }
        if !self.tracks(own)? || settings_file(&self.metadata.local())?.is_some() {
            return Ok(());
        }
        let fingerprint = Some(self.fingerprint(own));
        let settings = queries::settings(&self.metadata.local())?.map(|row| row.fingerprint);
        let nodes = queries::nodes(&self.metadata.local())?;
        if settings == fingerprint || nodes.iter().all(|(_, node)| node.seen == fingerprint) {
            // It is rejected if another node's file came first.
            let command = ChangeSecrets::ReportFile(self.report(own, true)?).command();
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
        let current = self.report(own, true)?;
        for report in previous.into_iter().chain([current]) {
            // A rejection must not keep the node from starting. The next call tries again.
            let command = ChangeSecrets::ReportFile(report).command();
            self.metadata.execute(command).await?;
        }
        Ok(())
    }

    fn report(&self, own: &ClusterSettings, accepts: bool) -> Result<Box<ReportFile>, SettingsError> {
        let fingerprint = self.fingerprint(own);
        Ok(Box::new(ReportFile {
            node: self.node,
            fingerprint,
            content: accepts.then(|| self.seal(own, fingerprint)).transpose()?,
            settings: None,
        }))
    }

    async fn send(&self, report: Box<ReportFile>) -> Result<(), SettingsError> {
        match self
            .metadata
            .execute(ChangeSecrets::ReportFile(report).command())
            .await?
        {
            Outcome::Done => Ok(()),
            Outcome::Rejected(Rejection::Changed) => Err(SettingsError::Changed),
            outcome => Err(SettingsError::Refused(outcome)),
        }
    }
}

pub(super) fn apply_changes(settings: &mut Json, old: &Json, new: &Json) {
    for entry in merge_changes(settings, old, new) {
        tracing::warn!(
            entry,
            "the configuration file changes an entry that an admin has deleted; it stays deleted"
        );
    }
}
