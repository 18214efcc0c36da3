//! Known addresses of peers.

use std::collections::HashMap;

use parking_lot::RwLock;
use raft_types::NodeName;

/// Addresses by node name. Sources may disagree or be stale, because a node keeps its identity when its address
/// changes. The dialer tries each in turn and authenticates the responder's name.
#[derive(Debug, Default)]
pub(crate) struct AddressBook {
    entries: RwLock<HashMap<NodeName, [Option<String>; 3]>>,
}

/// Who says where a peer is, in the order in which they are believed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// This node's configuration, the only source of routes that are specific to this node.
    Configuration = 0,
    /// The peer itself, over a stream that proves its name.
    Peer = 1,
    /// The log, as of the last change of members.
    Log = 2,
}

impl AddressBook {
    /// Notes what a source says. An empty address says nothing.
    pub(crate) fn note(&self, name: &NodeName, address: &str, source: Source) {
        let place = source as usize;
        let known = |entries: &HashMap<NodeName, [Option<String>; 3]>| {
            let said = entries.get(name).and_then(|said| said.get(place)?.as_deref());
            said == Some(address)
        };
        if address.is_empty() || known(&self.entries.read()) {
            return;
        }
        let mut entries = self.entries.write();
        let said = entries.entry(name.clone()).or_default();
        if let Some(said) = said.get_mut(place) {
            let before = said.replace(address.to_owned());
            if let Some(before) = before {
                tracing::info!(peer = %name, address, before, ?source, "peer address changed");
            }
        }
    }

    /// The addresses to try, in order; empty if none is known.
    pub(crate) fn addresses(&self, name: &NodeName) -> Vec<String> {
        let mut addresses = Vec::new();
        for address in self.entries.read().get(name).into_iter().flatten().flatten() {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        addresses
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_source_has_its_word_and_of_each_the_newest_counts() {
        let book = AddressBook::default();
        let name = NodeName::new("node-2").unwrap();
        assert!(book.addresses(&name).is_empty());
        book.note(&name, "", Source::Peer);
        assert!(book.addresses(&name).is_empty());
        book.note(&name, "log:1", Source::Log);
        book.note(&name, "peer:1", Source::Peer);
        assert_eq!(book.addresses(&name), ["peer:1", "log:1"]);
        book.note(&name, "configured:1", Source::Configuration);
        book.note(&name, "peer:2", Source::Peer);
        assert_eq!(book.addresses(&name), ["configured:1", "peer:2", "log:1"]);
        book.note(&name, "configured:1", Source::Log);
        assert_eq!(book.addresses(&name), ["configured:1", "peer:2"]);
    }
}
