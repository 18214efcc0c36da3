//! A bulk load that overflows a bucket's event log while its webhook is down.

use std::net::TcpListener;
use std::sync::Arc;

use raft_machine::feed;
use serde_json::json;

use super::super::link::{Link, WEBHOOK};
use super::super::sim;
use super::super::standby::NOTIFICATION;
use super::super::world::World;
use super::providers_only::SETTLING_TIME;
use super::{MIB, TIMED};

/// With keys of 1,000 bytes, this many events exceed 1 MiB.
const EVENTS: usize = 1300;
/// This many are well below it.
const FITTING: usize = 500;

fn key(number: usize) -> String {
    format!("{number:01000}")
}

#[test]
fn slow_an_overflow_drops_only_the_oldest_events_and_is_reported() {
    sim::run(1, || {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}{WEBHOOK}", listener.local_addr().unwrap());
        let mut world = World::unstarted(TIMED);
        world.config["notifications"] = json!({"max_backlog": MIB});
        world.config["targets"] =
            json!([{"name": "hook", "type": "webhook", "endpoint": endpoint, "grants": [{"bucket": "*"}]}]);
        world.start();
        let link = Arc::new(Link::default());
        world.node().listen(&link, listener);
        world.send("PUT /data", &[], b"").ok();
        world
            .send("PUT /data?notification", &[], NOTIFICATION.as_bytes())
            .ok();
        *link.remaining.lock() = Some(0);

        let load = |world: &World, numbers: std::ops::Range<usize>| {
            for number in numbers {
                world.send(&format!("PUT /data/{}", key(number)), &[], b"").ok();
            }
            world.advance(SETTLING_TIME);
        };
        load(&world, 0..FITTING);
        assert!(!world.reports("events-dropped"));
        load(&world, FITTING..EVENTS);
        assert!(world.reports("events-dropped"));
        let log = feed::record(&world.node().view(), world.bucket_id("data"))
            .unwrap()
            .unwrap();
        assert!((MIB / 2..=MIB).contains(&log.bytes), "{} bytes", log.bytes);

        *link.remaining.lock() = None;
        world.advance(SETTLING_TIME);
        world.advance(SETTLING_TIME);
        let events = link.events.lock();
        let delivered: Vec<usize> = events.iter().filter_map(|event| event.key.parse().ok()).collect();
        assert!(delivered.len() < EVENTS);
        let missing = (EVENTS - FITTING..EVENTS).find(|number| !delivered.contains(number));
        assert_eq!(missing, None);
    });
}
