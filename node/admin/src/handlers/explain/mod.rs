//! The `Explain` service of `api/proto/explain.proto`.

mod callers;
mod request;

use api_admin::proto::explain_server::Explain;
use api_admin::proto::{
    AccessDecision, AccessExplanation, AccessList, ExplainAccessRequest, ListAccessRequest,
};
use api_s3::port::ObjectGateway;
use node_storage::objects::Explanation;
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::AdminService;

/// The policy action of creating a bucket.
pub const CREATE_BUCKET: &str = "s3:CreateBucket";

/// A role is checked without a subject, so one of its sessions may have more access.
const PERSONAL_ACCESS: &str = " This checks only the role. A person or workload with the role can still have access \
                               as the bucket's owner, or if a policy or ACL names them.";

#[tonic::async_trait]
impl Explain for Administrator {
    async fn explain_access(
        &self,
        request: Request<ExplainAccessRequest>,
    ) -> Result<Response<AccessExplanation>, Status> {
        let request = request.into_inner();
        Ok(Response::new(self.service()?.explain(&request).await?))
    }

    async fn list_access(&self, request: Request<ListAccessRequest>) -> Result<Response<AccessList>, Status> {
        let request = request.into_inner();
        Ok(Response::new(self.service()?.access_list(request).await?))
    }
}

impl AdminService {
    async fn explain(&self, request: &ExplainAccessRequest) -> Result<AccessExplanation, Error> {
        let simulated = request::parse(request)?;
        let context = request::context(request)?;
        let users = self.all_users().await?;
        let view = self
            .metadata
            .view(self.metadata.barrier())
            .await
            .map_err(failed)?;
        let policy = self.gateway.parts.access.as_of(&view).await.map_err(failed)?;
        let documents = self
            .gateway
            .bucket_documents(&view, &simulated.bucket)
            .await
            .map_err(failed)?;
        let mut response = AccessExplanation::default();
        for candidate in callers::find(view.tables(), &*policy, &users, request)? {
            let mut policies = Vec::from_iter(&documents.policy);
            let mut explanation = match candidate.caller {
                Ok(caller) => {
                    for id in caller.grant_ids() {
                        policies.extend(policy.attached(id).iter().map(|found| found.policy.as_policy()));
                    }
                    let caller = caller.with_context(context.clone());
                    self.gateway
                        .explain(&view, caller, simulated.clone())
                        .await
                        .map_err(failed)?
                }
                Err(rejection) => rejection,
            };
            if explanation.cause == Explanation::KEY_LIMITS {
                explanation.reason = format!("{} {}", explanation.reason, candidate.limits);
            }
            if request.role.is_some() && explanation.cause == "no_grant" {
                explanation.reason.push_str(PERSONAL_ACCESS);
            }
            let assumptions = request::assumptions(request, &policies, simulated.permission);
            explanation.reason.push_str(&assumptions);
            response.allowed |= explanation.is_allowed;
            response.decisions.push(decision(candidate.label, explanation));
        }
        Ok(response)
    }
}

fn decision(caller: String, explanation: Explanation) -> AccessDecision {
    AccessDecision {
        caller,
        allowed: explanation.is_allowed,
        cause: explanation.cause.to_owned(),
        reason: explanation.reason,
        statement: explanation.statement,
    }
}

fn failed(error: api_s3::port::Error) -> Error {
    use api_s3::port::Error::{InvalidVersion, Refused, Unavailable};
    match error {
        Refused(refusal) => Error::Refused(refusal.message),
        InvalidVersion(_) => {
            Error::Invalid("the version id is not valid; take one from a listing".to_owned())
        }
        Unavailable { .. } => {
            Error::Unavailable("this node cannot decide requests now; see `holdfast admin status`".to_owned())
        }
        other => Error::Internal(other.to_string()),
    }
}
