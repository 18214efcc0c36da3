//! Matches the configured webhooks with their cursors in the event queue.

use node_common::Webhook;
use raft_machine::{Fault, ReadTables, queries};
use raft_types::Feature;
use raft_types::commands::AdvanceEvents;
use raft_types::records::{EventCursor, EventQueueRecord};
use sha2::{Digest as _, Sha256};

pub(crate) struct EventCursors {
    pub(crate) queue: EventQueueRecord,
    /// Below feature level 6, webhooks that share a URL are told apart by their order.
    has_stable_names: bool,
}

impl EventCursors {
    pub(crate) fn read(tables: &impl ReadTables) -> Result<Self, Fault> {
        Ok(Self {
            queue: queries::event_queue(tables)?,
            has_stable_names: queries::has_feature(tables, Feature::StableEventCursors)?,
        })
    }

    /// The name of each webhook's cursor. Secret, because a URL's path may hold a token.
    pub(crate) fn names(&self, webhooks: &[Webhook]) -> Vec<String> {
        if !self.has_stable_names {
            return webhooks.iter().map(|webhook| webhook.name.clone()).collect();
        }
        let mut names: Vec<String> = Vec::new();
        for webhook in webhooks {
            let stem = format!("{}#{}", base_url(&webhook.name), fingerprint(webhook));
            let duplicates = names.iter().filter(|name| name.starts_with(&stem)).count();
            names.push(format!("{stem}-{duplicates}"));
        }
        names
    }

    /// The command after which exactly these cursors exist.
    ///
    /// A new cursor continues from the slowest removed one with the same base URL, so that neither a changed query or
    /// filter nor a raised feature level loses an event.
    pub(crate) fn reconcile(&self, names: &[String]) -> AdvanceEvents {
        let cursors = &self.queue.cursors;
        let removed: Vec<_> = cursors
            .iter()
            .filter(|cursor| !names.contains(&cursor.endpoint))
            .collect();
        let mut command = AdvanceEvents {
            remove: removed.iter().map(|cursor| cursor.endpoint.clone()).collect(),
            ..AdvanceEvents::default()
        };
        for name in names {
            if cursors.iter().any(|cursor| cursor.endpoint == *name) {
                continue;
            }
            command.add.push(name.clone());
            let replaced = removed
                .iter()
                .filter(|cursor| base_url(&cursor.endpoint) == base_url(name));
            if let Some(next) = replaced.map(|cursor| cursor.next).min() {
                command.advance.push(EventCursor {
                    endpoint: name.clone(),
                    next,
                });
            }
        }
        command
    }
}

/// The URL without its query.
fn base_url(name: &str) -> &str {
    name.split_once('#').map_or(name, |(url, _)| url)
}

fn fingerprint(webhook: &Webhook) -> String {
    let identity = serde_json::json!([webhook.url.query(), webhook.prefix, webhook.events]);
    hex::encode(&Sha256::digest(identity.to_string())[..8])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raised_level_keeps_the_position() {
        let url = "https://hooks.test/events";
        let webhooks = [Webhook {
            name: url.to_owned(),
            url: url.parse().unwrap(),
            events: Vec::new(),
            prefix: String::new(),
            secret: None,
            timeout: std::time::Duration::ZERO,
            max_retries: None,
        }];
        let mut cursors = EventCursors {
            queue: EventQueueRecord::default(),
            has_stable_names: false,
        };
        cursors.queue.cursors.push(EventCursor {
            endpoint: url.to_owned(),
            next: 7,
        });
        assert_eq!(
            cursors.reconcile(&cursors.names(&webhooks)),
            AdvanceEvents::default()
        );

        cursors.has_stable_names = true;
        let command = cursors.reconcile(&cursors.names(&webhooks));
        assert_eq!(command.remove, [url]);
        assert_eq!(command.advance[0].endpoint, command.add[0]);
        assert_eq!(command.advance[0].next, 7);
    }
}
