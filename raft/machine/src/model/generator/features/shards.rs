//! Histories in which a few blobs, some of them compressed, move between whole replicas and shards.

use raft_types::checksum::Crc64;
use raft_types::commands::{AddShards, CommitObject, NewReplica, NewShard, OrderStamp, RetireReplica};
use raft_types::records::{Coding, Compression, Replica, Shard};
use raft_types::{BlobId, Command, IncarnationCounter, SessionId};

use crate::model::generator::action::Action;
use crate::model::generator::choice::some_key;
use crate::model::generator::dice::Dice;
use crate::model::generator::history::History;
use crate::model::generator::written::some_object;

/// The core actions that shards affect. None of them ends a session.
const CORE: &[Action] = &[
    Action::Suspect,
    Action::Suspect,
    Action::Clear,
    Action::AddReplica,
    Action::RemoveReplica,
    Action::EndShortage,
    Action::GiveUp,
    Action::Delete,
    Action::Release,
    Action::Collect,
];

impl History {
    pub(crate) fn run_shard_step(&mut self, dice: &mut Dice) {
        let session = self.senders[0].id;
        let has_blobs = self
            .model
            .blobs_after(None, usize::MAX)
            .iter()
            .any(|(_, record)| record.is_live());
        let choice = if has_blobs { dice.below(16) } else { 0 };
        let commands = match choice {
            0 => vec![self.some_compressed_put(session, dice)],
            1..=4 => vec![self.some_shards(session, dice)],
            5 | 6 => self.retire_whole_replicas(self.some_blob(dice)),
            7..=9 => self.some_retirement(dice).into_iter().collect(),
            _ => {
                let action = dice.one(CORE);
                return self.act(action, *dice, Dice::first());
            }
        };
        for command in commands {
            self.send_first(command);
        }
    }

    fn some_compressed_put(&mut self, session: SessionId, dice: &mut Dice) -> Command {
        let frames = dice
            .pick(&[None, None, Some(vec![1]), Some(vec![2]), Some(vec![1, 1])])
            .flatten();
        let bucket = self.some_bucket(dice);
        let mut written = self.some_written(session, bucket, dice);
        written.blobs.truncate(1);
        written.blobs[0].frame.compression = frames.map(|frames| Compression { frames });
        Command::CommitObject(Box::new(CommitObject {
            bucket,
            key: some_key(dice),
            object: some_object(written.blobs[0].size, dice),
            written,
            conditions: None,
            order: OrderStamp {
                incarnation: IncarnationCounter::FIRST,
                read_index: 0,
                time: self.at.now,
            },
        }))
    }

    /// Consecutive indexes on consecutive backends. A few are invalid.
    fn some_shards(&mut self, session: SessionId, dice: &mut Dice) -> Command {
        let blob = self.some_blob(dice);
        let coding = Coding {
            data: if dice.once_in(16) {
                dice.one(&[1, 12])
            } else {
                dice.one(&[2, 2, 3])
            },
            parity: u8::from(!dice.once_in(30)),
        };
        let stored = self.stored(blob).div_ceil(u64::from(coding.data)) - u64::from(dice.once_in(20));
        let backends = self.model.backends();
        let first = dice.below(12);
        let mut shards = Vec::new();
        for position in first..first + dice.one(&[3, 1, 2, 4, 3, 1, 0]) {
            let index = if dice.once_in(60) {
                coding.shards()
            } else {
                position % coding.shards()
            };
            shards.push(NewShard {
                replica: NewReplica {
                    backend: backends[position % backends.len()].0,
                    ..self.some_replica(session, dice)
                },
                shard: Shard {
                    coding,
                    index: index as u8,
                    stored,
                    crc: Crc64(index as u64),
                },
            });
        }
        Command::AddShards(AddShards { blob, shards })
    }

    fn retire_whole_replicas(&self, blob: BlobId) -> Vec<Command> {
        let replicas = self
            .model
            .blob(blob)
            .into_iter()
            .flat_map(|record| record.replicas);
        replicas
            .filter(|replica| replica.shard.is_none())
            .map(|replica| {
                Command::RetireReplica(RetireReplica {
                    blob,
                    address: replica.address(),
                    keep: Vec::new(),
                })
            })
            .collect()
    }

    fn some_retirement(&self, dice: &mut Dice) -> Option<Command> {
        let (blob, address) = self.some_address(dice)?;
        let replicas = self.model.blob(blob)?.replicas;
        let keep = replicas
            .iter()
            .filter(|_| dice.once_in(6))
            .map(Replica::address)
            .collect();
        Some(Command::RetireReplica(RetireReplica { blob, address, keep }))
    }
}
