//! The part of AWS's IAM API that manages users, access keys, groups and policies, on top of the admin services.

mod call;
mod changes;
mod keys;
mod reads;
mod shapes;

use std::collections::BTreeMap;

use api_admin::{AdminCaller, AdminRole};
use api_s3::port::Caller;
use api_s3::s3::sts::{IamError, IamService};
use futures_util::future::BoxFuture;
use http::StatusCode;
use node_identity::grants::key_expiry;
use raft_types::Feature;
use serde_json::Value;
use tonic::{Code, Status};

use self::call::Call;
use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::roles;
use crate::base::service::require;

impl IamService for Administrator {
    fn call<'a>(
        &'a self,
        caller: &'a Caller,
        action: &'a str,
        parameters: &'a BTreeMap<String, String>,
    ) -> BoxFuture<'a, Result<Value, IamError>> {
        Box::pin(async move {
            let failed = |status: Status| iam_error(action, &status);
            let call = Call {
                node: self,
                admin: admit(self, caller).await.map_err(failed)?,
                own_name: caller.user(),
                action,
                parameters,
            };
            let result = if action.contains("AccessKey") {
                Box::pin(keys::run(&call)).await
            } else if action.starts_with("Get") || action.starts_with("List") {
                Box::pin(reads::run(&call)).await
            } else {
                Box::pin(changes::run(&call)).await
            };
            result.map_err(failed)
        })
    }
}

async fn admit(node: &Administrator, caller: &Caller) -> Result<AdminCaller, Status> {
    let service = node.service()?;
    service.check_unexposed(caller).map_err(roles::denied)?;
    let policy = service.gateway.parts.access.policy();
    if caller.session().is_some() || policy.role(caller.access_key()) != Some(AdminRole::Admin) {
        return Err(Status::permission_denied(
            "the IAM API needs a permanent, unrestricted key of a user with the role admin; create one with `holdfast admin access users create NAME --role admin --with-key`",
        ));
    }
    let level = service.query(|tables| require(tables, Feature::Teams));
    level.await.map_err(roles::denied)?;
    let expires = key_expiry(&*policy, caller.access_key());
    Ok(roles::of_key(caller.user(), AdminRole::Admin, expires))
}

/// Clients branch on these codes.
fn iam_error(action: &str, error: &Status) -> IamError {
    let (status, code) = match Error::cause_of(error) {
        Some(Error::AlreadyExists(_)) => (StatusCode::CONFLICT, "EntityAlreadyExists"),
        Some(Error::LimitExceeded(_)) => (StatusCode::CONFLICT, "LimitExceeded"),
        Some(Error::MalformedPolicy(_)) => (StatusCode::BAD_REQUEST, "MalformedPolicyDocument"),
        _ => general_code(action, error.code()),
    };
    IamError {
        status,
        code,
        message: error.message().to_owned(),
    }
}

fn general_code(action: &str, code: Code) -> (StatusCode, &'static str) {
    match code {
        Code::NotFound => (StatusCode::NOT_FOUND, "NoSuchEntity"),
        Code::PermissionDenied => (StatusCode::FORBIDDEN, "AccessDenied"),
        // Clients would retry a 501.
        Code::Unimplemented => (StatusCode::BAD_REQUEST, "InvalidAction"),
        Code::Aborted => (StatusCode::CONFLICT, "ConcurrentModification"),
        Code::FailedPrecondition if action.starts_with("Delete") => (StatusCode::CONFLICT, "DeleteConflict"),
        Code::InvalidArgument | Code::FailedPrecondition => (StatusCode::BAD_REQUEST, "InvalidInput"),
        Code::Unavailable | Code::DeadlineExceeded => (StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable"),
        _ => (StatusCode::INTERNAL_SERVER_ERROR, "ServiceFailure"),
    }
}

#[cfg(test)]
mod tests {

    use super::iam_error;
    use crate::base::error::Error;

    #[test]
    fn iam_code_follows_the_cause_and_not_the_message() {
        let exists = Error::already_exists("user ann");
        let lookalike = Error::Refused(exists.to_string());
        for (error, code) in [
            (exists, "EntityAlreadyExists"),
            (Error::LimitExceeded(String::new()), "LimitExceeded"),
            (Error::MalformedPolicy(String::new()), "MalformedPolicyDocument"),
            (lookalike, "InvalidInput"),
        ] {
            assert_eq!(iam_error("CreateUser", &error.into()).code, code);
        }
    }
}
