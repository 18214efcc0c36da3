//! Keeps the access policy at least as new as each request's view.
//!
//! Each node applies changed settings shortly after they are committed. A request that arrives in between must not use
//! the old policy: a key revoked through another node is rejected here, and a new key is accepted.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use api_s3::port::Error;
use arc_swap::ArcSwap;
use node_common::chain;
use raft::View;
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::access::AccessPolicy;
use crate::metadata::RequestView;
use crate::objects::errors::{state_fault, unavailable};

/// How long a request may wait until settings are read, which takes milliseconds.
const LONGEST_READ: Duration = Duration::from_secs(10);

/// What the settings and users of one revision grant.
#[derive(Debug, Clone)]
pub struct Granted {
    /// See [`View::access_revision`]. 0 is older than any.
    pub revision: u64,
    /// Who may do what.
    pub policy: Arc<dyn AccessPolicy>,
}

/// Reads what the settings in a state grant.
pub trait ReadGranted: fmt::Debug + Send + Sync + 'static {
    /// What they grant. Blocks on the disk.
    ///
    /// # Errors
    /// This node cannot use them.
    fn read(&self, tables: &View) -> Result<Granted, Box<dyn std::error::Error + Send + Sync>>;
}

/// What is granted on this node: by the newest settings that it has seen.
#[derive(Debug)]
pub struct Access {
    newest: ArcSwap<Granted>,
    settings: Arc<dyn ReadGranted>,
    /// The revision that could not be used; 0 where all could. Locked by the one request that reads new settings,
    /// while others wait for what it finds.
    unusable: Mutex<u64>,
}

impl Access {
    /// Begins with what is granted until newer settings are seen.
    pub fn new(settings: Arc<dyn ReadGranted>, granted: Granted) -> Self {
        Self {
            newest: ArcSwap::from_pointee(granted),
            settings,
            unusable: Mutex::new(0),
        }
    }

    /// Who may do what, as far as this node knows.
    pub fn policy(&self) -> Arc<dyn AccessPolicy> {
        Arc::clone(&self.newest.load().policy)
    }

    /// Goes by `granted`, unless newer settings are in use already.
    pub fn renew(&self, granted: Granted) {
        let granted = Arc::new(granted);
        self.newest.rcu(|present| {
            let newer = if present.revision < granted.revision {
                &granted
            } else {
                present
            };
            Arc::clone(newer)
        });
    }

    /// Who may do what, by settings that are no older than those in `view`. One comparison, unless they were changed
    /// just now.
    ///
    /// # Errors
    /// [`Error::Unavailable`] where this node cannot use them: what they have revoked is not known.
    pub async fn as_of(&self, view: &RequestView) -> Result<Arc<dyn AccessPolicy>, Error> {
        match timeout(LONGEST_READ, self.look(view)).await {
            Ok(policy) => policy,
            Err(_) => {
                tracing::error!("the settings of the cluster could not be read within {LONGEST_READ:?}");
                Err(unavailable())
            }
        }
    }

    async fn look(&self, view: &RequestView) -> Result<Arc<dyn AccessPolicy>, Error> {
        let revision = view.tables().access_revision().await.map_err(state_fault)?;
        match self.since(revision) {
            Some(policy) => Ok(policy),
            None => self.read(view, revision).await,
        }
    }

    /// Who may do what, if the settings in use are of this revision or a later one.
    fn since(&self, revision: u64) -> Option<Arc<dyn AccessPolicy>> {
        let newest = self.newest.load();
        (newest.revision >= revision).then(|| Arc::clone(&newest.policy))
    }

    /// Takes over what the settings in `view` grant.
    async fn read(&self, view: &RequestView, revision: u64) -> Result<Arc<dyn AccessPolicy>, Error> {
        let mut unusable = self.unusable.lock().await;
        // The previous lock holder may have loaded the settings or found them unusable. In the second case the node
        // retries in the background, so requests do not.
        if let Some(policy) = self.since(revision) {
            return Ok(policy);
        }
        if *unusable == revision {
            return Err(unavailable());
        }
        let settings = Arc::clone(&self.settings);
        let tables = view.tables().clone();
        let read = raft_time::spawn_blocking(move || settings.read(&tables)).await;
        // The thread panicked, or the process is going down.
        match read.map_err(|_| Error::Internal)? {
            Ok(granted) => {
                self.renew(granted);
                Ok(self.policy())
            }
            Err(error) => {
                *unusable = revision;
                tracing::error!(
                    revision,
                    error = chain(&*error),
                    "rejecting requests: this node cannot apply the cluster settings"
                );
                Err(unavailable())
            }
        }
    }
}
