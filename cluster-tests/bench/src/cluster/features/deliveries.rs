//! The rows that involve another system: events, alerts, bucket replication, migration, export and import.

use std::thread;
use std::time::Duration;

use cluster_tests_provider::{REGION, RealServer};

use super::admin;
use super::s3::{self, FILLER_BYTES};
use super::site::{EXPORT, SECRET_FILE, SOURCE, Site, wait_until};
use super::timings::{Timings, stopwatch};
use crate::cluster::client::{Client, Request};
use crate::cluster::store::KEY_DIGITS;
use crate::cluster::webhook::{NOTIFICATION_RULE, Webhook};
use crate::suite::SuiteError;

const EVENTS: &str = "events";
const REPLICATED: &str = "replicated";
/// The backend that has objects to import.
const EXISTING: &str = "existing";
const POLL: Duration = Duration::from_millis(5);
/// Transfers yield to clients for up to ten seconds after their requests, which the leader sees in the next reports.
const UNTIL_IDLE: Duration = Duration::from_secs(11);

pub(super) struct Deliveries<'a> {
    site: &'a Site,
    webhook: Webhook,
    events: Client,
    /// The objects written to `events`.
    announced: usize,
    replicated: Client,
    standby: Client,
}

/// The keys of one row.
fn keys(objects: usize) -> impl Iterator<Item = String> {
    (0..objects).map(move |number| format!("{}{number}", prefix(objects)))
}

fn prefix(objects: usize) -> String {
    format!("{objects}/")
}

/// The options with which a command reaches a distant bucket's provider.
fn provider_options(bucket: &Client) -> String {
    format!(
        "--endpoint http://{} --region {REGION} --access-key-id {} --secret-file {SECRET_FILE}",
        bucket.address,
        RealServer::ACCESS_KEY
    )
}

impl<'a> Deliveries<'a> {
    pub(super) fn set_up(site: &'a Site, timings: &mut Timings) -> Result<Self, SuiteError> {
        let webhook = Webhook::start()?;
        let url = format!("http://{}/", webhook.address);
        admin::once(site, "cluster alerts set", &url, "", timings);
        let events = site.s3().create(EVENTS)?;
        let target = format!("hook --type webhook --endpoint {url} --bucket {EVENTS}");
        admin::once(site, "cluster settings targets add", &target, "", timings);
        s3::configure(&events, "notification", NOTIFICATION_RULE)?;

        let standby = site.distant_bucket(REPLICATED)?;
        s3::enable_versioning(&standby)?;
        let replicated = site.s3().create(REPLICATED)?;
        let options = format!("{REPLICATED} {}", provider_options(&standby));
        admin::once(site, "buckets replication setup", &options, "", timings);
        Ok(Self {
            site,
            webhook,
            events,
            announced: 0,
            replicated,
            standby,
        })
    }

    pub(super) fn time(&mut self, objects: usize, timings: &mut Timings) -> Result<(), SuiteError> {
        let size = format!("{objects} keys");
        let numbers = self.announced..self.announced + objects;
        self.announced = numbers.end;
        timings.once("Job: PUTs until their events arrive", &size, || {
            let keys = numbers.clone().map(|number| format!("{number:0KEY_DIGITS$}"));
            stopwatch(|| {
                s3::fill(&self.events, keys, FILLER_BYTES)?;
                wait_until("the events arrive", POLL, || {
                    Ok(self.webhook.first_missing(numbers.start) == numbers.end)
                })
            })
        });
        timings.once("Job: PUTs until they are replicated", &size, || {
            stopwatch(|| {
                s3::fill(&self.replicated, keys(objects), FILLER_BYTES)?;
                wait_until("the replicas arrive", POLL, || {
                    Ok(self.count_at_standby(objects)? == objects)
                })
            })
        });
        self.time_transfers(objects, &size, timings)
    }

    fn count_at_standby(&self, objects: usize) -> Result<usize, SuiteError> {
        let prefix = prefix(objects);
        let listing = self.standby.send(&Request {
            query: &[("list-type", "2"), ("prefix", prefix.as_str())],
            ..Request::new("GET", "")
        })?;
        Ok(listing.text().matches("<Key>").count())
    }

    fn time_transfers(&self, objects: usize, size: &str, timings: &mut Timings) -> Result<(), SuiteError> {
        let site = self.site;
        let prefix = prefix(objects);
        s3::fill(&site.source, keys(objects), FILLER_BYTES)?;
        let name = format!("migrated-{objects}");
        let migrated = site.s3().create(&name)?;
        thread::sleep(UNTIL_IDLE);
        let mut id = 0;
        timings.once("CLI: transfers migrate", size, || {
            let (transfer, took) = site.run(&format!(
                "transfers migrate {SOURCE} --bucket {name} --prefix {prefix}"
            ))?;
            id = transfer["id"].as_u64().unwrap_or_default();
            migrated.list(&prefix, objects)?;
            Ok(took)
        });
        // A MinIO source needs the list of the keys that it hides. It has none here.
        site.write_file("hidden-keys", "")?;
        let transfer = format!("{name} {id} --hidden-keys hidden-keys");
        admin::once(site, "transfers verify", &transfer, size, timings);
        admin::once(
            site,
            "transfers export",
            &format!("{name} --to {EXPORT}"),
            size,
            timings,
        );
        timings.once("CLI: snapshots copy", size, || {
            site.admin(&format!("snapshots create {name} whole"))?;
            let copy = format!("copy-{objects}");
            let took = site.time(&format!("snapshots copy {name} whole {copy}"))?;
            site.s3().bucket(&copy).list(&prefix, objects)?;
            Ok(took)
        });
        Ok(())
    }

    /// Adds a backend, which may then get replicas of other objects.
    pub(super) fn time_imports(&self, counts: [usize; 2], timings: &mut Timings) -> Result<(), SuiteError> {
        let site = self.site;
        let existing = site.distant_bucket(EXISTING)?;
        s3::fill(&existing, counts.into_iter().flat_map(keys), FILLER_BYTES)?;
        let options = format!(
            "{EXISTING} --bucket {EXISTING} {} --path-style",
            provider_options(&existing)
        );
        admin::once(site, "backends add", &options, "", timings);
        thread::sleep(UNTIL_IDLE);
        for objects in counts {
            let name = format!("imported-{objects}");
            let imported = site.s3().create(&name)?;
            let prefix = prefix(objects);
            timings.once("CLI: transfers import", &format!("{objects} keys"), || {
                let took = site.time(&format!(
                    "transfers import {EXISTING} --bucket {name} --prefix {prefix}"
                ))?;
                imported.list(&prefix, objects)?;
                Ok(took)
            });
        }
        Ok(())
    }
}
