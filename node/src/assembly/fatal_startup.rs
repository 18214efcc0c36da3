//! Fatal startup errors that a restart cannot fix: the cluster rejects this node, or this release or node
//! cannot use the data directory. They need operator action, so a service manager should not restart the
//! process.
//!
//! Errors that a transient disk failure could cause are not in this class.

use std::error::Error;

use node_common::{Failure, chain};
use node_server::lifecycle::AssembleError;
use raft::{FatalCause, OpenSessionError};

/// Classifies a fatal error of the metadata store.
pub(super) fn failure(cause: &FatalCause) -> Failure {
    match cause {
        FatalCause::Removed => Failure::ForOperator(cause.to_string()),
        FatalCause::Restart(_) => Failure::Restart(cause.to_string()),
        _ => Failure::Passing(cause.to_string()),
    }
}

/// Converts a startup error into a [`Failure`] if a restart would fail in the same way.
pub(super) fn classify(error: AssembleError) -> AssembleError {
    if is_final(&*error) {
        Failure::ForOperator(chain(&*error)).into()
    } else {
        error
    }
}

fn is_final(error: &(dyn Error + Send + Sync + 'static)) -> bool {
    if let Some(error) = error.downcast_ref::<raft::Error>() {
        return matches!(
            error,
            raft::Error::Formation(_)
                | raft::Error::OtherNode { .. }
                | raft::Error::Foreign { .. }
                | raft::Error::NewerFormat { .. }
                | raft::Error::Level(_)
        );
    }
    let session = error.downcast_ref::<OpenSessionError>();
    matches!(session, Some(OpenSessionError::NoSuchNode))
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use node_server::supervisor::RunError;

    use super::*;

    fn is_for_operator(error: impl Into<AssembleError>) -> bool {
        let error = classify(error.into());
        matches!(error.downcast_ref::<Failure>(), Some(Failure::ForOperator(_)))
    }

    #[test]
    fn what_the_next_start_would_meet_again_is_told_from_what_passes() {
        let path = PathBuf::from("/var/lib/holdfast");
        let formation = raft::Error::Formation("the token is used up".to_owned());
        assert!(is_for_operator(formation));
        assert!(is_for_operator(raft::Error::OtherNode {
            path: path.clone(),
            stored: "node-1".to_owned(),
            configured: "node-2".to_owned(),
        }));
        assert!(is_for_operator(OpenSessionError::NoSuchNode));
        assert!(is_for_operator(Failure::ForOperator("removed".to_owned())));

        assert!(!is_for_operator(raft::Error::InUse { path }));
        assert!(!is_for_operator(raft::Error::Core("no thread".to_owned())));
        assert!(!is_for_operator(OpenSessionError::Superseded));
        assert!(!is_for_operator("a backend is not there"));
    }

    #[test]
    fn the_words_stay_as_they_were() {
        let error = || raft::Error::Formation("the token is used up".to_owned());
        assert_eq!(classify(error().into()).to_string(), error().to_string());
    }

    #[test]
    fn of_what_ends_a_running_node_only_its_removal_is_for_an_operator() {
        assert!(matches!(failure(&FatalCause::Removed), Failure::ForOperator(_)));
        let failed = FatalCause::LogSync("EIO".to_owned());
        assert_eq!(failure(&failed), Failure::Passing(failed.to_string()));
    }

    #[test]
    fn only_a_restart_cause_restarts_the_process() {
        let restart = FatalCause::Restart("its metadata is damaged".to_owned());
        assert!(RunError::Failed(failure(&restart)).is_restart());
        assert!(RunError::Assemble(failure(&restart).into()).is_restart());
        assert!(!RunError::Failed(Failure::Passing(restart.to_string())).is_restart());
        let quoting = FatalCause::CoreStopped(restart.to_string());
        assert!(!RunError::Failed(failure(&quoting)).is_restart());
    }
}
