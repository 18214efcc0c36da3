//! Runs one history on both the state machine and the model.

use bytes::Bytes;
use raft_types::commands::{
    ActivateBackend, AttachBackend, BeginLife, BindCluster, BoundNode, CreateBucket, MemberChange, OpenEpoch,
    OpenSession, UploadTarget,
};
use raft_types::records::StorageClass;
use raft_types::{
    BackendNonce, BootNonce, ClusterId, Command, DiskId, EncryptionDomain, Envelope, FeatureLevel,
    IncarnationCounter, MillisUtc, NodeId, Outcome, Proposal, Record, Rejection, SessionId,
};

use super::dice::Dice;
use crate::apply::EntryContext;
use crate::memory::MemoryTables;
use crate::model::Model;
use crate::transaction::Transaction;

/// A session as its node sees it.
#[derive(Clone, Debug)]
pub(crate) struct Sender {
    pub(crate) id: SessionId,
    /// The number that is given to its next command.
    pub(crate) next: u64,
}

pub(crate) struct History {
    pub(crate) model: Model,
    pub(crate) tables: MemoryTables,
    pub(crate) at: EntryContext,
    /// All sessions that were ever opened.
    pub(crate) senders: Vec<Sender>,
    /// Commands that have a number and are still under way.
    pub(crate) held: Vec<Envelope>,
    /// Everything that was applied.
    pub(crate) log: Vec<(EntryContext, Envelope)>,
    /// All uploads that were ever asked for.
    pub(crate) targets: Vec<UploadTarget>,
    /// The class of new uploads.
    pub(crate) upload_class: StorageClass,
    pub(crate) drawn: u64,
    /// What was proposed, and what became of it.
    pub(crate) seen: Vec<(&'static str, Outcome)>,
    /// Runs after every command. The dice choose the arguments of its queries.
    check: fn(&History, &mut Dice),
}

impl History {
    /// Three nodes, sessions and epochs of two of them, two active backends and one bucket.
    pub(crate) fn new(check: fn(&History, &mut Dice)) -> Self {
        let at = EntryContext {
            term: 1,
            index: 0,
            position: 0,
            now: MillisUtc(1_000_000),
        };
        let mut history = History {
            model: Model::new(),
            tables: MemoryTables::new(),
            at,
            senders: Vec::new(),
            held: Vec::new(),
            log: Vec::new(),
            targets: Vec::new(),
            upload_class: StorageClass::Standard,
            drawn: 0,
            seen: Vec::new(),
            check,
        };
        assert_eq!(history.propose(Proposal::BindCluster(bind())), Outcome::Done);
        for node in [1, 2] {
            history.open_session(NodeId(node), 1, BootNonce([1; 16]));
        }
        for name in ["one", "two"] {
            history.send_first(attach(name));
        }
        for (backend, _) in history.model.backends() {
            let readers = history.model.sessions().into_iter().map(|(id, _)| id).collect();
            history.send_first(Command::ActivateBackend(ActivateBackend { backend, readers }));
        }
        history.send_first(create_bucket("bucket"));
        history
    }

    /// The next entry.
    pub(crate) fn advance(&mut self, millis: u64) {
        self.at.index += 1;
        self.at.position = 0;
        self.at.now = self.at.now.plus_millis(millis);
    }

    /// Applies an envelope to the state machine and the model, compares the outcomes and runs the check.
    pub(crate) fn apply(&mut self, envelope: &Envelope, dice: &mut Dice) -> Outcome {
        let place = |at: &EntryContext| (at.index, at.position);
        let is_later = |(at, _): &(EntryContext, Envelope)| place(at) < place(&self.at);
        assert!(
            self.log.last().is_none_or(is_later),
            "no two commands have one place"
        );
        let mut transaction = Transaction::new(&self.tables);
        let applied = crate::apply_command(&mut transaction, &self.at, envelope.encode()).unwrap();
        let writes: Vec<_> = transaction.into_writes().collect();
        self.tables.write(writes);
        let expected = self.model.execute(&self.at, envelope);
        assert_eq!(
            plain(&applied.outcome),
            plain(&expected),
            "outcome of {envelope:?}"
        );
        self.log.push((self.at, envelope.clone()));
        self.seen.push((name_of(envelope), expected.clone()));
        (self.check)(self, dice);
        expected
    }

    fn propose(&mut self, proposal: Proposal) -> Outcome {
        self.advance(10);
        self.apply(&Envelope::new(proposal), &mut Dice::first())
    }

    /// Sends a command of the first session that is open, and returns what became of it.
    pub(crate) fn send_first(&mut self, command: Command) -> Outcome {
        let is_open = |sender: &&mut Sender| {
            self.model
                .session(sender.id)
                .is_some_and(|session| session.seal.is_none())
        };
        let sender = self.senders.iter_mut().find(is_open).unwrap();
        let envelope = Envelope::numbered(sender.id, sender.next, sender.next, command);
        sender.next += 1;
        self.advance(10);
        self.apply(&envelope, &mut Dice::first())
    }

    /// Opens a session and an epoch of it.
    pub(crate) fn open_session(&mut self, node: NodeId, boot: u64, nonce: BootNonce) {
        let open = Proposal::OpenSession(OpenSession { node, boot, nonce });
        let outcome = self.propose(open);
        self.note_session(&outcome);
        let sender = self.senders.last_mut().unwrap();
        let envelope = Envelope::numbered(sender.id, sender.next, 1, Command::OpenEpoch(OpenEpoch {}));
        sender.next += 1;
        self.advance(10);
        self.apply(&envelope, &mut Dice::first());
    }

    /// The next life, of one node, with a session and an epoch.
    pub(crate) fn begin_life(&mut self, name: &str, disk: DiskId) {
        let after = self.model.identity().unwrap().incarnation.counter;
        let begin = Proposal::BeginLife(BeginLife {
            after,
            // Lives that this state has never heard of may have been in between.
            counter: IncarnationCounter(after.0 + 1 + u32::from(disk == DiskId([1; 16]))),
            tag: self.draw(),
            node: BoundNode {
                name: name.parse().unwrap(),
                disk,
            },
        });
        let Outcome::NodeRegistered(node) = self.propose(begin) else {
            panic!("no life")
        };
        assert_eq!(self.model.nodes().len(), 1);
        assert!(
            self.model
                .sessions()
                .iter()
                .all(|(_, session)| session.seal.is_some())
        );
        self.open_session(node, 1, BootNonce([1; 16]));
    }

    /// A session that was not known yet may send from now on.
    pub(crate) fn note_session(&mut self, outcome: &Outcome) {
        if let Outcome::SessionOpened(id) = outcome
            && self.senders.iter().all(|sender| sender.id != *id)
        {
            self.senders.push(Sender { id: *id, next: 1 });
        }
    }

    pub(crate) fn draw(&mut self) -> u64 {
        self.drawn += 1;
        self.drawn
    }
}

/// An outcome without the texts that are for people.
pub(crate) fn plain(outcome: &Outcome) -> Outcome {
    match outcome {
        Outcome::Rejected(Rejection::Malformed(_)) => Outcome::Rejected(Rejection::malformed("")),
        other => other.clone(),
    }
}

fn name_of(envelope: &Envelope) -> &'static str {
    match &envelope.proposal {
        Proposal::BindCluster(_) => "BindCluster",
        Proposal::OpenSession(_) => "OpenSession",
        Proposal::BeginLife(_) => "BeginLife",
        Proposal::Adopt(_) => "Adopt",
        Proposal::Member(MemberChange::Join(_)) => "Join",
        Proposal::Member(MemberChange::Remove(_)) => "Remove",
        Proposal::Numbered(numbered) => numbered.command.name(),
    }
}

pub(crate) fn bind() -> BindCluster {
    let node = |number: u8| BoundNode {
        name: format!("node-{number}").parse().unwrap(),
        disk: DiskId([number; 16]),
    };
    BindCluster {
        cluster: ClusterId([1; 16]),
        tag: 42,
        domain: EncryptionDomain([2; 16]),
        nodes: vec![node(1), node(2), node(3)],
        feature_level: Some(FeatureLevel::OLDEST),
    }
}

pub(crate) fn attach(name: &str) -> Command {
    Command::AttachBackend(AttachBackend {
        name: name.parse().unwrap(),
        kind: "memory".to_owned(),
        spec: Bytes::from_static(b"{}"),
        prefix: "p".to_owned(),
        nonce: BackendNonce([7; 16]),
    })
}

pub(crate) fn create_bucket(name: &str) -> Command {
    Command::CreateBucket(CreateBucket {
        name: name.parse().unwrap(),
        owner: "alice".parse().unwrap(),
    })
}
