//! Invariants that hold for every state between two commands.
//!
//! Each invariant has an id, a description and a check over all rows. The checks scan the whole state, so they are
//! meant for tests and offline inspection; `apply` never runs them. If `apply` itself encounters a violation, it
//! rejects the command and records an incident row.

mod blobs;
mod classes;
mod documents;
mod feed;
mod history;
mod named_keys;
mod names;
mod objects;
mod replication;
mod sessions;
mod world;

use crate::fault::Fault;
use crate::port::ReadTables;
pub use world::World;

/// One invariant.
#[derive(Clone, Copy, Debug)]
pub struct Invariant {
    /// Its id, as it stands in documents and reports.
    pub id: &'static str,
    /// What holds.
    pub sentence: &'static str,
    /// Finds where it does not: one text per violation.
    pub check: fn(&World) -> Vec<String>,
}

/// A broken invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Id of the invariant.
    pub id: &'static str,
    /// What was found, with the ids concerned.
    pub detail: String,
}

/// The invariants over a [`World`], which lacks bucket history. Use [`violations`] for a state that may have any.
pub const ALL: &[Invariant] = &[
    Invariant {
        id: "I1",
        sentence: "the reference count of a blob or manifest equals the number of rows that refer to it, also per class",
        check: blobs::i1_references_equal_rows,
    },
    Invariant {
        id: "I2",
        sentence: "an attempt is in the garbage table if and only if its blob's row lists it as removing",
        check: blobs::i2_garbage_equals_removing,
    },
    Invariant {
        id: "I3",
        sentence: "derived counters match the rows that they count",
        check: blobs::i3_counters_equal_rows,
    },
    Invariant {
        id: "I4",
        sentence: "the current version is the newest entry of its key, and a key without one has a delete \
                   marker as its newest entry or no entry",
        check: objects::i4_current_is_newest,
    },
    Invariant {
        id: "I5",
        sentence: "a key has at most one null version, which has a pointer if and only if it is noncurrent",
        check: objects::i5_null_versions,
    },
    Invariant {
        id: "I6",
        sentence: "outcomes exist only for sequence numbers within the window of a known session",
        check: sessions::i6_outcomes_are_unsettled,
    },
    Invariant {
        id: "I7",
        sentence: "the epoch of every replica is known or forgotten, and its incarnation is known",
        check: sessions::i7_epochs_of_replicas,
    },
    Invariant {
        id: "I8",
        sentence: "a live manifest lists only existing parts, which add up to its length and have or await its classes",
        check: objects::i8_manifests_and_parts,
    },
    Invariant {
        id: "I9",
        sentence: "every part belongs to an open upload, to a manifest, or to a pending reclamation",
        check: objects::i9_parts_have_owners,
    },
    Invariant {
        id: "I10",
        sentence: "a blob has work rows if and only if it is live and is under-replicated or has a suspect replica",
        check: blobs::i10_work_rows,
    },
    Invariant {
        id: "I11",
        sentence: "names and ids map to each other, and no id exceeds its counter",
        check: names::i11_names_and_ids,
    },
    Invariant {
        id: "I12",
        sentence: "every upload completion has exactly one expiry row, and vice versa",
        check: objects::i12_completions,
    },
    Invariant {
        id: "I13",
        sentence: "rows of a bucket exist only while the bucket exists or while they are being reclaimed",
        check: objects::i13_buckets_of_rows,
    },
    Invariant {
        id: "I14",
        sentence: "a live blob has a replica unless it is marked lost, and at most one present replica per backend",
        check: blobs::i14_replicas,
    },
    Invariant {
        id: "I15",
        sentence: "an encrypted blob uses an existing key version of its bucket, and is counted by that version",
        check: blobs::i15_sealing,
    },
    Invariant {
        id: "I16",
        sentence: "a removed backend holds nothing",
        check: names::i16_removed_backends,
    },
    Invariant {
        id: "I17",
        sentence: "nothing was applied at a time later than the highest cluster time so far",
        check: names::i17_time,
    },
    Invariant {
        id: "I18",
        sentence: "the current incarnation is the newest with a row, and nothing of an earlier one is open",
        check: sessions::i18_earlier_lives_are_over,
    },
    Invariant {
        id: "I19",
        sentence: "epochs are numbered in the order of opening, and each was opened while its session was open",
        check: sessions::i19_epochs_are_in_order,
    },
    Invariant {
        id: "I20",
        sentence: "a reservation belongs to a known epoch, which has claimed and spent no more than was granted",
        check: sessions::i20_reservations,
    },
    Invariant {
        id: "I21",
        sentence: "rebuild report entries exist only with their rebuild, and match its counts until it is accepted",
        check: names::i21_findings,
    },
];

/// The invariants for which removed versions and restorable buckets count like live ones.
const INCLUDING_HISTORY: [&str; 6] = ["I1", "I3", "I8", "I13", "I15", "I17"];

/// Where invariants do not hold. A row that cannot be read is a fault.
pub fn violations(tables: &impl ReadTables) -> Result<Vec<Violation>, Fault> {
    let world = World::read(tables)?;
    let history = history::Rows::read(tables)?;
    let merged = history.merged_with(&world);
    let mut violations = Vec::new();
    for invariant in ALL {
        let rows = if INCLUDING_HISTORY.contains(&invariant.id) {
            &*merged
        } else {
            &world
        };
        let found = (invariant.check)(rows).into_iter();
        violations.extend(found.map(|detail| Violation {
            id: invariant.id,
            detail,
        }));
    }
    let found = history.i22_tables_agree(&world).into_iter();
    violations.extend(found.map(|detail| Violation { id: "I22", detail }));
    let found = feed::feeds_match_rows(tables)?.into_iter();
    violations.extend(found.map(|detail| Violation { id: "I23", detail }));
    let found = replication::tables_agree(tables, &world)?.into_iter();
    violations.extend(found.map(|detail| Violation { id: "I24", detail }));
    let found = named_keys::keys_match_rows(tables, &world)?.into_iter();
    violations.extend(found.map(|detail| Violation { id: "I25", detail }));
    let found = documents::rows_match_buckets(tables)?.into_iter();
    violations.extend(found.map(|detail| Violation { id: "I26", detail }));
    Ok(violations)
}

#[cfg(test)]
mod tests;
