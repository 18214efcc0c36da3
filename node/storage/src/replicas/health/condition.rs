//! How a backend responds to this node: the part of its view that needs no metadata.

use std::sync::atomic::Ordering;
use std::time::Duration;

use node_backend::breaker::Outlook;
use node_backend::s3::ProviderResponse;
use node_backend::{ErrorKind, Operation};
use node_common::findings::{Code, Finding};
use node_planner::{Availability, Health};
use raft::View;
use raft_machine::queries;
use raft_types::{BackendId, BackendName};

use crate::replicas::attach::AttachError;
use crate::replicas::attached::{AttachedBackend, Backends};

const CHECK_PROVIDER: &str = "check the provider and the network";

#[derive(Clone, Copy, Debug)]
pub struct Condition {
    pub reads: Health,
    pub writes: Availability,
    /// Whether the last identity check was denied, as at a download cap, and no read has succeeded since.
    pub refuses_key: bool,
    /// Whether it is a provider that keeps denying writes or is full, although reads work.
    pub refuses_writes: bool,
    /// Whether it keeps refusing writes for lack of space, although reads work.
    pub is_full: bool,
    /// Whether `writes` is lowered after such a refusal, and not by an outage.
    pub is_avoided_as_full: bool,
    /// Whether it is a slow provider or disk, or the disk of a silent node.
    pub is_slow: bool,
}

impl Condition {
    /// Whether the backend is not known to be down.
    pub fn is_reachable(&self) -> bool {
        self.reads.availability != Availability::Down
    }

    fn down_for(time: Duration) -> Self {
        Self {
            reads: Health {
                availability: Availability::Down,
                away_for: Some(time),
                latency: None,
            },
            writes: Availability::Down,
            refuses_key: false,
            refuses_writes: false,
            is_full: false,
            is_avoided_as_full: false,
            is_slow: false,
        }
    }
}

impl Backends {
    /// An unattached backend, or one whose identity is wrong or unreadable, is down. A slow one is at best doubted.
    pub fn condition(&self, id: BackendId) -> Condition {
        let Some(attached) = self.get(id) else {
            let refuses_key = self
                .denied_attachment
                .lock()
                .values()
                .any(|(denied, _)| *denied == id);
            return Condition {
                refuses_key,
                ..Condition::down_for(self.unattached_for(id))
            };
        };
        let was_denied = attached.was_denied.load(Ordering::Relaxed);
        if let Some(time) = attached.not_ours_for().or_else(|| attached.unreadable_for()) {
            return Condition {
                refuses_key: was_denied,
                ..Condition::down_for(time)
            };
        }
        let reading = attached.circuit.reading();
        let provider = attached.provider.lock();
        let is_slow = self.is_avoided(id) || (provider.is_slow() && self.is_provider(&attached));
        let refuses_writes =
            provider.refuses_writes() && reading.reads != Outlook::Bad && self.is_provider(&attached);
        let mut writes = reading.writes;
        if refuses_writes && provider.is_demoted_for_refusals() {
            writes = writes.max(Outlook::Doubtful);
        }
        let responds = reading.reads != Outlook::Bad;
        // One slow read must not divert writes, whose replicas would stay where they went.
        let mut reads = reading.reads;
        if provider.has_stalled() && self.is_provider(&attached) {
            reads = reads.max(Outlook::Doubtful);
        }
        let availability = |outlook: Outlook| match outlook {
            Outlook::Good if !is_slow => Availability::Up,
            Outlook::Good | Outlook::Doubtful => Availability::Doubted,
            Outlook::Bad => Availability::Down,
        };
        Condition {
            reads: Health {
                availability: availability(reads),
                away_for: reading.open_for,
                latency: reading.latency,
            },
            writes: availability(writes),
            refuses_key: was_denied,
            refuses_writes,
            is_full: responds && provider.stays_full(|| self.is_provider(&attached)),
            is_avoided_as_full: responds && provider.was_full() && writes != Outlook::Good,
            is_slow,
        }
    }

    /// Notes whether an attachment has failed because the backend refuses its key or cannot be read.
    pub fn note_attach_error(&self, view: &View, name: &BackendName, error: &AttachError) {
        self.note_outage_cause(view, name, error);
        // The circuit breaker decides about a backend that the network does not reach.
        if let AttachError::Backend { source, .. } = error
            && (matches!(source.kind(), ErrorKind::Corrupt { .. }) || self.policy().is_local(name))
            && let Some(attached) = self.all().iter().find(|one| **one.backend.name() == *name)
        {
            let mut since = attached.unreadable_since.lock();
            since.get_or_insert_with(raft_time::monotonic);
        }
        if let AttachError::Backend { source, .. } = error
            && matches!(source.kind(), ErrorKind::Denied)
            && source.operation() != Operation::Put
            && source.budget_refusal().is_none()
            && let Ok(Some((id, _))) = queries::backend_by_name(view, name)
        {
            let response = ProviderResponse::of(source);
            self.denied_attachment.lock().insert(name.clone(), (id, response));
        } else {
            self.denied_attachment.lock().remove(name);
        }
    }

    /// Names the providers that are slow, or refuse or fail requests, with their last error codes.
    pub(crate) fn provider_problem(&self) -> Option<Finding> {
        let policy = self.policy();
        let all = self.all();
        let mut problems = Vec::new();
        let mut names = Vec::new();
        for name in policy.providers() {
            let problem = match all.iter().find(|attached| **attached.backend.name() == *name) {
                Some(attached) => self.problem_of(attached),
                None => {
                    let denied = self.denied_attachment.lock();
                    denied
                        .get(name)
                        .map(|(_, response)| refuses_reads(response.as_ref()))
                }
            };
            if let Some(problem) = problem {
                problems.push(format!("provider {name} {problem}"));
                names.push(name.to_string());
            }
        }
        (!problems.is_empty())
            .then(|| Finding::new(Code::ProviderFailing, problems.join("; ")).about_backends(names))
    }

    pub(crate) fn providers_refusing_reads(&self) -> Vec<BackendId> {
        let all = self.all().into_iter();
        all.filter(|attached| self.is_provider(attached) && self.condition(attached.id).refuses_key)
            .map(|attached| attached.id)
            .collect()
    }

    /// The backends that keep refusing this node's writes for lack of space.
    pub(crate) fn refusing_as_full(&self) -> Vec<BackendId> {
        let ids = self.all().into_iter().map(|attached| attached.id);
        ids.filter(|id| self.condition(*id).is_full).collect()
    }

    fn problem_of(&self, attached: &AttachedBackend) -> Option<String> {
        let condition = self.condition(attached.id);
        let succeeded_at = attached.circuit.succeeded_at();
        let provider = attached.provider.lock();
        let has_failed_check = provider
            .check_failed_at
            .is_some_and(|failed_at| failed_at > succeeded_at);
        if condition.refuses_key {
            Some(refuses_reads(provider.read_error.as_ref()))
        } else if condition.refuses_writes {
            let advice = "check its storage cap and the key's permissions";
            Some(describe("refuses writes", provider.refusal.as_ref(), advice))
        } else if let Some(response) = provider.read_error.as_ref().filter(|_| !condition.is_reachable()) {
            Some(describe("fails reads", Some(response), CHECK_PROVIDER))
        } else if has_failed_check && !condition.is_reachable() {
            Some(describe("does not respond", None, CHECK_PROVIDER))
        } else if provider.hangs() {
            Some(describe("does not respond to reads", None, CHECK_PROVIDER))
        } else if let Some(response) = provider.repeated_write_error() {
            Some(describe("fails writes", Some(response), CHECK_PROVIDER))
        } else {
            let is_slow = "is slow, so other backends are preferred";
            condition.is_slow.then(|| describe(is_slow, None, CHECK_PROVIDER))
        }
    }

    pub(crate) fn is_provider(&self, attached: &AttachedBackend) -> bool {
        self.policy()
            .providers()
            .any(|name| *name == **attached.backend.name())
    }
}

fn refuses_reads(response: Option<&ProviderResponse>) -> String {
    let advice = "check its download cap, the account, and the key's credentials and permissions";
    describe("refuses reads", response, advice)
}

/// `usual_advice` applies unless the response points to another cause.
fn describe(problem: &str, response: Option<&ProviderResponse>, usual_advice: &str) -> String {
    match response {
        Some(response) => format!(
            "{problem} with {response}: {}",
            response.advice().unwrap_or(usual_advice)
        ),
        None => format!("{problem}: {usual_advice}"),
    }
}
