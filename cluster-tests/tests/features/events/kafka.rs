//! Delivery to a Kafka broker, read back with kcat.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use cluster_tests::machine::{Machine, PATIENCE, grown};
use cluster_tests::port::Port;
use cluster_tests::{tools, wait};
use cluster_tests_kit::process::Process;
use serde_json::Value;

use super::broker::{
    PASSWORD, assert_refused, change_objects, installed_or_skip, issue_certificate, login, trust_certificate,
};
use super::{Event, add_target, assert_delivered, events_in, put_rules, until_file_contains};

/// Each has a topic of its name. All but the first are SASL mechanisms.
const TARGETS: [&str; 4] = ["open", "plain", "scram-sha-256", "scram-sha-512"];

struct Kafka {
    java: PathBuf,
    jars: PathBuf,
    kcat: PathBuf,
    open: Port,
    secure: Port,
    controller: Port,
}

impl Kafka {
    fn find(test: &str) -> Option<Self> {
        Some(Self {
            java: tools::find_or_skip(test, "java")?,
            jars: installed_or_skip(test, "-kafka/.installed")?.with_file_name("libs"),
            kcat: tools::find_or_skip(test, "kcat")?,
            open: Port::reserve(),
            secure: Port::reserve(),
            controller: Port::reserve(),
        })
    }

    fn java(&self, machine: &Machine, line: &str) -> Command {
        let mut command = Command::new(&self.java);
        command
            .current_dir(machine.path(""))
            .env("CLASSPATH", self.jars.join("*"));
        command
            .args(["-Xmx512m", "-XX:TieredStopAtLevel=1"])
            .args(line.split(' '));
        command
    }

    fn configure(&self, machine: &Machine) {
        let pem = ["server.key", "server.crt"].map(|name| fs::read_to_string(machine.path(name)).unwrap());
        fs::write(machine.path("server.pem"), pem.concat()).unwrap();
        let properties = include_str!("kafka.properties")
            .replace("$OPEN", &self.open.address().to_string())
            .replace("$SECURE", &self.secure.address().to_string())
            .replace("$CONTROLLER", &self.controller.address().to_string())
            .replace("$PASSWORD", PASSWORD);
        fs::write(machine.path("kafka.properties"), properties).unwrap();
        let line =
            "kafka.tools.StorageTool format --config kafka.properties --cluster-id aG9sZGZhc3QtdGVzdHMtMQ";
        let users = [256, 512]
            .map(|bits| format!("--add-scram=SCRAM-SHA-{bits}=[name=holdfast,password={PASSWORD}]"));
        tools::succeed_within(self.java(machine, line).args(users), PATIENCE);
    }

    /// Starts the broker and waits for its topics, which the first lookup creates.
    async fn serve(&self, machine: &Machine) -> Process {
        let log = machine.path("kafka.log");
        let process = Process(tools::start(
            &mut self.java(machine, "kafka.Kafka kafka.properties"),
            &log,
        ));
        until_file_contains(&log, "Kafka Server started").await;
        for topic in TARGETS {
            wait::until(topic, PATIENCE, || async {
                let listing = self.kcat(topic, "-L -m 60");
                (listing.matches("leader 1,").count() == 3)
                    .then_some(())
                    .ok_or(listing)
            })
            .await;
        }
        process
    }

    fn kcat(&self, topic: &str, flags: &str) -> String {
        let line = format!("-b {} -t {topic} {flags}", self.open.address());
        tools::succeed_within(Command::new(&self.kcat).args(line.split(' ')), PATIENCE)
    }

    /// A topic's events, and the partitions that they use. Panics if a key is in several.
    fn read(&self, topic: &str) -> (Vec<Event>, BTreeSet<u64>) {
        let mut events = Vec::new();
        let mut partitions = BTreeMap::new();
        for line in self
            .kcat(topic, "-C -e -q -J")
            .lines()
            .filter(|line| line.starts_with('{'))
        {
            let message: Value = serde_json::from_str(line).unwrap();
            let partition = message["partition"].as_u64().unwrap();
            for event in events_in(&serde_json::from_str(message["payload"].as_str().unwrap()).unwrap()) {
                assert_eq!(message["key"], format!("bucket/{}", event.key));
                assert_eq!(
                    *partitions.entry(event.key.clone()).or_insert(partition),
                    partition
                );
                events.push(event);
            }
        }
        (events, partitions.into_values().collect())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_with_each_login_and_an_outage() {
    let Some(kafka) = Kafka::find("kafka_with_each_login_and_an_outage") else {
        return;
    };
    let ([mut machine], key) = grown::<1>().await;
    issue_certificate(&machine);
    trust_certificate(&mut machine).await;
    kafka.configure(&machine);
    let server = kafka.serve(&machine).await;
    for topic in ["open", "missing"] {
        let flags = format!("--type kafka --server {} --topic {topic}", kafka.open.address());
        add_target(&machine, topic, &flags);
    }
    let secure = |sasl: &str, password: &str| {
        let address = kafka.secure.address();
        let login = login(&machine, password);
        format!("--type kafka --server {address} --topic {sasl} --sasl {sasl} {login}")
    };
    for &sasl in &TARGETS[1..] {
        add_target(&machine, sasl, &secure(sasl, PASSWORD));
    }
    add_target(&machine, "wrong", &secure("plain", &format!("not-{PASSWORD}")));
    for target in TARGETS {
        machine
            .until_admin(&format!("settings targets test {target}"))
            .await;
    }
    assert_refused(&machine, "missing", "topic missing was not found");
    assert_refused(&machine, "wrong", "sasl");

    let s3 = machine.client(&key);
    put_rules(&s3, &TARGETS).await;
    let mut expected = change_objects(&s3, "up").await;
    for topic in TARGETS {
        assert_delivered(&expected, || kafka.read(topic).0).await;
    }
    drop(server);
    expected.extend(change_objects(&s3, "down").await);
    let _server = kafka.serve(&machine).await;
    for topic in TARGETS {
        assert_delivered(&expected, || kafka.read(topic).0).await;
    }
    assert!(kafka.read("open").1.len() > 1, "all keys share a partition");
}
