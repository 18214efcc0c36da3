//! The rows that measure the read cache. Each row stores the objects that it needs, so it can run alone.
//!
//! Three nodes on default settings are compared with the direct client and with rclone's full VFS cache. Cold requests
//! are compared with a second cluster whose cache is off.

mod side;
mod trace;

use std::ops::Range;
use std::thread::sleep;
use std::time::Duration;

use cluster_tests_kit::data::random_bytes;
use serde_json::{Value, json};

use super::client::{Client, concurrently};
use super::comparison::{Measurement, columns};
use super::deployment::Deployment;
use super::providers::{ProviderHost, Providers};
use super::rclone::{Rclone, VfsCache};
use super::relay::Conditions;
use super::{DistantRow as Row, mebibytes};
use crate::report::{Figure, Goal, Report, Table};
use crate::suite::{KIB_4, MIB, Plan, SuiteError};
use side::{Side, measure, settled_traffic};

const NODES: usize = 3;
const LARGE: usize = 48 * MIB;
/// The objects that are read twice: their size as text and in bytes, and their number.
const REREAD: [(&str, usize, usize); 3] = [("4 KiB", KIB_4, 9), ("2 MiB", 2 * MIB, 3), ("48 MiB", LARGE, 1)];
const COLD_SIZES: [(&str, usize); 3] = [("4 KiB", KIB_4), ("2 MiB", 2 * MIB), ("24 MiB", 24 * MIB)];
const COLD_STEPS: usize = 5;
const RANGE: usize = 128 << 10;
const RANDOM_RANGES: usize = 15;
/// The smallest disk cache of a node, in MiB. The skewed row's objects have 1 MiB each.
const SMALLEST_CACHE: usize = 128;
const UPLOADERS: usize = 8;
/// Nodes fill their caches in the background, and a second read comes at least this long after the first.
const PAUSE: Duration = Duration::from_secs(1);
/// Bytes per second, for traffic whose time is not measured.
const UNLIMITED: f64 = 1e10;

pub(super) struct CacheRows<'a> {
    plan: &'a Plan,
    host: &'a ProviderHost,
    direct: Side,
    nodes: Side,
    through_rclone: Side,
    deployment: Deployment<'a>,
    rclone: Rclone,
    /// Every object is a slice of this.
    content: Vec<u8>,
}

impl<'a> CacheRows<'a> {
    pub(super) fn start(plan: &'a Plan, host: &'a ProviderHost) -> Result<Self, SuiteError> {
        let conditions = plan.profile.conditions();
        let direct = host.create(&["cache-direct"], conditions)?;
        let crypt = host.create(&["cache-crypt"], conditions)?;
        let (rclone, rclone_client) = Rclone::start(plan, &crypt.all[0])?;
        let (pair, offsite) = cluster_providers(plan, host, "cached")?;
        let deployment = Deployment::start_with_cache(plan, "distant-cache", &pair, &offsite)?;
        let rows = Self {
            plan,
            host,
            direct: Side {
                title: "direct",
                clients: vec![direct.all[0].client()],
                providers: direct,
            },
            nodes: Side {
                title: "cache on",
                clients: deployment.each_node_at_providers()?,
                providers: pair,
            },
            through_rclone: Side {
                title: "rclone, full cache",
                clients: vec![rclone_client],
                providers: crypt,
            },
            deployment,
            rclone,
            content: random_bytes(2, LARGE + MIB),
        };
        concurrently(rows.sides(), |side| side.warm_up(0))?;
        Ok(rows)
    }

    /// Measures a row of the cache, and ignores any other. [`Row::CacheSkewed`] must come last, because it changes the
    /// cache's size and the distance.
    pub(super) fn measure(&mut self, row: Row, report: &mut Report) -> Result<(), SuiteError> {
        match row {
            Row::CacheGets => self.second_gets(report),
            Row::CacheRanges => self.second_ranges(report),
            Row::CacheCold => self.cold_requests(report),
            Row::CacheSkewed => self.skewed_reads(report),
            _ => Ok(()),
        }
    }

    /// Each object is read through one node, then through the next, and after a restart through the third.
    fn second_gets(&mut self, report: &mut Report) -> Result<(), SuiteError> {
        let key = |length: usize, number: usize| format!("reread/{length}-{number}");
        let objects = || {
            REREAD
                .into_iter()
                .flat_map(|(_, length, count)| (0..count).map(move |number| (length, number)))
        };
        self.store(|client, content| {
            objects()
                .map(|(length, number)| client.put(&key(length, number), body(content, number, length)))
                .sum()
        })?;
        concurrently(self.sides(), |side| {
            for (length, number) in objects() {
                let content = body(&self.content, number, length);
                side.node(number).get(&key(length, number), content)?;
            }
            Ok(())
        })?;
        sleep(PAUSE);

        let mut table = self.new_table("Of direct");
        for (pass, occasion) in [(1, "Second GET"), (2, "After a restart, GET")] {
            if pass == 2 {
                self.deployment.restart()?;
                self.rclone.restart()?;
            }
            for (size, length, count) in REREAD {
                let measurements = measure(&self.sides(), count, |side, number| {
                    let content = body(&self.content, number, length);
                    side.node(number + pass).get(&key(length, number), content)
                })?;
                add_warm_row(report, &mut table, &format!("{occasion} {size}"), &measurements);
            }
        }
        report.tables.push(table);
        Ok(())
    }

    /// The second pass repeats the ranges of the first, through another node.
    fn second_ranges(&mut self, report: &mut Report) -> Result<(), SuiteError> {
        const KEY: &str = "ranges";
        self.store(|client, content| client.put(KEY, &content[..LARGE]))?;
        let random = |side: &Side, number: usize, pass: usize| {
            // A large prime scatters the offsets over the second half, which the successive ranges do not reach.
            let start = LARGE / 2 + (number + 1) * 32_452_843 % (LARGE / 2 - KIB_4);
            let client = side.node(number + pass);
            client.get_range(KEY, &self.content, start..start + KIB_4)
        };
        let successive = |side: &Side, pass: usize| {
            read_in_ranges(side.node(pass), KEY, &self.content, 1000..1000 + 8 * MIB)
        };
        concurrently(self.sides(), |side| {
            for number in 0..RANDOM_RANGES {
                random(side, number, 0)?;
            }
            successive(side, 0)
        })?;
        sleep(PAUSE);

        let mut table = self.new_table("Of direct");
        let measurements = measure(&self.sides(), RANDOM_RANGES, |side, number| {
            random(side, number, 1)
        })?;
        let title = "Second pass, 4 KiB at a random offset";
        add_warm_row(report, &mut table, title, &measurements);
        let measurements = measure(&self.sides(), 1, |side, _| successive(side, 1))?;
        let title = "Second pass, 8 MiB in ranges of 128 KiB";
        add_warm_row(report, &mut table, title, &measurements);
        report.tables.push(table);
        Ok(())
    }

    /// Writes new objects and reads each once, with the cache off and on.
    fn cold_requests(&self, report: &mut Report) -> Result<(), SuiteError> {
        let (pair, offsite) = cluster_providers(self.plan, self.host, "uncached")?;
        let deployment = Deployment::start(self.plan, "distant-uncached", &pair, &offsite)?;
        let uncached = Side {
            title: "cache off",
            clients: deployment.each_node_at_providers()?,
            providers: pair,
        };
        let sides = [&uncached, &self.nodes];
        // Otherwise only the cluster that has served earlier rows would have open connections.
        concurrently(sides, |side| {
            concurrently(1..=UPLOADERS, |round| side.warm_up(round))
        })?;

        let mut table = self.new_table("Of cache off");
        for (size, length) in COLD_SIZES {
            let key = |number: usize| format!("cold/{length}-{number}");
            let puts = measure(&sides, COLD_STEPS, |side, number| {
                side.node(number)
                    .put(&key(number), body(&self.content, number, length))
            })?;
            add_cold_row(report, &mut table, &format!("PUT {size}"), &puts);
            let gets = measure(&sides, COLD_STEPS, |side, number| {
                side.node(number)
                    .get(&key(number), body(&self.content, number, length))
            })?;
            add_cold_row(report, &mut table, &format!("Cold GET {size}"), &gets);
        }

        let key = |number: usize| format!("cold/ranges-{number}");
        let content = &self.content[..2 * MIB];
        concurrently(sides, |side| {
            concurrently(0..COLD_STEPS, |number| {
                side.node(number).put(&key(number), content)
            })
        })?;
        let ranges = measure(&sides, COLD_STEPS, |side, number| {
            read_in_ranges(side.node(number), &key(number), content, 0..content.len())
        })?;
        add_cold_row(report, &mut table, "Cold 2 MiB in ranges of 128 KiB", &ranges);
        report.tables.push(table);
        Ok(())
    }

    /// Compares the egress of a skewed workload with that of an ideal LRU cache as large as the nodes' caches together.
    fn skewed_reads(&mut self, report: &mut Report) -> Result<(), SuiteError> {
        let capacity = NODES * SMALLEST_CACHE;
        let reads = trace::skewed_reads(capacity);
        let objects = trace::distinct(&reads);
        let key = |object: usize| format!("skewed/{object}");
        self.deployment.set_cache(&format!("{SMALLEST_CACHE}MiB"))?;
        // Only egress counts here, and the profile's distance would make the row take many minutes.
        let near = Conditions {
            round_trip: Duration::ZERO,
            ..without_rate_limits(self.plan.profile.conditions())
        };
        for side in [&self.nodes, &self.through_rclone] {
            side.providers.link.set(near);
        }

        self.rclone.reset_cache(VfsCache::Off)?;
        concurrently([&self.nodes, &self.through_rclone], |side| {
            concurrently(0..UPLOADERS, |uploader| {
                for object in objects.iter().skip(uploader).step_by(UPLOADERS) {
                    let content = body(&self.content, *object, MIB);
                    side.node(uploader).put(&key(*object), content)?;
                }
                Ok(())
            })
        })?;
        self.rclone.reset_cache(VfsCache::Limited(capacity))?;

        let sides = [&self.nodes, &self.through_rclone];
        let before = settled_traffic(&sides);
        concurrently(sides, |side| {
            for (step, object) in reads.iter().enumerate() {
                side.node(step)
                    .get(&key(*object), body(&self.content, *object, MIB))?;
            }
            Ok(())
        })?;
        let after = settled_traffic(&sides);
        let [nodes, rclone] = [0, 1].map(|index: usize| after[index].clone().since(&before[index]));

        let misses = trace::lru_misses(&reads, capacity);
        let ideal = (misses * MIB) as u64;
        let title = "Skewed reads with a scan";
        let columns = ["Row", "Side", "Of ideal LRU", "Billed requests", "MiB fetched"];
        let mut rows = vec![columns.map(str::to_owned).to_vec()];
        for (side, requests, bytes) in [
            (
                "no cache, computed",
                format!("{} GET", reads.len()),
                (reads.len() * MIB) as u64,
            ),
            ("ideal LRU, computed", format!("{misses} GET"), ideal),
            (self.nodes.title, nodes.requests_text(), nodes.bytes_fetched),
            (
                self.through_rclone.title,
                rclone.requests_text(),
                rclone.bytes_fetched,
            ),
        ] {
            let share = format!("{:.2}", bytes as f64 / ideal as f64);
            rows.push(vec![
                title.to_owned(),
                side.to_owned(),
                share,
                requests,
                mebibytes(bytes),
            ]);
        }
        let detail = json!({ "cache_mib": capacity, "reads": reads.len(), "ideal_misses": misses, "nodes": nodes, "rclone": rclone });
        report.add(Figure {
            name: format!("{title}, egress"),
            value: nodes.bytes_fetched as f64 / ideal as f64,
            unit: "of ideal LRU",
            goal: Goal::Under(1.25),
            detail: detail.clone(),
        });
        report.tables.push(Table { rows, detail });
        Ok(())
    }

    /// Writes objects on all sides, without the links' rate limits. rclone's cache would keep the uploads, so it is
    /// turned on only afterwards.
    fn store(
        &mut self,
        puts: impl Fn(&Client, &[u8]) -> Result<Duration, SuiteError> + Sync,
    ) -> Result<(), SuiteError> {
        let conditions = self.plan.profile.conditions();
        self.rclone.reset_cache(VfsCache::Off)?;
        concurrently(self.sides(), |side| {
            side.providers.link.set(without_rate_limits(conditions));
            puts(side.node(0), &self.content)?;
            side.providers.link.set(conditions);
            Ok(())
        })?;
        self.rclone.reset_cache(VfsCache::Full)
    }

    fn sides(&self) -> [&Side; 3] {
        [&self.direct, &self.nodes, &self.through_rclone]
    }

    fn new_table(&self, ratio: &str) -> Table {
        Table {
            rows: vec![columns(ratio)],
            detail: json!({ "conditions": self.plan.profile.conditions() }),
        }
    }
}

/// The two providers and the off-site provider of a cluster.
fn cluster_providers(
    plan: &Plan,
    host: &ProviderHost,
    name: &str,
) -> Result<(Providers, Providers), SuiteError> {
    let conditions = plan.profile.conditions();
    let [first, second, offsite] = ["first", "second", "offsite"].map(|role| format!("{name}-{role}"));
    let pair = host.create(&[first.as_str(), second.as_str()], conditions)?;
    Ok((pair, host.create(&[offsite.as_str()], conditions)?))
}

fn without_rate_limits(conditions: Conditions) -> Conditions {
    Conditions {
        connection_rate: UNLIMITED,
        link_rate: UNLIMITED,
        ..conditions
    }
}

/// The content of an object, which differs from that of every other number.
fn body(content: &[u8], number: usize, length: usize) -> &[u8] {
    &content[number..][..length]
}

/// The total time of the successive ranges that cover `span`, whose length is a multiple of [`RANGE`].
fn read_in_ranges(
    client: &Client,
    key: &str,
    content: &[u8],
    span: Range<usize>,
) -> Result<Duration, SuiteError> {
    span.step_by(RANGE)
        .map(|start| client.get_range(key, content, start..start + RANGE))
        .sum()
}

/// `measurements` start with those of the direct client and of the nodes.
fn add_warm_row(report: &mut Report, table: &mut Table, title: &str, measurements: &[Measurement]) {
    let direct = &measurements[0];
    let nodes = &measurements[1];
    let cells = measurements
        .iter()
        .map(|measurement| measurement.cells(title, direct));
    table.rows.extend(cells);
    report.add(Figure {
        name: title.to_owned(),
        value: nodes.milliseconds / direct.milliseconds,
        unit: "of direct",
        goal: Goal::Under(0.1),
        detail: json!(measurements),
    });
    report.add(must_be_zero(
        "billed requests",
        nodes.traffic.total_requests() as f64,
        "requests",
    ));
}

/// `measurements` are those with the cache off and on. The goal is 5 % of the time or 2 ms, whichever is more.
fn add_cold_row(report: &mut Report, table: &mut Table, title: &str, measurements: &[Measurement]) {
    let off = &measurements[0];
    let on = &measurements[1];
    table.rows.extend([off.cells(title, off), on.cells(title, off)]);
    report.add(Figure {
        name: format!("{title}, added time"),
        value: on.milliseconds - off.milliseconds,
        unit: "ms",
        goal: Goal::Under((0.05 * off.milliseconds).floor().max(2.0)),
        detail: json!(measurements),
    });
    let added = |count: fn(&Measurement) -> u64| count(on) as f64 - count(off) as f64;
    let requests = added(|side| side.traffic.total_requests());
    report.add(must_be_zero("added requests", requests, "requests"));
    let bytes = added(|side| side.traffic.bytes_sent + side.traffic.bytes_fetched);
    report.add(must_be_zero("added bytes", bytes, "bytes"));
}

/// A count that follows from a row's traffic, and misses its goal if it is positive.
fn must_be_zero(name: &str, value: f64, unit: &'static str) -> Figure {
    Figure {
        name: format!("  {name}"),
        value,
        unit,
        goal: Goal::Under(1.0),
        detail: Value::Null,
    }
}
