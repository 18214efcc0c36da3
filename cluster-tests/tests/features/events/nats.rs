//! Delivery to nats-server, read back with nats-py.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use cluster_tests::machine::{Machine, grown};
use cluster_tests::port::Port;
use cluster_tests::tools;
use cluster_tests_kit::process::Process;

use super::broker::{
    PASSWORD, assert_refused, change_objects, installed_or_skip, issue_certificate, login, trust_certificate,
};
use super::{Event, add_target, assert_delivered, events_in, put_rules, until_file_contains};

const SUBSCRIBER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/nats_subscriber.py");

struct Nats {
    server: PathBuf,
    python: PathBuf,
    port: Port,
}

impl Nats {
    fn find(test: &str) -> Option<Self> {
        Some(Self {
            server: tools::find("/usr/sbin/nats-server")
                .or_else(|| tools::find_or_skip(test, "nats-server"))?,
            python: installed_or_skip(test, "/bin/python")?,
            port: Port::reserve(),
        })
    }

    async fn serve(&self, machine: &Machine, flags: &str) -> Process {
        let line = format!("--addr 127.0.0.1 --port {} {flags}", self.port.address().port());
        let mut command = Command::new(&self.server);
        command
            .current_dir(machine.path(""))
            .args(line.split_whitespace());
        let process = Process(tools::start(&mut command, &machine.path("nats.log")));
        until_file_contains(&machine.path("nats.log"), "Server is ready").await;
        process
    }

    async fn subscribe(&self, machine: &Machine, mode: &str) -> Process {
        let url = format!("nats://holdfast:{PASSWORD}@{}", self.port.address());
        let mut command = Command::new(&self.python);
        command
            .arg(SUBSCRIBER)
            .arg(url)
            .arg(mode)
            .env("SSL_CERT_FILE", machine.path("ca.crt"));
        let process = Process(tools::start(&mut command, &machine.path("messages")));
        until_file_contains(&machine.path("messages"), "subscribed\n").await;
        process
    }

    fn add_target(&self, machine: &Machine, name: &str, flags: &str) {
        let flags = format!(
            "--type nats --server {} --topic events {flags}",
            self.port.address()
        );
        add_target(machine, name, flags.trim_end());
    }
}

fn received(machine: &Machine) -> Vec<Event> {
    let printed = fs::read_to_string(machine.path("messages")).unwrap();
    let messages = printed
        .lines()
        .filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
    messages.flat_map(|message| events_in(&message)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn core_nats_with_password_and_tls() {
    let Some(nats) = Nats::find("core_nats_with_password_and_tls") else {
        return;
    };
    let ([mut machine], key) = grown::<1>().await;
    issue_certificate(&machine);
    let flags = format!("--user holdfast --pass {PASSWORD} --tls --tlscert server.crt --tlskey server.key");
    let _server = nats.serve(&machine, &flags).await;
    nats.add_target(&machine, "bus", &login(&machine, PASSWORD));
    nats.add_target(&machine, "wrong", &login(&machine, &format!("not-{PASSWORD}")));
    assert_refused(&machine, "bus", "certificate");
    let ca = format!("--ca-file {}", machine.path("ca.crt").display());
    nats.add_target(&machine, "own", &format!("{ca} {}", login(&machine, PASSWORD)));
    machine.admin("settings targets test own").expect(0);
    trust_certificate(&mut machine).await;
    machine.admin("settings targets test bus").expect(0);
    assert_refused(&machine, "wrong", "authorization");

    let _subscriber = nats.subscribe(&machine, "core").await;
    let s3 = machine.client(&key);
    put_rules(&s3, &["bus"]).await;
    let expected = change_objects(&s3, "key").await;
    assert_delivered(&expected, || received(&machine)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn jetstream_gets_the_events_of_an_outage() {
    let Some(nats) = Nats::find("jetstream_gets_the_events_of_an_outage") else {
        return;
    };
    let ([machine], key) = grown::<1>().await;
    let flags = "--jetstream --store_dir streams";
    let server = nats.serve(&machine, flags).await;
    nats.add_target(&machine, "bus", "--jetstream");
    let s3 = machine.client(&key);
    put_rules(&s3, &["bus"]).await;
    let mut expected = change_objects(&s3, "no-stream").await;
    assert_refused(&machine, "bus", "stream");
    let subscriber = nats.subscribe(&machine, "jetstream").await;
    assert_delivered(&expected, || received(&machine)).await;

    drop(subscriber);
    drop(server);
    expected.extend(change_objects(&s3, "no-server").await);
    let _server = nats.serve(&machine, flags).await;
    let _subscriber = nats.subscribe(&machine, "jetstream").await;
    assert_delivered(&expected, || received(&machine)).await;
}
