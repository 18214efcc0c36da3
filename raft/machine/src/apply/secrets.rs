//! The phases of a key replacement, revocations, and accepted settings files.

use raft_types::keys::{NodeKey, Table, TokenKey};
use raft_types::secrets::{
    ChangeSecrets, Credential, Phase, Plan, REVOKED_AT_ONCE, Replacement, ReplacementKey, ReplacementKind,
    ReportFile, RevokedKey, RevokedRecord, SettingsFile, SettingsFileKey, Step,
};
use raft_types::{Feature, Outcome, Rejection, limits};

use super::context::Context;
use super::declaration;
use super::numbered::required;
use super::stop::Stop;
use crate::port::ReadTables;
use crate::queries;

pub(super) fn change<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    change: ChangeSecrets,
) -> Result<Outcome, Stop> {
    context.require(Feature::Secrets)?;
    match change {
        ChangeSecrets::Begin(plan) => begin(context, plan)?,
        ChangeSecrets::Complete(step) => {
            let mut row = current(context, &step)?;
            if !row.completed.contains(&step.node) {
                row.completed.push(step.node);
            }
            advance(context, row)?;
        }
        ChangeSecrets::Exclude(step) => {
            let mut row = current(context, &step)?;
            row.plan.members.retain(|member| member.name != step.node);
            advance(context, row)?;
        }
        ChangeSecrets::Cancel(step) => {
            let mut row = current(context, &step)?;
            if row.plan.kind != ReplacementKind::MasterKey || row.phase > Phase::Kit {
                return Err(Rejection::Changed.into());
            }
            row.phase = Phase::Cancelled;
            context.put(&ReplacementKey {}, &row);
        }
        ChangeSecrets::Revoke(command) => revoke(context, command.ids)?,
        ChangeSecrets::ReportFile(command) => report_file(context, *command)?,
    }
    Ok(Outcome::Done)
}

fn begin<T: ReadTables>(context: &mut Context<'_, '_, T>, plan: Plan) -> Result<(), Stop> {
    if let Some(last) = context.get(&ReplacementKey {})? {
        let may_follow = last.phase >= Phase::Done || plan.kind == ReplacementKind::ShutOut;
        if last.plan.id == plan.id || !may_follow {
            return Err(Rejection::Changed.into());
        }
    }
    let row = Replacement {
        phase: plan.kind.phases().first().copied().unwrap_or(Phase::Done),
        plan,
        completed: Vec::new(),
        phase_index: context.index,
    };
    advance(context, row)
}

fn current<T: ReadTables>(context: &Context<'_, '_, T>, step: &Step) -> Result<Replacement, Stop> {
    let row = context.get(&ReplacementKey {})?;
    let row = row.filter(|row| row.plan.id == step.id && row.phase == step.phase && row.phase < Phase::Done);
    required(row, Rejection::Changed)
}

/// Stores the row, in its next phase if this one is complete.
fn advance<T: ReadTables>(context: &mut Context<'_, '_, T>, mut row: Replacement) -> Result<(), Stop> {
    if row.plan.members.is_empty() && row.phase <= Phase::Switch {
        return Err(Stop::malformed("a replacement needs a member"));
    }
    // At every step, because the lost machine can issue tokens until the last member has fenced it.
    if row.is_fenced() {
        for (token, _) in queries::tokens(&*context.tx)? {
            context.delete(&TokenKey { token });
        }
    }
    if !row.completed.is_empty() && row.awaited().next().is_none() {
        let next = row.plan.kind.phases().iter().find(|phase| **phase > row.phase);
        row.phase = next.copied().unwrap_or(Phase::Done);
        row.phase_index = context.index;
        row.completed.clear();
    }
    context.put(&ReplacementKey {}, &row);
    Ok(())
}

pub(super) fn revoke<T: ReadTables>(context: &mut Context<'_, '_, T>, ids: Vec<String>) -> Result<(), Stop> {
    if ids.len() > REVOKED_AT_ONCE {
        return Err(Rejection::TooLarge.into());
    }
    let record = RevokedRecord { at: context.now };
    for id in ids {
        if id.starts_with(&Credential::AccessKey("").id()) {
            // Nodes reload all access keys when this revision changes.
            context.changed(Table::Principals);
        }
        let key = RevokedKey { id };
        if context.get(&key)?.is_none() {
            context.put(&key, &record);
        }
    }
    Ok(())
}

fn report_file<T: ReadTables>(context: &mut Context<'_, '_, T>, command: ReportFile) -> Result<(), Stop> {
    let fingerprint = command.fingerprint;
    let key = NodeKey { node: command.node };
    let mut node = required(context.get(&key)?, Rejection::NoSuchNode)?;
    if let Some(content) = command.content {
        if content.len() > limits::SETTINGS_SIZE {
            return Err(Stop::malformed("the settings are too long"));
        }
        let accepted = crate::secrets::settings_file(&*context.tx)?;
        if accepted.is_some_and(|file| node.seen != Some(file.fingerprint)) {
            return Err(Rejection::Changed.into());
        }
        if let Some(settings) = command.settings {
            declaration::propose(context, settings)?;
        }
        context.put(&SettingsFileKey {}, &SettingsFile { fingerprint, content });
    }
    node.seen = Some(fingerprint);
    context.put(&key, &node);
    context.changed(Table::Nodes);
    Ok(())
}

/// Both rows describe the nodes of the incarnation that ends. A restored fence would lock the new ones out.
pub(super) fn end_incarnation<T: ReadTables>(context: &mut Context<'_, '_, T>) -> Result<(), Stop> {
    if queries::has_feature(&*context.tx, Feature::Secrets)? {
        context.delete(&ReplacementKey {});
        context.delete(&SettingsFileKey {});
    }
    Ok(())
}
