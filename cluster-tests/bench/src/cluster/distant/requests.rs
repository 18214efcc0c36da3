//! The rows that measure clients' requests. Each row stores the objects that it needs, so it can run alone.

use std::time::{Duration, Instant};

use cluster_tests_kit::data::random_bytes;

use super::DistantRow as Row;
use super::client::{Client, concurrently};
use super::comparison::{Comparison, Method, percentile};
use crate::report::Goal;
use crate::suite::{KIB_4, MIB, SuiteError};

const LARGE: usize = 48 * MIB;
/// The keys of large objects from one PUT, and from a multipart upload.
const WHOLE: &str = "whole";
const PARTS: &str = "parts";
/// Small objects that the rows read. The other small rows have as many steps.
const SMALL_OBJECTS: usize = 31;
const SMALL_FOLDER: &str = "small/";
/// Four of this many direct requests are slow, and the p99 is the third slowest.
const TAIL_STEPS: usize = 200;
const RANGE: usize = 128 << 10;
const RANGES: usize = 64;
const ABANDON_AFTER: usize = 896 << 10;
const IDLE: Duration = Duration::from_secs(60);
/// Concurrent PUTs after the idle time. The GET before them opens a connection, which the median PUT cannot reuse.
const IDLE_WRITERS: usize = 3;

pub(super) struct RequestRows<'a> {
    comparison: Comparison<'a>,
    /// The content of the large objects. Smaller ones are slices of it.
    content: Vec<u8>,
    /// Which of [`WHOLE`], [`PARTS`] and [`SMALL_FOLDER`] every side has.
    stored: Vec<&'static str>,
}

impl<'a> RequestRows<'a> {
    pub(super) fn new(comparison: Comparison<'a>) -> Self {
        Self {
            comparison,
            content: random_bytes(1, LARGE),
            stored: Vec::new(),
        }
    }

    /// Measures a row, unless it is [`Row::Idle`] or concerns background copies or the cache.
    pub(super) fn measure(&mut self, row: Row) -> Result<(), SuiteError> {
        match row {
            Row::Put4k => self.small_puts("PUT 4 KiB, median", Method::Median(SMALL_OBJECTS), Goal::None),
            Row::Get4k => self.small_gets("GET 4 KiB, median", Method::Median(SMALL_OBJECTS)),
            Row::PutTail => self.small_puts(
                "PUT 4 KiB, p99 if 2 % are slow",
                Method::Tail(TAIL_STEPS),
                Goal::Under(0.5),
            ),
            Row::GetTail => self.small_gets("GET 4 KiB, p99 if 2 % are slow", Method::Tail(TAIL_STEPS)),
            Row::Head => self.heads(),
            Row::List => self.listings(),
            Row::Put24m => self.large_put(),
            Row::Upload => self.upload(),
            Row::Download => self.download(),
            Row::GetWhole => self.large_get("GET 48 MiB from one PUT", WHOLE),
            Row::GetParts => self.large_get("GET 48 MiB from six parts", PARTS),
            Row::Ranges => self.successive_ranges("8 MiB in ranges of 128 KiB, aligned", 8 * MIB),
            Row::UnalignedRanges => {
                self.successive_ranges("8 MiB in ranges of 128 KiB, unaligned", 24 * MIB + 1000)
            }
            Row::RandomRanges => self.random_ranges(),
            Row::Abandoned => self.abandoned_gets(),
            Row::Idle | Row::Repair | Row::Offsite | Row::Drain | Row::SteadyWrites => Ok(()),
            Row::CacheGets | Row::CacheRanges | Row::CacheCold | Row::CacheSkewed => Ok(()),
        }
    }

    /// Measures a GET and a PUT after an idle minute. `meanwhile` runs in that minute, and can lengthen it.
    pub(super) fn after_idle<T>(
        &mut self,
        meanwhile: impl FnOnce() -> Result<T, SuiteError>,
    ) -> Result<T, SuiteError> {
        self.store(SMALL_FOLDER)?;
        let content = &self.content;
        let puts = |client: &Client, folder: &str| {
            let times = concurrently(0..IDLE_WRITERS, |number| {
                client.put(&format!("{folder}/{number}"), small(content, number))
            });
            times.map(|times| percentile(times, 50))
        };
        self.comparison.prepare(|client| puts(client, "before-idle"))?;
        let idle_since = Instant::now();
        let result = meanwhile()?;
        std::thread::sleep(IDLE.saturating_sub(idle_since.elapsed()));

        let seconds = idle_since.elapsed().as_secs();
        let goal = Goal::Under(1.4);
        let title = format!("GET 4 KiB after {seconds} s without requests");
        self.comparison
            .measure(&title, Method::Median(1), goal, |client, number| {
                client.get(&small_key(number), small(content, number))
            })?;
        let title = format!("PUT 4 KiB after {seconds} s without requests");
        self.comparison
            .measure(&title, Method::Median(1), goal, |client, _| {
                puts(client, "after-idle")
            })?;
        Ok(result)
    }

    fn small_puts(&mut self, title: &str, method: Method, goal: Goal) -> Result<(), SuiteError> {
        // A node that has served no requests would not know which response is late.
        self.store(SMALL_FOLDER)?;
        let folder = match method {
            Method::Tail(_) => "tail",
            _ => "median",
        };
        self.comparison.measure(title, method, goal, |client, number| {
            client.put(&format!("{folder}/{number}"), small(&self.content, number))
        })?;
        Ok(())
    }

    fn small_gets(&mut self, title: &str, method: Method) -> Result<(), SuiteError> {
        self.store(SMALL_FOLDER)?;
        self.comparison
            .measure(title, method, Goal::None, |client, step| {
                let number = step % SMALL_OBJECTS;
                client.get(&small_key(number), small(&self.content, number))
            })?;
        Ok(())
    }

    fn heads(&mut self) -> Result<(), SuiteError> {
        self.store(SMALL_FOLDER)?;
        let head = |client: &Client, number| client.head(&small_key(number), KIB_4);
        self.comparison
            .measure("HEAD, median", Method::Median(SMALL_OBJECTS), Goal::None, head)?;
        Ok(())
    }

    fn listings(&mut self) -> Result<(), SuiteError> {
        self.store(SMALL_FOLDER)?;
        let title = format!("LIST {SMALL_OBJECTS} keys, median");
        let list = |client: &Client, _| client.list(SMALL_FOLDER, SMALL_OBJECTS);
        self.comparison
            .measure(&title, Method::Median(SMALL_OBJECTS), Goal::None, list)?;
        Ok(())
    }

    fn large_put(&mut self) -> Result<(), SuiteError> {
        let body = &self.content[..24 * MIB];
        let put = |client: &Client, _| client.put("streamed", body);
        self.comparison.measure(
            "PUT 24 MiB in one stream",
            Method::Total(1),
            Goal::Under(0.7),
            put,
        )?;
        self.comparison
            .prepare(|client| client.get_in_parts("streamed", body))
    }

    fn upload(&mut self) -> Result<(), SuiteError> {
        let upload = |client: &Client, _| client.put_in_parts(PARTS, &self.content);
        self.comparison.measure(
            "Upload 48 MiB in parallel parts",
            Method::Total(1),
            Goal::None,
            upload,
        )?;
        self.stored.push(PARTS);
        Ok(())
    }

    fn download(&mut self) -> Result<(), SuiteError> {
        self.store(PARTS)?;
        let download = |client: &Client, _| client.get_in_parts(PARTS, &self.content);
        self.comparison.measure(
            "Download 48 MiB in parallel ranges",
            Method::Total(1),
            Goal::None,
            download,
        )?;
        Ok(())
    }

    fn large_get(&mut self, title: &str, key: &'static str) -> Result<(), SuiteError> {
        self.store(key)?;
        let get = |client: &Client, _| client.get(key, &self.content);
        let traffic = self
            .comparison
            .measure(title, Method::Total(1), Goal::Under(0.5), get)?;
        let fetched = traffic.bytes_fetched as f64 / LARGE as f64;
        self.comparison
            .add_cost("bytes fetched", fetched, "of read", Goal::Under(1.25));
        Ok(())
    }

    fn successive_ranges(&mut self, title: &str, first: usize) -> Result<(), SuiteError> {
        self.store(WHOLE)?;
        let get = |client: &Client, number: usize| {
            let start = first + number * RANGE;
            client.get_range(WHOLE, &self.content, start..start + RANGE)
        };
        let traffic = self
            .comparison
            .measure(title, Method::Total(RANGES), Goal::Under(0.4), get)?;
        let at_most_a_quarter = Goal::Under((RANGES / 4 + 1) as f64);
        let gets = traffic.count("GET") as f64;
        self.comparison
            .add_cost("billed GETs", gets, "requests", at_most_a_quarter);
        Ok(())
    }

    fn random_ranges(&mut self) -> Result<(), SuiteError> {
        self.store(WHOLE)?;
        let get = |client: &Client, number: usize| {
            // A large prime scatters the offsets, and every run reads the same ones.
            let start = (number + 1) * 32_452_843 % (LARGE - KIB_4);
            client.get_range(WHOLE, &self.content, start..start + KIB_4)
        };
        self.comparison.measure(
            "4 KiB at a random offset, median",
            Method::Median(15),
            Goal::None,
            get,
        )?;
        Ok(())
    }

    fn abandoned_gets(&mut self) -> Result<(), SuiteError> {
        for (key, origin) in [(WHOLE, "one PUT"), (PARTS, "six parts")] {
            self.store(key)?;
            let title = format!("GET from {origin}, abandoned after {} KiB", ABANDON_AFTER >> 10);
            let get = |client: &Client, _| client.abandon_get(key, &self.content[..ABANDON_AFTER]);
            let traffic = self
                .comparison
                .measure(&title, Method::Total(1), Goal::None, get)?;
            let fetched = traffic.bytes_fetched as f64 / MIB as f64;
            self.comparison
                .add_cost("bytes fetched", fetched, "MiB", Goal::None);
        }
        Ok(())
    }

    /// Writes the objects of that name, unless an earlier row has.
    fn store(&mut self, name: &'static str) -> Result<(), SuiteError> {
        if self.stored.contains(&name) {
            return Ok(());
        }
        let content = &self.content;
        self.comparison.prepare(|client| match name {
            WHOLE => client.put(WHOLE, content),
            PARTS => client.put_in_parts(PARTS, content),
            _ => (0..SMALL_OBJECTS)
                .map(|number| client.put(&small_key(number), small(content, number)))
                .sum(),
        })?;
        self.stored.push(name);
        Ok(())
    }
}

fn small_key(number: usize) -> String {
    format!("{SMALL_FOLDER}{number}")
}

/// The content of a small object, which differs from that of every other number.
fn small(content: &[u8], number: usize) -> &[u8] {
    &content[number * KIB_4..][..KIB_4]
}
