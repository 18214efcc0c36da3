//! Describes a state as named values, so that two states can be compared in the operator's terms.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Display};

use bytes::Bytes;
use node_identity::grants::key_status;
use node_storage::jobs::JobId;
use raft::View;
use raft_machine::{Cursor, Fault, ReadTables, StorageFault, history, named_keys, queries};
use raft_types::history::Window;
use raft_types::keys::{FormerNameKey, KeyRange, RowKey, UsageKey};
use raft_types::records::{BucketRecord, DocumentKind, NameKind, Versioning};
use raft_types::{BucketId, Record};

use super::documents;

#[derive(PartialEq)]
enum FactValue {
    Shown(String),
    /// Too long or too technical to print.
    Hidden(String),
}

/// The values of one state, each under the name that a report gives it.
pub(super) struct Facts {
    view: View,
    values: BTreeMap<String, FactValue>,
}

/// Adds the facts of one subject.
pub(super) type Describe = fn(&mut Facts) -> Result<(), Fault>;

/// Names the changes that lead from `recovered` to `later`.
pub(super) fn changes(recovered: &View, later: &View, describe: Describe) -> Result<Vec<String>, Fault> {
    let mut ours = Facts::read(recovered, describe)?;
    let mut changes = Vec::new();
    for (what, theirs) in Facts::read(later, describe)? {
        changes.push(match (ours.remove(&what), theirs) {
            (Some(old), new) if old == new => continue,
            (Some(FactValue::Shown(old)), FactValue::Shown(new)) => {
                format!("the change of {what} from {old} to {new}")
            }
            (Some(_), _) => format!("the change of {what}"),
            (None, FactValue::Shown(new)) => format!("the addition of {what} ({new})"),
            (None, FactValue::Hidden(_)) => format!("the addition of {what}"),
        });
    }
    changes.extend(ours.into_iter().map(|(what, old)| match old {
        FactValue::Shown(old) => format!("the removal of {what} (now {old})"),
        FactValue::Hidden(_) => format!("the removal of {what}"),
    }));
    Ok(changes)
}

/// Names what differs between two branches. Either may have made the change, so this names none.
pub(super) fn differences(recovered: &View, other: &View, describe: Describe) -> Result<Vec<String>, Fault> {
    let ours = Facts::read(recovered, describe)?;
    let theirs = Facts::read(other, describe)?;
    let subjects: BTreeSet<_> = ours.keys().chain(theirs.keys()).collect();
    let mut lines = Vec::new();
    for what in subjects {
        lines.push(match (theirs.get(what), ours.get(what)) {
            (before, now) if before == now => continue,
            (Some(FactValue::Hidden(_)), Some(_)) => what.clone(),
            (before, now) => format!("{what}: was {}, now {}", in_words(before), in_words(now)),
        });
    }
    Ok(lines)
}

fn in_words(value: Option<&FactValue>) -> &str {
    match value {
        Some(FactValue::Shown(text)) => text,
        Some(FactValue::Hidden(_)) => "present",
        None => "absent",
    }
}

impl Facts {
    fn read(view: &View, describe: Describe) -> Result<BTreeMap<String, FactValue>, Fault> {
        let mut facts = Self {
            view: view.clone(),
            values: BTreeMap::new(),
        };
        describe(&mut facts)?;
        Ok(facts.values)
    }

    fn shown(&mut self, what: impl Into<String>, value: impl Display) {
        self.values
            .insert(what.into(), FactValue::Shown(value.to_string()));
    }

    fn hidden(&mut self, what: impl Into<String>, value: impl Debug) {
        self.values
            .insert(what.into(), FactValue::Hidden(format!("{value:?}")));
    }

    fn exists(&mut self, what: String) {
        self.values.insert(what, FactValue::Hidden(String::new()));
    }

    fn live_buckets(&self) -> Result<Vec<(BucketId, BucketRecord)>, Fault> {
        queries::buckets_after(&self.view, None, usize::MAX)
    }

    pub(super) fn buckets(&mut self) -> Result<(), Fault> {
        for (bucket, record) in self.live_buckets()? {
            let name = record.name;
            // The id tells a bucket from a later one of the same name.
            self.shown(
                format!("bucket {name}"),
                format!("id {bucket}, owner {}", record.owner),
            );
            if record.versioning != Versioning::Off {
                self.shown(
                    format!("versioning of bucket {name}"),
                    lowercase(record.versioning),
                );
            }
            if let Some(lock) = record.lock {
                let retention = match lock.default {
                    None => "no default retention".to_owned(),
                    Some(rule) if rule.years > 0 => format!("{}-year {}", rule.years, lowercase(rule.mode)),
                    Some(rule) => format!("{}-day {}", rule.days, lowercase(rule.mode)),
                };
                self.shown(format!("Object Lock of bucket {name}"), retention);
            }
        }
        Ok(())
    }

    pub(super) fn documents(&mut self) -> Result<(), Fault> {
        for (bucket, record) in self.live_buckets()? {
            for &kind in DocumentKind::ALL {
                if let Some(text) = documents::text(&self.view, bucket, kind)? {
                    self.hidden(
                        format!("the {} of bucket {}", kind.description(), record.name),
                        text,
                    );
                }
            }
        }
        Ok(())
    }

    pub(super) fn website_hosts(&mut self) -> Result<(), Fault> {
        for (host, bucket) in queries::website_hosts(&self.view)? {
            if let Some(record) = queries::bucket(&self.view, bucket)? {
                self.shown(format!("website host {host}"), format!("bucket {}", record.name));
            }
        }
        Ok(())
    }

    pub(super) fn replication_roles(&mut self) -> Result<(), Fault> {
        for (bucket, record) in self.live_buckets()? {
            let site = raft_machine::replication::site(&self.view, bucket)?;
            if let Some(role) = site.and_then(|site| site.role) {
                self.shown(
                    format!("the replication role of bucket {}", record.name),
                    lowercase(role),
                );
            }
        }
        Ok(())
    }

    pub(super) fn history(&mut self) -> Result<(), Fault> {
        self.window("the default history window", history::default_window(&self.view)?);
        for (bucket, record) in self.live_buckets()? {
            let name = record.name;
            let row = history::record(&self.view, bucket)?;
            self.window(&format!("the history window of bucket {name}"), row.window());
            if let Some(schedule) = row.schedule {
                self.hidden(format!("the snapshot schedule of bucket {name}"), schedule);
            }
        }
        Ok(())
    }

    fn window(&mut self, what: &str, window: Window) {
        if window.millis > 0 {
            let length = jiff::SignedDuration::from_millis(window.millis.cast_signed());
            let protection = if window.is_protected {
                "protected"
            } else {
                "unprotected"
            };
            self.shown(what, format!("{length:#} {protection}"));
        }
    }

    pub(super) fn snapshots(&mut self) -> Result<(), Fault> {
        for (bucket, record) in self.live_buckets()? {
            for (name, snapshot) in history::snapshots(&self.view, bucket)? {
                self.hidden(format!("snapshot {name} of bucket {}", record.name), snapshot);
            }
        }
        Ok(())
    }

    pub(super) fn uploads(&mut self) -> Result<(), Fault> {
        for (bucket, record) in self.live_buckets()? {
            let counters = queries::bucket_counters(&self.view, bucket)?;
            if counters.uploads > 0 {
                let totals = format!("{} with {} bytes", counters.uploads, counters.part_bytes);
                self.shown(format!("the open uploads of bucket {}", record.name), totals);
            }
        }
        Ok(())
    }

    pub(super) fn transfers(&mut self) -> Result<(), Fault> {
        for (bucket, record) in self.live_buckets()? {
            for (id, row) in queries::transfers_of(&self.view, bucket, &record)? {
                let what = format!(
                    "transfer {id} between bucket {} and {}",
                    record.name, row.spec.store
                );
                self.hidden(what, (row.spec, row.is_committed, row.is_cancelled));
            }
        }
        Ok(())
    }

    pub(super) fn bucket_keys(&mut self) -> Result<(), Fault> {
        for (_, record) in self.live_buckets()? {
            if let Some(version) = record.key_version {
                self.shown(
                    format!("the key of bucket {}", record.name),
                    format!("version {version}"),
                );
            }
        }
        Ok(())
    }

    pub(super) fn named_keys(&mut self) -> Result<(), Fault> {
        for (name, key) in named_keys::all(&self.view)? {
            self.shown(
                format!("named key {name}"),
                format!("version {} {}", key.versions, key.state.name()),
            );
            for user in key.users {
                self.exists(format!("the grant of named key {name} to user {user}"));
            }
            for bucket in key.buckets {
                if let Some(record) = queries::bucket(&self.view, bucket)? {
                    self.exists(format!("the grant of named key {name} to bucket {}", record.name));
                }
            }
        }
        Ok(())
    }

    pub(super) fn users(&mut self) -> Result<(), Fault> {
        for (key, mut entity) in raft_machine::teams::all(&self.view)? {
            entity.revision = 0;
            self.hidden(super::entities::rights_of(&key), entity);
        }
        for (name, user) in queries::users(&self.view)? {
            self.shown(
                format!("user {name}"),
                if user.disabled { "disabled" } else { "enabled" },
            );
            for key in &user.keys {
                let what = format!("access key {} of user {name}", key.id);
                self.hidden(what, (key_status(&user, key), key.expires));
            }
            if !user.disabled {
                let rights = (user.role, user.create_buckets, user.buckets);
                let limits = (user.request_rate, user.quota_bytes);
                self.hidden(format!("the rights or limits of user {name}"), (rights, limits));
            }
        }
        Ok(())
    }

    pub(super) fn join_tokens(&mut self) -> Result<(), Fault> {
        let count = queries::tokens(&self.view)?.len();
        self.shown("the number of join tokens", count);
        Ok(())
    }

    pub(super) fn former_names(&mut self) -> Result<(), Fault> {
        for (key, row) in all_rows::<FormerNameKey>(&self.view)? {
            if key.kind != NameKind::AclScan && !row.is_released {
                let what = format!("the reservation of {} name {}", lowercase(key.kind), key.name);
                self.hidden(what, row.holder);
            }
        }
        Ok(())
    }

    pub(super) fn cluster(&mut self) -> Result<(), Fault> {
        if let Some(identity) = queries::identity(&self.view)? {
            self.shown("the feature level", identity.feature_level);
        }
        let masters = queries::master_keys(&self.view)?;
        if let Some(version) = masters.iter().map(|key| key.version).max() {
            self.shown("the master key", format!("version {version}"));
        }
        Ok(())
    }

    pub(super) fn backends(&mut self) -> Result<(), Fault> {
        for (_, row) in queries::backends(&self.view)? {
            let cordon = if row.cordoned { " and cordoned" } else { "" };
            self.shown(
                format!("backend {}", row.name),
                format!("{}{cordon}", lowercase(row.state)),
            );
        }
        Ok(())
    }

    pub(super) fn jobs(&mut self) -> Result<(), Fault> {
        for name in JobId::ALL.map(JobId::name) {
            let is_paused = queries::job(&self.view, name)?.paused;
            self.shown(
                format!("job {name}"),
                if is_paused { "paused" } else { "not paused" },
            );
        }
        Ok(())
    }

    pub(super) fn usage(&mut self) -> Result<(), Fault> {
        let rows = all_rows::<UsageKey>(&self.view)?;
        self.hidden("the usage that counts against budgets", rows);
        Ok(())
    }
}

fn lowercase(variant: impl Debug) -> String {
    format!("{variant:?}").to_lowercase()
}

fn all_rows<K: RowKey>(view: &View) -> Result<Vec<(K, K::Record)>, StorageFault> {
    let table = K::TABLE;
    let range = KeyRange::of_table(table);
    let mut cursor = view.cursor(&range.lower, &range.upper)?;
    let mut rows = Vec::new();
    while let Some((key, value)) = cursor.entry() {
        let key = K::parse(key).map_err(|error| StorageFault::new(table.name(), error))?;
        let record = K::Record::decode(Bytes::copy_from_slice(value));
        rows.push((
            key,
            record.map_err(|error| StorageFault::new(table.name(), error))?,
        ));
        cursor.next()?;
    }
    Ok(rows)
}
