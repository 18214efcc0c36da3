//! A box that saves compile time.

use std::fmt;
use std::ops::Deref;

/// Holds a value behind a trait object, so that the compiler checks `Send` and `Sync` for its type only once.
///
/// Otherwise it walks every nested field again for each async trait method that can reach the value. The types of
/// openraft, foyer and the broker clients have thousands of those. Each access costs one virtual call.
pub struct Opaque<T>(Box<dyn Deref<Target = T> + Send + Sync>);

impl<T: Send + Sync + 'static> Opaque<T> {
    /// Boxes `value`.
    pub fn new(value: T) -> Self {
        Self(Box::new(Box::new(value)))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: fmt::Debug> fmt::Debug for Opaque<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, formatter)
    }
}
