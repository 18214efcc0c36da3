//! Runs a restore with one page of keys per request. `steps.js` posts the steps, and each can be repeated.

use api_admin::proto::{RestoreObjectsRequest, RestoreRequest, RulesAtDeletion};
use http::StatusCode;
use raft_types::BucketId;

use super::run::{Run, Stage};
use super::{check_same_bucket, name_fields, report, time};
use crate::calls;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::problem::Problem;

pub(crate) async fn plan(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let form = &context.params;
    let request = RestoreRequest {
        bucket: form.text("bucket"),
        at_ms: form.parsed("time", time::parse)?,
        until_ms: form.parsed("until", time::parse)?,
        snapshot: form.optional("snapshot"),
        prefix: form.text("prefix"),
        key: form.optional("key"),
        overwrites: form.has("overwrites"),
        remove_new: form.has("remove_new"),
        partial: form.has("partial"),
        bucket_only: form.has("bucket_only"),
        preferred_bucket_id: form.get("id").parse().ok(),
        new_name: form.optional("new_name"),
    };
    let mut plan = context
        .call::<calls::PlanRestore>(request)
        .await
        .map_err(name_fields)?;
    check_same_bucket(form, plan.bucket_id)?;
    let rules = plan.rules.take();
    let mut run = Run {
        plan,
        ..Run::default()
    };
    if form.has("bucket_only") {
        run.stage = Stage::ConfirmingBucket;
        return Ok(Done::details(report::show(&run, rules.as_ref())));
    }
    Box::pin(advance(context, run)).await
}

pub(crate) async fn step(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    context.require::<calls::RestoreObjects>()?;
    let mut run = Run::decode(context.params.get("run"))?;
    if context.params.has("stop") {
        run.stage = Stage::Stopped;
    }
    if run.stage == Stage::Confirming && current_window(context, &run)? < run.plan.window_ms {
        let why = "The bucket's history window is now shorter than this preview says. Start again.";
        return Err(Problem::new(StatusCode::CONFLICT, why));
    }
    Box::pin(advance(context, run)).await.map_err(name_fields)
}

fn current_window(context: &ConsoleContext<'_>, run: &Run) -> Result<u64, Problem> {
    let record = raft_machine::history::record(&context.tables(), BucketId(run.plan.bucket_id));
    Ok(record?.window_millis)
}

async fn advance(context: &ConsoleContext<'_>, mut run: Run) -> Result<Done, Problem> {
    match run.stage {
        Stage::Previewing | Stage::Restoring => next_page(context, &mut run).await?,
        // Changes no object, so that the browser has the start time before any page can fail.
        Stage::Confirming => {
            if run.plan.is_deleted {
                run.plan = context.call::<calls::RestoreBucket>(run.plan.clone()).await?;
            }
            let mut starting = run.plan.clone();
            starting.is_starting = true;
            let start = context.call::<calls::AwaitNextSecond>(starting).await?;
            run.start(start.time_ms);
        }
        Stage::ConfirmingBucket => {
            run.plan = context.call::<calls::RestoreBucket>(run.plan.clone()).await?;
            run.stage = Stage::BucketIsBack;
        }
        Stage::Finished | Stage::Stopped | Stage::BucketIsBack => {}
    }
    if matches!(run.stage, Stage::Finished | Stage::Stopped) && run.start_ms.is_some() {
        let end = context.call::<calls::AwaitNextSecond>(run.plan.clone()).await?;
        run.end_ms = Some(end.time_ms);
    }
    run.plan.window_ms = current_window(context, &run)?;
    let rules = rules_to_confirm(context, &run).await?;
    Ok(Done::details(report::show(&run, rules.as_ref())))
}

/// Fetches the rules of a deleted bucket again, because they are too large for the state that the browser carries.
async fn rules_to_confirm(
    context: &ConsoleContext<'_>,
    run: &Run,
) -> Result<Option<RulesAtDeletion>, Problem> {
    if run.stage != Stage::Confirming || !run.plan.is_deleted {
        return Ok(None);
    }
    let request = run.plan.request.clone().unwrap_or_default();
    Ok(context.call::<calls::PlanRestore>(request).await?.rules)
}

async fn next_page(context: &ConsoleContext<'_>, run: &mut Run) -> Result<(), Problem> {
    let is_preview = run.stage == Stage::Previewing;
    let request = RestoreObjectsRequest {
        plan: Some(run.plan.clone()),
        after: run.sum.next.take(),
        dry_run: is_preview,
        growth: run.sum.growth,
    };
    run.add(context.call::<calls::RestoreObjects>(request).await?);
    if run.sum.next.is_none() {
        run.stage = if is_preview {
            Stage::Confirming
        } else {
            Stage::Finished
        };
    }
    Ok(())
}
