//! How certain it is that the data can be read. A provider counts as readable until it fails for every node, and only
//! a request shows that it fails.

use std::time::Duration;

use api_admin::proto::Assessment;
use node_common::human::span;
use raft_types::BackendId;

use super::Findings;
use crate::base::census::Census;
use crate::base::service::is_recent;
use crate::handlers::holders::Holders;

#[derive(Default)]
pub(crate) struct Certainty {
    /// The longest time since a provider that counts as readable has responded to this node.
    silence: Option<Duration>,
    /// The blobs that count as readable only on backends that fail for some node.
    doubtful_blobs: u64,
}

impl Certainty {
    /// Adds the figures, and a line of the summary for each.
    pub(crate) fn add_to(&self, assessment: &mut Assessment) {
        assessment.doubtful_blobs = self.doubtful_blobs;
        if self.doubtful_blobs > 0 {
            let line = format!(
                "{} blobs may be unreadable, because their backends are failing",
                self.doubtful_blobs
            );
            assessment.summary.push(line);
        }
        if let Some(silence) = self.silence {
            let millis = u64::try_from(silence.as_millis()).unwrap_or(u64::MAX);
            assessment.provider_silence_ms = Some(millis);
            let line = format!(
                "the providers in use were last seen working up to {} ago",
                span(millis)
            );
            assessment.summary.push(line);
        }
    }
}

impl Findings<'_> {
    /// `counted` are the holders behind `unreadable_blobs`, and `readable` those of them that have failed no probe.
    pub(super) fn certainty_of(&self, census: &Census, counted: &Holders, readable: &Holders) -> Certainty {
        let ids = self.facts.backends.iter().map(|(id, _)| *id);
        let failing: Vec<_> = ids.clone().filter(|id| self.fails_for_a_node(*id)).collect();
        let working = readable.without(&failing);
        let mut certainty = Certainty {
            silence: ids
                .filter(|id| working.is_reachable(*id))
                .filter_map(|id| self.service.backends.provider_silence(id))
                .max(),
            doubtful_blobs: 0,
        };
        for (placement, blobs) in census.placements() {
            if counted.can_read(&placement.layout) && !working.can_read(&placement.layout) {
                certainty.doubtful_blobs += blobs;
            }
        }
        certainty
    }

    fn fails_for_a_node(&self, id: BackendId) -> bool {
        let own = &self.service.backends;
        let is_reported = self.facts.received.iter().any(|(node, received)| {
            *node != self.facts.own.0 && is_recent(received.age) && !received.report.can_use(id)
        });
        is_reported || !own.is_usable(id) || own.hangs(id)
    }
}
