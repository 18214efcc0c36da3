//! The `Targets` service of `api/proto/targets.proto`.

use std::time::Duration;

use api_admin::proto::targets_server::Targets;
use api_admin::proto::{
    AddTargetRequest, AlertSetup, GetAlertsRequest, ListTargetsRequest, RemoveAlertsRequest,
    SetAlertsRequest, SkipEventRequest, SkippedEvent, TargetGrant, TargetList, TargetName, TargetSummary,
    TargetTest, TestAlertsRequest,
};
use api_admin::{AdminCaller, authenticated_caller};
use node_common::audit;
use node_common::targets::{Target, TargetKind};
use node_config::ClusterSettings;
use raft::View;
use raft_machine::feed;
use raft_types::BucketId;
use raft_types::feed::{AdvanceTarget, FeedChange};
use serde_json::{Value as Json, json};
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::{AdminService, Seen};
use crate::handlers::settings::refused;

/// How long a change waits for every reachable node to apply it.
const ADOPTION_WAIT: Duration = Duration::from_secs(10);

pub(crate) enum Change {
    Add(Json),
    Replace(Json),
    Remove,
}

#[tonic::async_trait]
impl Targets for Administrator {
    async fn list_targets(&self, _: Request<ListTargetsRequest>) -> Result<Response<TargetList>, Status> {
        let service = self.service()?;
        let (row, _) = service.present().await?;
        Ok(Response::new(list(
            &service.agreement.open(&row).map_err(refused)?,
        )))
    }

    async fn add_target(&self, request: Request<AddTargetRequest>) -> Result<Response<TargetList>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let request = request.into_inner();
        let entry = entry(&request);
        let change = if request.replace {
            Change::Replace(entry)
        } else {
            Change::Add(entry)
        };
        let list = Box::pin(service.change_target(&admin, &request.name, change)).await?;
        Ok(Response::new(list))
    }

    async fn remove_target(&self, request: Request<TargetName>) -> Result<Response<TargetList>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let name = request.into_inner().name;
        let list = Box::pin(service.change_target(&admin, &name, Change::Remove)).await?;
        Ok(Response::new(list))
    }

    async fn test_target(&self, request: Request<TargetName>) -> Result<Response<TargetTest>, Status> {
        let service = self.service()?;
        let name = request.into_inner().name;
        let (row, _) = service.present().await?;
        let targets = service.agreement.open(&row).map_err(refused)?.targets;
        let target = targets
            .iter()
            .find(|target| target.name == name)
            .ok_or_else(not_found)?;
        let result = Box::pin(node_storage::targets::probe(target)).await;
        let test = TargetTest {
            result: result.map_err(|why| {
                Error::Refused(format!("target {name} at {} failed: {why}", target.address()))
            })?,
        };
        Ok(Response::new(test))
    }

    async fn skip_event(&self, request: Request<SkipEventRequest>) -> Result<Response<SkippedEvent>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let SkipEventRequest {
            target,
            bucket,
            number,
            ..
        } = request.into_inner();
        let (_, id, _) = service.tenants_bucket(&bucket).await?;
        if !service
            .current_settings()?
            .targets
            .iter()
            .any(|known| known.name == target)
        {
            return Err(not_found().into());
        }
        let name = target.clone();
        let (change, skipped) = service
            .query(move |tables| skip(tables, id, name, number))
            .await?;
        service.change_bucket(change.command(id)).await?;
        audit!(INFO, "admin.event_skip", %admin, target_name = target.as_str(), %bucket, key = skipped.key.as_str(), "admin skipped an event");
        Ok(Response::new(skipped))
    }

    async fn get_alerts(&self, _: Request<GetAlertsRequest>) -> Result<Response<AlertSetup>, Status> {
        Ok(Response::new(self.service()?.alert_setup().await?))
    }

    async fn set_alerts(&self, request: Request<SetAlertsRequest>) -> Result<Response<AlertSetup>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let shown = Seen::of(&request);
        let request = request.into_inner();
        Ok(Response::new(
            Box::pin(service.set_up_alerts(&admin, &request, shown)).await?,
        ))
    }

    async fn test_alerts(&self, _: Request<TestAlertsRequest>) -> Result<Response<AlertSetup>, Status> {
        Ok(Response::new(Box::pin(self.service()?.test_alert_setup()).await?))
    }

    async fn remove_alerts(
        &self,
        request: Request<RemoveAlertsRequest>,
    ) -> Result<Response<AlertSetup>, Status> {
        let admin = authenticated_caller(&request)?;
        Ok(Response::new(
            Box::pin(self.service()?.turn_off_alerts(&admin)).await?,
        ))
    }
}

/// Only the event at the target's cursor can be skipped, so a repeated command discards no other.
fn skip(
    tables: &View,
    bucket: BucketId,
    target: String,
    number: u64,
) -> Result<(FeedChange, SkippedEvent), Error> {
    let record = feed::record(tables, bucket)?;
    let record = record.filter(|record| record.delivered(&target) == number);
    let Some((record, event)) = record.zip(feed::event(tables, bucket, number)?) else {
        let problem = format!("event {number} is not the target's next; see `holdfast admin status`");
        return Err(Error::Refused(problem));
    };
    let advance = AdvanceTarget {
        feed: record.id,
        target,
        next: number + 1,
        dropped: 0,
    };
    let skipped = SkippedEvent {
        key: event.key.as_str().to_owned(),
    };
    Ok((FeedChange::Advance(advance), skipped))
}

impl AdminService {
    pub(crate) async fn change_target(
        &self,
        admin: &AdminCaller,
        name: &str,
        change: Change,
    ) -> Result<TargetList, Error> {
        let (seen, _) = self.present().await?;
        let is_removal = matches!(change, Change::Remove);
        let new = changed(&self.agreement.open(&seen).map_err(refused)?, name, change)?;
        self.agreement.validate(&new).map_err(refused)?;
        let revision = self.commit_settings(&seen, &new).await?;
        audit!(INFO, "admin.target_change", %admin, target_name = name, is_removal, "admin changed a target");
        self.warn_unless_adopted(revision).await?;
        Ok(list(&new))
    }

    pub(super) async fn warn_unless_adopted(&self, revision: u64) -> Result<(), Error> {
        let waiting_for = self.until_adopted(revision, ADOPTION_WAIT).await?.join(", ");
        if !waiting_for.is_empty() {
            node_cluster::warnings::add([format!("not yet in effect on these nodes: {waiting_for}")]);
        }
        Ok(())
    }
}

fn not_found() -> Error {
    Error::NotFound("no target has this name; see `holdfast admin cluster settings targets list`".to_owned())
}

fn changed(old: &ClusterSettings, name: &str, change: Change) -> Result<ClusterSettings, Error> {
    let position = old.targets.iter().position(|target| target.name == name);
    let entry = match (change, position) {
        (Change::Add(_), Some(_)) => {
            return Err(Error::Refused(format!(
                "target {name} exists; use --replace to redefine it"
            )));
        }
        (Change::Remove, None) => return Err(not_found()),
        (Change::Remove, Some(_)) => None,
        (Change::Add(entry) | Change::Replace(entry), _) => Some(entry),
    };
    let new = old.edited(|document| {
        let mut items = document["targets"].as_array().cloned().unwrap_or_default();
        match position {
            Some(index) => drop(items.splice(index..=index, entry)),
            None => items.extend(entry),
        }
        // An empty list would differ from a file that omits the key.
        document["targets"] = if items.is_empty() {
            Json::Null
        } else {
            items.into()
        };
    });
    new.map_err(|problems| Error::Invalid(problems.to_string()))
}

pub(crate) fn entry(request: &AddTargetRequest) -> Json {
    let secret_key = match request.r#type.as_str() {
        "s3" => "secret_access_key",
        "webhook" => "secret",
        _ => "password",
    };
    let mut entry = json!(request);
    entry["replace"] = Json::Null;
    if request.secret.is_some() {
        entry[secret_key] = entry["secret"].take();
    }
    normalize(&mut entry);
    entry
}

/// Drops unset fields, and doubles dollar signs, because the settings expand variables.
fn normalize(value: &mut Json) {
    match value {
        Json::String(text) => *text = text.replace('$', "$$"),
        Json::Array(items) => items.iter_mut().for_each(normalize),
        Json::Object(fields) => {
            let unset = [Json::Null, Json::Bool(false), Json::Array(Vec::new())];
            fields.retain(|_, field| !unset.contains(field));
            fields.values_mut().for_each(normalize);
        }
        _ => {}
    }
}

fn list(settings: &ClusterSettings) -> TargetList {
    let region = settings.region.as_deref().unwrap_or("us-east-1");
    TargetList {
        targets: settings
            .targets
            .iter()
            .map(|target| summary(target, region))
            .collect(),
    }
}

fn summary(target: &Target, region: &str) -> TargetSummary {
    let mut summary = TargetSummary::default();
    summary.name.clone_from(&target.name);
    summary.r#type = target.type_name().to_owned();
    summary.address = target.address();
    summary.arn = match target.kind {
        TargetKind::S3(_) => format!("arn:aws:iam::000000000000:role/{}", target.name),
        _ => format!("arn:aws:sqs:{region}:000000000000:{}", target.name),
    };
    for grant in &target.grants {
        let mut shown = TargetGrant::default();
        shown.bucket.clone_from(&grant.bucket);
        shown.user.clone_from(&grant.user);
        shown.destination.clone_from(&grant.destination);
        summary.grants.push(shown);
    }
    summary
}
