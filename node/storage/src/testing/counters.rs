//! Captures the metric counters of a test's thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use metrics::{
    Counter, Gauge, Histogram, Key, KeyName, LocalRecorderGuard, Metadata, Recorder, SharedString, Unit,
};
use parking_lot::Mutex;

/// A metric's name and the values of its labels.
type Series = (String, Vec<String>);

#[derive(Default)]
pub(crate) struct Counters(Mutex<BTreeMap<Series, Arc<AtomicU64>>>);

impl Counters {
    /// Records this thread's counters until the guard is dropped.
    pub(crate) fn record(&self) -> LocalRecorderGuard<'_> {
        metrics::set_default_local_recorder(self)
    }

    /// The sum of the series of `name` that have all of these label values.
    pub(crate) fn get(&self, name: &str, values: &[&str]) -> u64 {
        let mut sum = 0;
        for ((metric, labels), count) in self.0.lock().iter() {
            let has_value = |value: &&str| labels.iter().any(|label| label == value);
            if metric == name && values.iter().all(has_value) {
                sum += count.load(Ordering::Relaxed);
            }
        }
        sum
    }
}

impl Recorder for Counters {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        let values = key.labels().map(|label| label.value().to_owned()).collect();
        let mut all = self.0.lock();
        let count = all.entry((key.name().to_owned(), values)).or_default();
        Counter::from_arc(count.clone())
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}
