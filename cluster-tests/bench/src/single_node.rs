//! Benchmarks of one node with a directory backend, compared with nginx.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::json;

use crate::cpu;
use crate::load::{Load, Outcome, Requests, Until};
use crate::presign::Presigner;
use crate::report::{Figure, Goal, Report, median};
use crate::servers::{Holdfast, HoldfastSetup, Nginx, ServerError, directory};
use crate::suite::{
    ACCESS_KEY, BUCKET, CLIENTS, FOLDERS, KIB_4, MIB, Part, Plan, SECRET_KEY, SMALL_OBJECTS, SuiteError,
    checked, md5_megabytes_per_second, million_key, noise, object, write_files,
};

/// Distinct objects of 1 MiB.
const LARGE_OBJECTS: usize = 64;
/// Clients of the 1 MiB requests: enough to keep both cores busy.
const LARGE_CLIENTS: usize = 8;
/// The largest body that a PUT may have.
const LARGEST: usize = 5 << 30;
/// Memory that may be added by a body of any size.
const MEMORY_GROWTH: f64 = 64.0;

const PARTS: [Part; 6] = [
    Part::SmallGets,
    Part::LargeGets,
    Part::SmallPuts,
    Part::HugeBody,
    Part::StateSize,
    Part::Million,
];

pub(crate) fn run(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let wanted = |part| plan.parts.contains(&part);
    if !PARTS.into_iter().any(wanted) {
        return Ok(());
    }
    let mut suite = Suite::prepare(plan, report)?;
    if wanted(Part::SmallGets) {
        suite.small_gets()?;
    }
    if wanted(Part::LargeGets) {
        suite.large_gets()?;
    }
    if wanted(Part::SmallPuts) {
        suite.small_puts()?;
    }
    if wanted(Part::HugeBody) {
        suite.huge_body()?;
    }
    if wanted(Part::StateSize) {
        suite.state_size()?;
    }
    if wanted(Part::Million) {
        suite.million()?;
    }
    Ok(())
}

struct Suite<'a> {
    plan: &'a Plan,
    node: Holdfast,
    nginx: Nginx,
    signer: Presigner,
    report: &'a mut Report,
}

impl<'a> Suite<'a> {
    fn prepare(plan: &'a Plan, report: &'a mut Report) -> Result<Suite<'a>, SuiteError> {
        let files = plan.memory.join("files");
        let block = noise(MIB);
        write_files(&files, "s", SMALL_OBJECTS, &block[..KIB_4])?;
        write_files(&files, "l", LARGE_OBJECTS, &block)?;
        let nginx = Nginx::start(&plan.disk.join("nginx"), &files)?;
        let node = start(plan)?;
        let signer = signer(&node);
        let suite = Suite {
            plan,
            node,
            nginx,
            signer,
            report,
        };
        suite.all(
            "create the bucket",
            1,
            vec![suite.put_head(&format!("/{BUCKET}"), 0)],
            Vec::new(),
        )?;
        let small = (0..SMALL_OBJECTS)
            .map(|n| suite.put_head(&object("s", n), KIB_4))
            .collect();
        suite.all("write the small objects", CLIENTS, small, block[..KIB_4].to_vec())?;
        let large = (0..LARGE_OBJECTS)
            .map(|n| suite.put_head(&object("l", n), MIB))
            .collect();
        suite.all("write the large objects", LARGE_CLIENTS, large, block)?;
        Ok(suite)
    }

    fn small_gets(&mut self) -> Result<(), SuiteError> {
        self.against_nginx(
            "4 KiB GET, 64 clients, of nginx",
            "s",
            SMALL_OBJECTS,
            CLIENTS,
            45.0,
        )
    }

    fn large_gets(&mut self) -> Result<(), SuiteError> {
        self.against_nginx(
            "1 MiB GET, 8 clients, of nginx",
            "l",
            LARGE_OBJECTS,
            LARGE_CLIENTS,
            60.0,
        )
    }

    fn against_nginx(
        &mut self,
        name: &str,
        prefix: &str,
        objects: usize,
        clients: usize,
        goal: f64,
    ) -> Result<(), SuiteError> {
        let ours: Vec<Vec<u8>> = (0..objects).map(|n| self.get_head(&object(prefix, n))).collect();
        let theirs: Vec<Vec<u8>> = (0..objects)
            .map(|n| {
                format!(
                    "GET /{prefix}{n} HTTP/1.1\r\nHost: {}\r\n\r\n",
                    self.nginx.address
                )
                .into_bytes()
            })
            .collect();
        let (mut we, mut they) = (Vec::new(), Vec::new());
        for _ in 0..self.plan.rounds {
            we.push(self.timed(self.node.address, clients, ours.clone(), Vec::new())?);
            they.push(self.timed(self.nginx.address, clients, theirs.clone(), Vec::new())?);
        }
        let rate = |rounds: &[Outcome]| median(rounds.iter().map(|o| o.per_second).collect());
        self.report.add(Figure {
            name: name.to_owned(),
            value: 100.0 * rate(&we) / rate(&they),
            unit: "%",
            goal: Goal::AtLeast(goal),
            detail: json!({ "holdfast": we, "nginx": they }),
        });
        Ok(())
    }

    fn small_puts(&mut self) -> Result<(), SuiteError> {
        let block = noise(KIB_4);
        let mut rounds = Vec::new();
        for round in 0..self.plan.rounds {
            // More distinct keys than any round can write, so that every PUT is a new object.
            let heads = (0..self.plan.seconds as usize * 40_000)
                .map(|n| self.put_head(&format!("/{BUCKET}/p{round}/{n:08}"), KIB_4))
                .collect();
            rounds.push(self.timed(self.node.address, CLIENTS, heads, block.clone())?);
        }
        self.report.add(Figure {
            name: "4 KiB PUT, 64 clients".to_owned(),
            value: median(rounds.iter().map(|o| o.per_second).collect()),
            unit: "per second",
            goal: Goal::AtLeast(6_000.0),
            detail: json!(rounds),
        });
        Ok(())
    }

    fn huge_body(&mut self) -> Result<(), SuiteError> {
        let (mut puts, mut gets, mut sums) = (Vec::new(), Vec::new(), Vec::new());
        let block = noise(MIB);
        let before = cpu::memory(self.node.pid()).map_or(0, |m| m.resident);
        cpu::reset_peak(self.node.pid())?;
        for _ in 0..self.plan.rounds {
            sums.push(md5_megabytes_per_second(&block, 1024));
            let head = self.put_head(&object("huge", 0), 1 << 30);
            puts.push(self.once(head, block.clone(), 1024)?);
            let head = self.get_head(&object("huge", 0));
            gets.push(self.once(head, Vec::new(), 0)?);
        }
        let head = self.put_head(&object("largest", 0), LARGEST);
        let largest = [
            self.once(head, block, LARGEST / MIB)?,
            self.once(self.get_head(&object("largest", 0)), Vec::new(), 0)?,
        ];
        let gone = vec![self.head("DELETE", &object("largest", 0), &[], 0)];
        self.all("remove the largest object", 1, gone, Vec::new())?;
        let peak = cpu::memory(self.node.pid()).map_or(0, |m| m.peak);
        let put = median(puts.iter().map(|o| o.megabytes_per_second).collect());
        let sum = median(sums.clone());
        self.report.add(Figure {
            name: "1 GiB PUT, of MD5 alone on one core".to_owned(),
            value: 100.0 * put / sum,
            unit: "%",
            goal: Goal::AtLeast(70.0),
            detail: json!({ "put": puts, "md5_megabytes_per_second": sums }),
        });
        self.report.add(Figure {
            name: "1 GiB GET".to_owned(),
            value: median(gets.iter().map(|o| o.megabytes_per_second).collect()),
            unit: "MB/s",
            goal: Goal::None,
            detail: json!(gets),
        });
        self.report.add(Figure {
            name: "memory added by bodies of 1 and 5 GiB".to_owned(),
            value: peak.saturating_sub(before) as f64 / MIB as f64,
            unit: "MiB",
            goal: Goal::Under(MEMORY_GROWTH),
            detail: json!({ "before": before, "peak": peak, "largest": largest }),
        });
        Ok(())
    }

    /// What an object with two copies takes, measured without a node: one with one backend has one copy.
    fn state_size(&mut self) -> Result<(), SuiteError> {
        let output = std::process::Command::new(&self.plan.state_size)
            .arg(self.plan.objects.to_string())
            .arg(self.plan.disk.join("state-size"))
            .output()?;
        let told: serde_json::Value = serde_json::from_slice(&output.stdout)
            .map_err(|_| SuiteError::StateSize(String::from_utf8_lossy(&output.stderr).into_owned()))?;
        self.report.add(Figure {
            name: "finding the next 1,000 objects that lack a copy".to_owned(),
            value: told["next_1000_short_ms"].as_f64().unwrap_or(f64::NAN),
            unit: "ms",
            goal: Goal::Under(10.0),
            detail: told.clone(),
        });
        self.report.add(Figure {
            name: "compacted state per object, 2 copies".to_owned(),
            value: told["bytes_per_object"].as_f64().unwrap_or(f64::NAN),
            unit: "bytes",
            goal: Goal::Under(400.0),
            detail: told,
        });
        Ok(())
    }

    /// Everything that depends on the number of objects; restarts the node.
    fn million(mut self) -> Result<(), SuiteError> {
        let objects = self.plan.objects;
        const BATCH: usize = 50_000;
        let mut written = 0;
        while written < objects {
            // Keys of 40 bytes, as the goal for the state's size assumes.
            let until = (written + BATCH).min(objects);
            let heads = (written..until)
                .map(|n| self.put_head(&million_key(n), 0))
                .collect();
            self.all("fill the large bucket", CLIENTS, heads, Vec::new())?;
            written = until;
        }
        let memory = cpu::memory(self.node.pid());
        let data = self.plan.disk.join("data");
        self.node.stop()?;
        self.node = start(self.plan)?;
        self.signer = signer(&self.node);
        self.report.add(Figure {
            name: format!("ready after a clean stop with {objects} objects"),
            value: self.node.ready_after.as_secs_f64(),
            unit: "s",
            goal: Goal::Under(2.0),
            detail: json!(null),
        });
        let state = folder_size(&data.join("state"))?;
        self.report.add(Figure {
            name: "state per object, 1 copy, as it was left".to_owned(),
            value: state as f64 / (objects + SMALL_OBJECTS) as f64,
            unit: "bytes",
            goal: Goal::None,
            detail: json!({ "bytes": state }),
        });
        self.report.add(Figure {
            name: format!("memory with {objects} objects"),
            value: memory.map_or(f64::NAN, |m| m.resident as f64 / MIB as f64),
            unit: "MiB",
            goal: Goal::Under(512.0),
            detail: json!(memory),
        });
        self.lists(objects)
    }

    /// Pages of every kind, from another place each time where that makes another page.
    fn lists(&mut self, objects: usize) -> Result<(), SuiteError> {
        const PAGES: usize = 200;
        let place = |n: usize| {
            let key = million_key(n * (objects / PAGES) + n * (FOLDERS / PAGES));
            key.trim_start_matches(&format!("/{BUCKET}/")).to_owned()
        };
        let by_folder = || ("delimiter", "/".to_owned());
        type Query<'a> = &'a dyn Fn(usize) -> Vec<(&'static str, String)>;
        let kinds: [(&str, Query<'_>); 4] = [
            ("LIST of 1000 keys anywhere", &|n| vec![("start-after", place(n))]),
            ("LIST with delimiter", &|n| {
                vec![by_folder(), ("start-after", place(n))]
            }),
            ("LIST of 1000 folders", &|_| {
                vec![by_folder(), ("prefix", "m/".to_owned())]
            }),
            ("LIST of one folder", &|n| {
                let folder = place(n)[.."m/0000/".len()].to_owned();
                vec![by_folder(), ("prefix", folder)]
            }),
        ];
        for (name, query) in kinds {
            let heads = (0..PAGES)
                .map(|n| {
                    let given = query(n);
                    let mut query = vec![("list-type", "2")];
                    query.extend(given.iter().map(|(key, value)| (*key, value.as_str())));
                    self.head("GET", &format!("/{BUCKET}"), &query, 0)
                })
                .collect();
            let outcome = self.all("list", 1, heads, Vec::new())?;
            self.report.add(Figure {
                name: format!("{name}, p50"),
                value: outcome.p50_us as f64 / 1000.0,
                unit: "ms",
                goal: Goal::Under(10.0),
                detail: json!(outcome),
            });
        }
        Ok(())
    }

    fn timed(
        &self,
        address: std::net::SocketAddr,
        clients: usize,
        heads: Vec<Vec<u8>>,
        block: Vec<u8>,
    ) -> Result<Outcome, SuiteError> {
        let repeat = usize::from(!block.is_empty());
        let until = Until::Elapsed(Duration::from_secs(self.plan.seconds));
        let load = Load {
            addresses: vec![address],
            clients,
            until,
            pace: None,
            tls: None,
            requests: Requests { heads, block, repeat },
        };
        checked("measure", load.run()?)
    }

    fn once(&self, head: Vec<u8>, block: Vec<u8>, repeat: usize) -> Result<Outcome, SuiteError> {
        let requests = Requests {
            heads: vec![head],
            block,
            repeat,
        };
        let load = Load {
            addresses: vec![self.node.address],
            clients: 1,
            until: Until::AllSent,
            pace: None,
            tls: None,
            requests,
        };
        checked("send one large body", load.run()?)
    }

    fn all(
        &self,
        step: &'static str,
        clients: usize,
        heads: Vec<Vec<u8>>,
        block: Vec<u8>,
    ) -> Result<Outcome, SuiteError> {
        let repeat = usize::from(!block.is_empty());
        let requests = Requests { heads, block, repeat };
        let load = Load {
            addresses: vec![self.node.address],
            clients,
            until: Until::AllSent,
            pace: None,
            tls: None,
            requests,
        };
        checked(step, load.run()?)
    }

    fn put_head(&self, path: &str, length: usize) -> Vec<u8> {
        self.head("PUT", path, &[], length)
    }

    fn get_head(&self, path: &str) -> Vec<u8> {
        self.head("GET", path, &[], 0)
    }

    fn head(&self, method: &str, path: &str, query: &[(&str, &str)], length: usize) -> Vec<u8> {
        let target = self.signer.target(method, path, query);
        let length = if method == "PUT" {
            format!("Content-Length: {length}\r\n")
        } else {
            String::new()
        };
        format!(
            "{method} {target} HTTP/1.1\r\nHost: {}\r\n{length}\r\n",
            self.node.address
        )
        .into_bytes()
    }
}

fn start(plan: &Plan) -> Result<Holdfast, ServerError> {
    let storage = directory(&plan.memory.join("backend"))?;
    Holdfast::start(&HoldfastSetup::new(&plan.holdfast, &plan.disk, &storage))
}

fn signer(node: &Holdfast) -> Presigner {
    Presigner::new(ACCESS_KEY, SECRET_KEY, &node.address.to_string())
}

fn folder_size(folder: &Path) -> std::io::Result<u64> {
    let mut size = 0;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.is_dir() {
            size += folder_size(&entry.path())?;
        } else if entry.path().extension().is_some_and(|e| e == "sst") {
            size += metadata.len();
        }
    }
    Ok(size)
}
