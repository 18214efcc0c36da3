//! Applies the leader's pace to a transfer, on whichever node it runs.

use std::io;

use super::remote::LeaderLink;
use super::urgent::UrgentWork;
use crate::jobs::Shared;
use crate::pace::Worker;

pub(super) enum Pacer<'a> {
    /// On the leader. Does not pause while the job has urgent work.
    Local {
        worker: Worker,
        urgent: Option<&'a UrgentWork>,
    },
    /// On another node. The leader passes the reported bytes through its own pacer before it responds.
    Remote(&'a LeaderLink),
}

impl<'a> Pacer<'a> {
    pub(super) fn local(shared: &Shared, urgent: Option<&'a UrgentWork>) -> Self {
        let worker = shared.backends.pace().worker();
        Self::Local { worker, urgent }
    }

    /// Waits until `bytes` more may be moved. Fails only if the connection to the leader does.
    pub(super) async fn admit(&self, bytes: u64) -> io::Result<()> {
        if let Self::Remote(leader) = self {
            return leader.admit(bytes).await;
        }
        // A report without bytes follows a commit, which is not paced.
        if bytes > 0
            && let Some(worker) = self.paced_worker()
        {
            worker.admit(bytes).await;
        }
        Ok(())
    }

    /// Pauses for the work since the last pause.
    pub(super) async fn finish(&self) {
        if let Some(worker) = self.paced_worker() {
            worker.finish().await;
        }
    }

    fn paced_worker(&self) -> Option<&Worker> {
        match self {
            Self::Local { worker, urgent } if !urgent.is_some_and(UrgentWork::exists) => Some(worker),
            _ => None,
        }
    }
}
