//! The bodies and ETags behind the values of a history.

use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;

use crate::history::Value;
use crate::s3::etag_of;
use crate::seed::Rng;

/// Makes bodies that differ from write to write and from those of every other history, and tells from an
/// ETag or a body which write made it.
#[derive(Debug)]
pub struct Values {
    /// Stands in every body: what another run has left in a bucket is foreign.
    run: u64,
    made: Mutex<Made>,
}

#[derive(Debug, Default)]
struct Made {
    by_etag: HashMap<String, Value>,
    etags: HashMap<Value, String>,
    copied: HashSet<Value>,
}

impl Values {
    pub(super) fn new() -> Self {
        Self {
            run: getrandom::u64().expect("randomness"),
            made: Mutex::default(),
        }
    }

    /// A new value and its body, which has about `length` bytes and never fewer than name it.
    pub fn draw(&self, length: usize) -> (Value, Bytes) {
        let mut made = self.made.lock().unwrap_or_else(PoisonError::into_inner);
        let number = made.etags.len() as u64;
        let value = Value::new(number);
        let mut body = format!("{value} of {:016x}\n", self.run).into_bytes();
        let filler = length.saturating_sub(body.len());
        body.extend(Rng::new(number << 1).bytes(filler));
        let etag = etag_of(&body);
        made.by_etag.insert(etag.clone(), value);
        made.etags.insert(value, etag);
        (value, body.into())
    }

    /// Whether the caller is the first to copy `value`. The checker needs each key to be given a value at most once.
    pub fn claim_copy(&self, value: Value) -> bool {
        self.made
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .copied
            .insert(value)
    }

    /// The ETag of a value, with quotes; of one that nobody has made, an ETag that nothing has.
    pub fn etag(&self, value: Value) -> String {
        let made = self.made.lock().unwrap_or_else(PoisonError::into_inner);
        let known = made.etags.get(&value).cloned();
        known.unwrap_or_else(|| etag_of(value.to_string().as_bytes()))
    }

    /// The value that has this ETag, foreign where none has.
    pub fn of_etag(&self, etag: &str) -> Value {
        let made = self.made.lock().unwrap_or_else(PoisonError::into_inner);
        made.by_etag.get(etag).copied().unwrap_or_else(|| {
            let mut hasher = DefaultHasher::new();
            etag.hash(&mut hasher);
            Value::foreign(hasher.finish())
        })
    }

    /// The value that has this body, foreign where none has: one byte of another makes it foreign.
    pub fn of_body(&self, body: &[u8]) -> Value {
        self.of_etag(&etag_of(body))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_and_its_etag_name_the_value() {
        let values = Values::new();
        for length in [0, 1, 40, 70_000] {
            let (value, body) = values.draw(length);
            assert!(body.len() >= length);
            assert_eq!(values.of_body(&body), value);
            assert_eq!(values.of_etag(&values.etag(value)), value);
        }
    }

    #[test]
    fn a_body_with_one_byte_of_another_is_foreign() {
        let values = Values::new();
        let (value, body) = values.draw(100);
        let mut mixed = body.to_vec();
        mixed[99] ^= 1;
        assert_ne!(values.of_body(&mixed), value);
        assert!(values.of_body(&mixed).to_string().starts_with("foreign-"));
        assert_ne!(values.of_body(&mixed), values.of_body(&body[..99]));
    }

    #[test]
    fn a_body_of_another_history_is_foreign() {
        let (here, there) = (Values::new(), Values::new());
        let (value, _) = here.draw(10);
        let (same_number, body) = there.draw(10);
        assert_eq!(value, same_number);
        assert!(here.of_body(&body).to_string().starts_with("foreign-"));
    }
}
