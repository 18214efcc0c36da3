//! Conversion between openraft types and wire messages.

use openraft::EntryPayload;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest as Transfer,
    VoteRequest as AskForVote, VoteResponse,
};
use prost::Message;

use super::{
    AppendReply, AppendRequest, Ballot, BallotChanged, Blank, Entry, LogId, Malformed, Matching, NotFlushed,
    TransferLeaderReply, TransferLeaderRequest, VoteReply, VoteRequest, append_reply, entry,
    transfer_leader_reply,
};
use crate::consensus::{self, Proposal, StoredMembershipRow, TypeConfig, Vote, log_id, term_of};

impl From<consensus::LogId> for LogId {
    fn from(id: consensus::LogId) -> Self {
        Self {
            term: term_of(&id),
            index: id.index(),
        }
    }
}

impl From<LogId> for consensus::LogId {
    fn from(id: LogId) -> Self {
        log_id(id.term, id.index)
    }
}

impl From<&Vote> for Ballot {
    fn from(vote: &Vote) -> Self {
        Self {
            term: vote.leader_id.term,
            node: vote.leader_id.voted_for,
            committed: vote.committed,
        }
    }
}

impl From<Ballot> for Vote {
    fn from(ballot: Ballot) -> Self {
        if ballot.committed {
            Vote::new_committed(ballot.term, ballot.node)
        } else {
            Vote::new(ballot.term, ballot.node)
        }
    }
}

/// A ballot that must be there.
pub(crate) fn vote(ballot: Option<Ballot>) -> Result<Vote, Malformed> {
    ballot.map(Vote::from).ok_or(Malformed("ballot is missing"))
}

impl From<&consensus::Entry> for Entry {
    fn from(entry: &consensus::Entry) -> Self {
        let payload = match &entry.payload {
            EntryPayload::Blank => entry::Payload::Blank(Blank {}),
            EntryPayload::Normal(proposal) => entry::Payload::Commands(proposal.0.clone()),
            EntryPayload::Membership(membership) => {
                let row = StoredMembershipRow::of(None, membership);
                entry::Payload::Membership(row.encode_to_vec().into())
            }
        };
        Self {
            id: Some(entry.log_id.into()),
            payload: Some(payload),
        }
    }
}

impl TryFrom<Entry> for consensus::Entry {
    type Error = Malformed;

    fn try_from(entry: Entry) -> Result<Self, Malformed> {
        let payload = match entry.payload.ok_or(Malformed("an entry has no payload"))? {
            entry::Payload::Blank(Blank {}) => EntryPayload::Blank,
            entry::Payload::Commands(commands) => EntryPayload::Normal(Proposal(commands)),
            entry::Payload::Membership(row) => {
                let membership = StoredMembershipRow::decode(row)
                    .ok()
                    .and_then(|row| row.membership().ok())
                    .ok_or(Malformed("cannot decode the membership of an entry"))?;
                EntryPayload::Membership(membership)
            }
        };
        Ok(Self {
            log_id: entry.id.ok_or(Malformed("an entry has no id"))?.into(),
            payload,
        })
    }
}

impl From<AppendEntriesRequest<TypeConfig>> for AppendRequest {
    fn from(request: AppendEntriesRequest<TypeConfig>) -> Self {
        Self {
            header: None,
            leader: Some((&request.vote).into()),
            previous: request.prev_log_id.map(Into::into),
            entries: request.entries.iter().map(Into::into).collect(),
            committed: request.leader_commit.map(Into::into),
        }
    }
}

impl TryFrom<AppendRequest> for AppendEntriesRequest<TypeConfig> {
    type Error = Malformed;

    fn try_from(request: AppendRequest) -> Result<Self, Malformed> {
        let prev_log_id: Option<consensus::LogId> = request.previous.map(Into::into);
        let mut next = prev_log_id.map_or(0, |id| id.index().saturating_add(1));
        let mut entries = Vec::with_capacity(request.entries.len());
        for entry in request.entries {
            let entry = consensus::Entry::try_from(entry)?;
            // openraft takes it for granted.
            if entry.log_id.index() != next {
                return Err(Malformed("entries are not consecutive"));
            }
            next = next.saturating_add(1);
            entries.push(entry);
        }
        Ok(Self {
            vote: vote(request.leader)?,
            prev_log_id,
            entries,
            leader_commit: request.committed.map(Into::into),
        })
    }
}

impl From<AppendResult<TypeConfig>> for AppendReply {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        let result = match result {
            Ok(id) => append_reply::Result::Matching(Matching {
                id: id.map(Into::into),
            }),
            // Without the hint, the leader finds the common prefix by binary search.
            Err(AppendError::Conflict { log_id, hint: _ }) => append_reply::Result::Conflict(log_id.into()),
            Err(AppendError::HigherVote(vote)) => append_reply::Result::Higher((&vote).into()),
        };
        Self { result: Some(result) }
    }
}

impl TryFrom<AppendReply> for AppendResult<TypeConfig> {
    type Error = Malformed;

    fn try_from(reply: AppendReply) -> Result<Self, Malformed> {
        Ok(match reply.result.ok_or(Malformed("append response is empty"))? {
            append_reply::Result::Matching(Matching { id }) => Ok(id.map(Into::into)),
            append_reply::Result::Conflict(id) => Err(AppendError::Conflict {
                log_id: id.into(),
                hint: None,
            }),
            append_reply::Result::Higher(ballot) => Err(AppendError::HigherVote(ballot.into())),
        })
    }
}

impl From<AskForVote<TypeConfig>> for VoteRequest {
    fn from(request: AskForVote<TypeConfig>) -> Self {
        Self {
            header: None,
            candidate: Some((&request.vote).into()),
            last: request.last_log_id.map(Into::into),
            leadership_transfer: request.leadership_transfer_from.is_some(),
            transfer_from: request.leadership_transfer_from.as_ref().map(Into::into),
        }
    }
}

impl TryFrom<VoteRequest> for AskForVote<TypeConfig> {
    type Error = Malformed;

    fn try_from(request: VoteRequest) -> Result<Self, Malformed> {
        let mut decoded = Self::new(vote(request.candidate)?, request.last.map(Into::into));
        decoded.leadership_transfer_from = request.transfer_from.map(Vote::from);
        Ok(decoded)
    }
}

impl From<VoteResponse<TypeConfig>> for VoteReply {
    fn from(response: VoteResponse<TypeConfig>) -> Self {
        Self {
            ballot: Some((&response.vote).into()),
            granted: response.vote_granted,
            last: response.last_log_id.map(Into::into),
        }
    }
}

impl TryFrom<VoteReply> for VoteResponse<TypeConfig> {
    type Error = Malformed;

    fn try_from(reply: VoteReply) -> Result<Self, Malformed> {
        let last = reply.last.map(Into::into);
        Ok(Self::new(vote(reply.ballot)?, last, reply.granted))
    }
}

impl From<&Transfer<TypeConfig>> for TransferLeaderRequest {
    fn from(request: &Transfer<TypeConfig>) -> Self {
        Self {
            header: None,
            from_leader: Some(request.from_leader().into()),
            to: *request.to_node_id(),
            last: request.last_log_id().copied().map(Into::into),
        }
    }
}

impl TryFrom<TransferLeaderRequest> for Transfer<TypeConfig> {
    type Error = Malformed;

    fn try_from(request: TransferLeaderRequest) -> Result<Self, Malformed> {
        let last = request.last.map(Into::into);
        Ok(Self::new(vote(request.from_leader)?, request.to, last))
    }
}

/// The answer to a transfer of leadership.
pub(crate) type Transferred = Result<(), TransferLeaderError<TypeConfig>>;

impl From<Transferred> for TransferLeaderReply {
    fn from(answer: Transferred) -> Self {
        let refusal = answer.err().map(|error| match error {
            TransferLeaderError::VoteChanged { expected, actual } => {
                transfer_leader_reply::Refusal::Changed(BallotChanged {
                    expected: Some((&expected).into()),
                    actual: Some((&actual).into()),
                })
            }
            TransferLeaderError::LogNotFlushed { expected, actual } => {
                transfer_leader_reply::Refusal::NotFlushed(NotFlushed {
                    expected: expected.map(Into::into),
                    actual: actual.map(Into::into),
                })
            }
        });
        Self { refusal }
    }
}

impl TryFrom<TransferLeaderReply> for Transferred {
    type Error = Malformed;

    fn try_from(reply: TransferLeaderReply) -> Result<Self, Malformed> {
        Ok(match reply.refusal {
            None => Ok(()),
            Some(transfer_leader_reply::Refusal::Changed(changed)) => Err(TransferLeaderError::VoteChanged {
                expected: vote(changed.expected)?,
                actual: vote(changed.actual)?,
            }),
            Some(transfer_leader_reply::Refusal::NotFlushed(flushed)) => {
                Err(TransferLeaderError::LogNotFlushed {
                    expected: flushed.expected.map(Into::into),
                    actual: flushed.actual.map(Into::into),
                })
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::consensus::{Membership, Peer};

    fn request(previous: Option<u64>, indexes: &[u64]) -> AppendEntriesRequest<TypeConfig> {
        let nodes = BTreeMap::from([(1, Peer::default()), (2, Peer::default())]);
        let membership = Membership::new(vec![BTreeSet::from([1])], nodes).unwrap();
        let payloads = [
            EntryPayload::Blank,
            EntryPayload::Normal(Proposal("commands".into())),
            EntryPayload::Membership(membership),
        ];
        let entries = indexes.iter().zip(payloads.into_iter().cycle());
        AppendEntriesRequest {
            vote: Vote::new_committed(7, 3),
            prev_log_id: previous.map(|index| log_id(6, index)),
            entries: entries
                .map(|(index, payload)| consensus::Entry {
                    log_id: log_id(7, *index),
                    payload,
                })
                .collect(),
            leader_commit: Some(log_id(6, 8)),
        }
    }

    fn there_and_back(
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendEntriesRequest<TypeConfig>, Malformed> {
        let bytes = AppendRequest::from(request).encode_to_vec();
        AppendRequest::decode(&bytes[..]).unwrap().try_into()
    }

    #[test]
    fn requests_with_entries_of_every_kind_survive_the_wire() {
        for (previous, indexes) in [
            (None, &[][..]),
            (None, &[0, 1, 2]),
            (Some(9), &[]),
            (Some(9), &[10, 11, 12, 13]),
        ] {
            let sent = request(previous, indexes);
            let received = there_and_back(sent.clone()).unwrap();
            assert_eq!(format!("{received:?}"), format!("{sent:?}"));
            assert_eq!(received.entries, sent.entries);
        }
    }

    #[test]
    fn entries_that_leave_a_gap_are_refused() {
        for (previous, indexes) in [
            (None, &[1][..]),
            (Some(9), &[11]),
            (Some(9), &[10, 12]),
            (Some(9), &[9]),
        ] {
            assert!(
                there_and_back(request(previous, indexes)).is_err(),
                "{previous:?} {indexes:?}"
            );
        }
    }

    #[test]
    fn answers_survive_the_wire() {
        let results: [AppendResult<TypeConfig>; 4] = [
            Ok(None),
            Ok(Some(log_id(0, 0))),
            Err(AppendError::Conflict {
                log_id: log_id(3, 8),
                hint: None,
            }),
            Err(AppendError::HigherVote(Vote::new(9, 2))),
        ];
        for sent in results {
            let bytes = AppendReply::from(sent.clone()).encode_to_vec();
            let received = AppendReply::decode(&bytes[..]).unwrap().try_into();
            assert_eq!(received, Ok(sent));
        }
        assert!(AppendResult::<TypeConfig>::try_from(AppendReply::default()).is_err());

        let transferred: [Transferred; 3] = [
            Ok(()),
            Err(TransferLeaderError::VoteChanged {
                expected: Vote::new_committed(1, 1),
                actual: Vote::new(2, 2),
            }),
            Err(TransferLeaderError::LogNotFlushed {
                expected: Some(log_id(1, 2)),
                actual: None,
            }),
        ];
        for sent in transferred {
            let bytes = TransferLeaderReply::from(sent.clone()).encode_to_vec();
            let received = TransferLeaderReply::decode(&bytes[..]).unwrap().try_into();
            assert_eq!(received, Ok(sent));
        }
    }

    #[test]
    fn vote_request_carries_a_transfer_as_flag_and_ballot() {
        let old_leader = Vote::new_committed(4, 1);
        let mut request = AskForVote::new(Vote::new(6, 2), Some(log_id(4, 9)));
        let ordinary = VoteRequest::from(request.clone());
        assert!(!ordinary.leadership_transfer);
        assert_eq!(
            AskForVote::<TypeConfig>::try_from(ordinary).as_ref(),
            Ok(&request)
        );

        request.leadership_transfer_from = Some(old_leader);
        let transfer = VoteRequest::from(request.clone());
        assert!(transfer.leadership_transfer);
        assert_eq!(AskForVote::<TypeConfig>::try_from(transfer), Ok(request));
    }

    #[test]
    fn a_message_without_its_ballot_is_refused() {
        assert!(AppendEntriesRequest::try_from(AppendRequest::default()).is_err());
        assert!(AskForVote::<TypeConfig>::try_from(VoteRequest::default()).is_err());
        assert!(VoteResponse::try_from(VoteReply::default()).is_err());
        assert!(Transfer::try_from(TransferLeaderRequest::default()).is_err());
    }
}
