//! A side of the cache rows, which may have several nodes, and the measurement of a row on several sides.

use std::thread::sleep;
use std::time::Duration;

use super::super::client::Client;
use super::super::comparison::{Measurement, QUIET_ROUND_TRIPS, percentile};
use super::super::providers::Providers;
use super::super::traffic::Traffic;
use crate::suite::SuiteError;

/// The shortest time without traffic after which a side counts as quiet.
const SHORTEST_QUIET: Duration = Duration::from_millis(150);

/// A way to reach the providers, with a link of its own.
pub(super) struct Side {
    pub(super) title: &'static str,
    /// One for each node.
    pub(super) clients: Vec<Client>,
    pub(super) providers: Providers,
}

impl Side {
    /// The client of a node. The numbers wrap around, so that successive ones name different nodes.
    pub(super) fn node(&self, number: usize) -> &Client {
        &self.clients[number % self.clients.len()]
    }

    /// Opens each node's connections, and has it load the bucket's key. Each `round` has its own objects.
    pub(super) fn warm_up(&self, round: usize) -> Result<(), SuiteError> {
        for (number, client) in self.clients.iter().enumerate() {
            let key = format!("first-{round}-{number}");
            client.put(&key, b"x")?;
            client.get(&key, b"x")?;
        }
        Ok(())
    }
}

/// Runs `steps` steps on each side, and returns the sides' median times and total traffic. The sides take turns at each
/// step, so that they share the machine's noise.
pub(super) fn measure(
    sides: &[&Side],
    steps: usize,
    step: impl Fn(&Side, usize) -> Result<Duration, SuiteError>,
) -> Result<Vec<Measurement>, SuiteError> {
    let before = settled_traffic(sides);
    let mut times = vec![Vec::new(); sides.len()];
    for number in 0..steps {
        for (side, times) in sides.iter().zip(&mut times) {
            times.push(step(side, number)?);
        }
    }
    let after = settled_traffic(sides);
    let measurements = times.into_iter().enumerate().map(|(index, times)| Measurement {
        side: sides[index].title,
        milliseconds: percentile(times, 50).as_secs_f64() * 1e3,
        traffic: after[index].clone().since(&before[index]),
    });
    Ok(measurements.collect())
}

/// Waits for the requests that no client waits for, and returns each side's traffic so far.
pub(super) fn settled_traffic(sides: &[&Side]) -> Vec<Traffic> {
    let traffic = || -> Vec<Traffic> { sides.iter().map(|side| side.providers.traffic()).collect() };
    let round_trips = sides
        .iter()
        .map(|side| side.providers.link.conditions().round_trip);
    let quiet = round_trips.max().unwrap_or_default() * QUIET_ROUND_TRIPS;
    loop {
        let earlier = traffic();
        sleep(quiet.max(SHORTEST_QUIET));
        if traffic() == earlier {
            return earlier;
        }
    }
}
