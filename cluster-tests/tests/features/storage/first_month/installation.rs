//! Three machines, their providers and a client's objects, and the comparison of what each of them reports.

use std::collections::BTreeSet;
use std::fs;

use cluster_tests::admin::Said;
use cluster_tests::machine::{Machine, PATIENCE};
use cluster_tests::{Client, say, tools, wait};
use cluster_tests_kit::data::random_bytes;
use cluster_tests_provider::{BUCKET, REGION, RealServer};
use serde_json::Value;

use super::provider::Provider;

pub(super) const OBJECT_SIZE: u64 = 64 << 10;
const FACTOR: usize = 2;

pub(super) struct Installation {
    pub(super) machines: [Machine; 3],
    /// One for each machine.
    pub(super) clients: [Client; 3],
    pub(super) providers: Vec<Provider>,
    /// The acknowledged writes.
    pub(super) objects: Vec<Object>,
    next_number: u64,
}

#[derive(Clone)]
pub(super) struct Object {
    number: u64,
    blob: String,
    pub(super) modified_ms: u64,
}

/// Where the objects are, according to the providers' listings.
pub(super) struct Placement {
    /// The paths of the objects whose providers are all down or have spent their budgets.
    pub(super) unreadable: BTreeSet<String>,
    /// The number of objects that are unreadable, or at fewer than two providers that are up.
    pub(super) under_replicated: u64,
}

impl Object {
    pub(super) fn key(&self) -> String {
        self.number.to_string()
    }

    pub(super) fn path(&self) -> String {
        format!("/photos/{}", self.number)
    }
}

impl Installation {
    /// Runs `init` and `join`, and creates a bucket. The nodes' clocks start at this offset.
    pub(super) async fn start(clock: &str, providers: Vec<Provider>) -> Self {
        let mut machines = ["node-1", "node-2", "node-3"].map(Machine::new);
        let key = machines[0].init("");
        for index in 0..machines.len() {
            if index > 0 {
                let line = machines[0].invite("").await;
                tools::succeed(&mut machines[index].setup(&line));
            }
            let machine = &mut machines[index];
            machine.set_clock(clock);
            machine.serve_with(&machine.clock_variables());
        }
        machines[0].until_status("can survive 1 node failure").await;
        for machine in &machines {
            machine.until_healthy().await;
        }
        // Every read must reach a provider, to spend its budget and to show its outage.
        machines[0].admin("backends cache off").expect(0);
        let clients = machines.each_ref().map(|machine| machine.client(&key));
        clients[0].put("/photos", "").await.expect(200);
        Self {
            machines,
            clients,
            providers,
            objects: Vec::new(),
            next_number: 0,
        }
    }

    /// Runs a command that must succeed on the first machine.
    #[track_caller]
    pub(super) fn admin(&self, words: &str) -> Said {
        self.machines[0].admin(words).expect(0)
    }

    pub(super) fn add_backend(&self, provider: &Provider, flags: &str) -> Said {
        let secret = self.machines[0].path("provider.secret");
        fs::write(&secret, RealServer::SECRET_KEY).unwrap();
        self.admin(&format!(
            "backends add {} --endpoint http://{} --bucket {BUCKET} --region {REGION} --path-style true \
             --access-key-id {} --secret-file {} {flags}",
            provider.name(),
            provider.proxy.address(),
            RealServer::ACCESS_KEY,
            secret.display(),
        ))
    }

    /// Writes a new object through the next machine, and returns the HTTP status.
    pub(super) async fn try_write(&mut self) -> u16 {
        let number = self.next_number;
        self.next_number += 1;
        let client = &self.clients[number as usize % self.clients.len()];
        let response = client.put(&format!("/photos/{number}"), body(number)).await;
        if response.status == 200 {
            let stat = self
                .admin(&format!("buckets object stat photos {number} --json"))
                .json();
            self.objects.push(Object {
                number,
                blob: stat["blobs"][0]["id"].as_str().unwrap().to_owned(),
                modified_ms: stat["modified_ms"].as_u64().unwrap(),
            });
        }
        response.status.as_u16()
    }

    pub(super) async fn write(&mut self, count: usize) {
        for _ in 0..count {
            assert_eq!(self.try_write().await, 200);
        }
    }

    /// The `health` of `status --json`.
    pub(super) fn health(&self) -> Value {
        self.machines[0].admin("status --json").json()["health"].take()
    }

    /// The size of the backups at each provider, according to status.
    pub(super) fn backup_bytes(&self) -> Vec<u64> {
        let health = self.health();
        let spaces = health["spaces"].as_array().unwrap();
        let size = |provider: &Provider| {
            let space = spaces.iter().find(|space| space["backend"] == provider.name());
            number(&space.unwrap()["backup_bytes"])
        };
        self.providers.iter().map(size).collect()
    }

    /// The providers' billing month, as seen by one machine.
    pub(super) fn month(&self, machine: usize) -> String {
        let usage = self.machines[machine]
            .admin("backends usage --json")
            .expect(0)
            .json();
        entry(&usage, "garage")["month"].as_str().unwrap().to_owned()
    }

    /// Makes each node report its usage and return its grants.
    pub(super) fn report_usage(&self) {
        for machine in &self.machines {
            machine.admin("backends usage").expect(0);
        }
    }

    /// Waits until the usage of these months adds up to the requests that each proxy has counted.
    pub(super) async fn assert_request_counts(&self, months: &[&str]) {
        wait::until("equal request counts", PATIENCE, || async {
            self.report_usage();
            let mut reported = vec![0; self.providers.len()];
            for month in months {
                let usage = self
                    .admin(&format!("backends usage --month {month} --json"))
                    .json();
                for (total, provider) in reported.iter_mut().zip(&self.providers) {
                    let budgets = &entry(&usage, provider.name())["budgets"];
                    *total += number(&entry(budgets, "requests")["used"]);
                }
            }
            let counted: Vec<_> = self.providers.iter().map(Provider::requests).collect();
            (reported == counted)
                .then_some(())
                .ok_or(format!("{reported:?} are reported, and {counted:?} counted"))
        })
        .await;
    }

    pub(super) async fn placement(&self) -> Placement {
        let mut listings = Vec::new();
        for provider in self.providers.iter().filter(|provider| provider.is_up) {
            listings.push((provider, provider.contents().await.blobs));
        }
        let mut placement = Placement {
            unreadable: BTreeSet::new(),
            under_replicated: 0,
        };
        for object in &self.objects {
            let holders = || listings.iter().filter(|(_, blobs)| blobs.contains(&object.blob));
            let is_unreadable = holders().all(|(provider, _)| provider.is_spent);
            if is_unreadable {
                placement.unreadable.insert(object.path());
            }
            if is_unreadable || holders().count() < FACTOR {
                placement.under_replicated += 1;
            }
        }
        placement
    }

    /// Waits until status reports the `expected` problems, or none at all, and its counts agree with the providers' listings.
    /// Clients must then be able to read exactly the objects that status counts as readable.
    pub(super) async fn assert_agreement(&self, step: &str, expected: &[&str]) -> Placement {
        let placement = wait::until(step, PATIENCE, || async {
            let placement = self.placement().await;
            let health = self.health();
            let compared =
                compare_problems(&health, expected).and_then(|()| compare_counts(&health, &placement));
            match compared {
                Ok(()) => Ok(placement),
                Err(difference) => Err(format!("{difference}\n{}", self.machines[0].admin("status").out)),
            }
        })
        .await;
        self.assert_reads(step, &placement).await;
        say(&format!("{step}: {:?}", problems(&self.health())));
        placement
    }

    /// Asserts that status has a problem with this code that names a backend.
    #[track_caller]
    pub(super) fn assert_blames(&self, code: &str, backend: &str) {
        let health = self.health();
        let findings = &health["assessment"]["findings"];
        let blames =
            |finding: &Value| finding["code"] == code && finding["what"].as_str().unwrap().contains(backend);
        assert!(findings.as_array().unwrap().iter().any(blames), "{findings}");
    }

    /// Reads each object once, without retries, through the machines that are members of the cluster.
    pub(super) async fn assert_reads(&self, step: &str, placement: &Placement) {
        let members = self.admin("cluster nodes list --json").json();
        let clients = &self.clients[..members.as_array().unwrap().len()];
        for (object, client) in self.objects.iter().zip(clients.iter().cycle()) {
            let path = object.path();
            let response = client.get(&path).await;
            if placement.unreadable.contains(&path) {
                assert_eq!(response.status, 429, "{step}: {path}");
            } else {
                assert_eq!(response.status, 200, "{step}: {path}: {}", response.text());
                assert!(response.body == body(object.number), "{step}: {path} differs");
            }
        }
    }

    /// Waits until status gives each provider the bytes that it lists, and the disks none.
    pub(super) async fn assert_stored_bytes(&self) {
        wait::until("equal stored bytes", PATIENCE, || async {
            let health = self.health();
            for space in health["spaces"].as_array().unwrap() {
                let mut providers = self.providers.iter();
                let listed = match providers.find(|provider| space["backend"] == provider.name()) {
                    Some(provider) => provider.contents().await.replica_bytes,
                    None => 0,
                };
                if number(&space["stored_bytes"]) + number(&space["garbage_bytes"]) != listed {
                    return Err(format!("{listed} bytes are listed, but status has {space}"));
                }
            }
            Ok(())
        })
        .await;
    }
}

fn compare_problems(health: &Value, expected: &[&str]) -> Result<(), String> {
    let found = problems(health);
    let is_as_expected = match expected {
        [] => found.is_empty(),
        _ => expected.iter().all(|code| found.contains(code)),
    };
    is_as_expected
        .then_some(())
        .ok_or(format!("expected the problems {expected:?}, found {found:?}"))
}

fn compare_counts(health: &Value, placement: &Placement) -> Result<(), String> {
    for (field, expected) in [
        ("unreadable_blobs", placement.unreadable.len() as u64),
        ("under_replicated_blobs", placement.under_replicated),
    ] {
        if health[field] != expected {
            return Err(format!(
                "{field} is {}, but {expected} at the providers",
                health[field]
            ));
        }
    }
    Ok(())
}

/// The codes of the problems in `health`.
pub(super) fn problems(health: &Value) -> BTreeSet<&str> {
    let findings = health["assessment"]["findings"].as_array().unwrap().iter();
    findings
        .filter(|finding| finding["severity"] == "problem")
        .map(|finding| finding["code"].as_str().unwrap())
        .collect()
}

/// The element of a JSON array that has this name.
#[track_caller]
fn entry<'a>(array: &'a Value, name: &str) -> &'a Value {
    let mut elements = array.as_array().unwrap().iter();
    let found = elements.find(|element| element["name"] == name);
    found.unwrap_or_else(|| panic!("{name} is not in {array}"))
}

#[track_caller]
pub(super) fn number(value: &Value) -> u64 {
    value
        .as_u64()
        .unwrap_or_else(|| panic!("{value} is not a number"))
}

fn body(number: u64) -> Vec<u8> {
    random_bytes(number, OBJECT_SIZE as usize)
}
