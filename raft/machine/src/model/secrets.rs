//! Key replacements, revocations, and the accepted settings file.

use raft_types::keys::Table;
use raft_types::secrets::{
    ChangeSecrets, Phase, Plan, Replacement, ReplacementKind, ReportFile, SettingsFile, Step,
};
use raft_types::{Feature, Outcome, Rejection, limits};

use super::{Model, No, malformed};

const PER_MEMBER: [Phase; 4] = [Phase::Fence, Phase::Distribute, Phase::Certify, Phase::Switch];

impl Model {
    pub(super) fn change_secrets(&mut self, change: &ChangeSecrets) -> Result<Outcome, No> {
        self.require(Feature::Secrets)?;
        match change {
            ChangeSecrets::Begin(plan) => self.begin_replacement(plan)?,
            ChangeSecrets::Complete(step) => {
                let mut job = self.replacement_at(step)?;
                if !job.completed.contains(&step.node) {
                    job.completed.push(step.node.clone());
                }
                self.continue_replacement(job)?;
            }
            ChangeSecrets::Exclude(step) => {
                let mut job = self.replacement_at(step)?;
                job.plan.members.retain(|member| member.name != step.node);
                self.continue_replacement(job)?;
            }
            ChangeSecrets::Cancel(step) => {
                let mut job = self.replacement_at(step)?;
                job.phase = match (job.plan.kind, job.phase) {
                    (ReplacementKind::MasterKey, Phase::Distribute | Phase::Kit) => Phase::Cancelled,
                    _ => return Err(Rejection::Changed.into()),
                };
                self.replacement = Some(job);
            }
            ChangeSecrets::Revoke(revoke) => {
                for id in &revoke.ids {
                    self.revoked.entry(id.clone()).or_insert(self.now);
                }
            }
            ChangeSecrets::ReportFile(report) => self.report_file(report)?,
        }
        Ok(Outcome::Done)
    }

    fn running_replacement(&self) -> Option<Replacement> {
        self.replacement
            .clone()
            .filter(|job| !matches!(job.phase, Phase::Done | Phase::Cancelled))
    }

    fn replacement_at(&self, step: &Step) -> Result<Replacement, Rejection> {
        self.running_replacement()
            .filter(|job| job.plan.id == step.id && job.phase == step.phase)
            .ok_or(Rejection::Changed)
    }

    fn begin_replacement(&mut self, plan: &Plan) -> Result<(), No> {
        let is_repeated = self
            .replacement
            .as_ref()
            .is_some_and(|last| last.plan.id == plan.id);
        let must_wait = self.running_replacement().is_some() && plan.kind != ReplacementKind::ShutOut;
        if is_repeated || must_wait {
            return Err(Rejection::Changed.into());
        }
        self.continue_replacement(Replacement {
            plan: plan.clone(),
            phase: plan.kind.phases()[0],
            completed: Vec::new(),
            phase_index: self.moment.index,
        })
    }

    fn continue_replacement(&mut self, mut job: Replacement) -> Result<(), No> {
        let needs_all = PER_MEMBER.contains(&job.phase);
        if needs_all || job.phase == Phase::Kit {
            if job.plan.members.is_empty() {
                return malformed("no member is left");
            }
            if job.plan.kind == ReplacementKind::ShutOut {
                self.tokens.clear();
            }
        }
        let is_complete = if needs_all {
            job.plan
                .members
                .iter()
                .all(|member| job.completed.contains(&member.name))
        } else {
            !job.completed.is_empty()
        };
        if is_complete {
            let mut pairs = job.plan.kind.phases().windows(2);
            job.phase = pairs
                .find(|pair| pair[0] == job.phase)
                .map_or(Phase::Done, |pair| pair[1]);
            job.phase_index = self.moment.index;
            job.completed.clear();
        }
        self.replacement = Some(job);
        Ok(())
    }

    /// A file counts as accepted only while some node has it.
    pub(super) fn accepted_file(&self) -> Option<SettingsFile> {
        let file = self.settings_file.clone()?;
        self.nodes
            .values()
            .any(|node| node.seen == Some(file.fingerprint))
            .then_some(file)
    }

    fn report_file(&mut self, report: &ReportFile) -> Result<(), No> {
        let mut node = self
            .nodes
            .get(&report.node)
            .cloned()
            .ok_or(Rejection::NoSuchNode)?;
        if let Some(content) = &report.content {
            if content.len() > limits::SETTINGS_SIZE {
                return malformed("the settings are too long");
            }
            if self
                .accepted_file()
                .is_some_and(|file| node.seen != Some(file.fingerprint))
            {
                return Err(Rejection::Changed.into());
            }
            if let Some(settings) = &report.settings {
                self.propose_declarations(settings)?;
            }
            self.settings_file = Some(SettingsFile {
                fingerprint: report.fingerprint,
                content: content.clone(),
            });
        }
        node.seen = Some(report.fingerprint);
        self.nodes.insert(report.node, node);
        self.touch(Table::Nodes);
        Ok(())
    }
}
