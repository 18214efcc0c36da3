//! The storage class that new replicas get at the provider.

use std::sync::Arc;

use parking_lot::Mutex;

use super::S3Backend;

/// Clones share the value, so that it can change while the backend is open.
#[derive(Clone, Debug, Default)]
pub struct ProviderClass(Arc<Mutex<Option<String>>>);

impl ProviderClass {
    /// Changes the class of later writes. `None` leaves the choice to the provider.
    pub fn set(&self, class: Option<String>) {
        *self.0.lock() = class;
    }

    pub(super) fn get(&self) -> Option<String> {
        self.0.lock().clone()
    }

    /// Holdfast's own files are small or short-lived, which cold classes charge extra for. The probe's objects stand for
    /// replicas.
    pub(super) fn of(&self, url: &str) -> Option<String> {
        self.get().filter(|_| is_replica(url) || is_probe(url))
    }
}

/// Replicas and shards are in the folder of their epoch, which has 16 hex digits.
fn is_replica(url: &str) -> bool {
    let folder = url.rsplit('/').nth(1).unwrap_or_default();
    folder.len() == 16 && folder.bytes().all(|byte| byte.is_ascii_hexdigit()) && !url.contains('?')
}

fn is_probe(url: &str) -> bool {
    url.rsplit_once('/')
        .is_some_and(|(folder, _)| folder.ends_with("/.holdfast/probe"))
}

impl S3Backend {
    /// Writes replicas in the storage class that `class` holds at the time.
    #[must_use]
    pub fn with_class(mut self, class: ProviderClass) -> Self {
        self.signer.class = class;
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_replicas_get_the_class() {
        let class = ProviderClass::default();
        class.set(Some("STANDARD_IA".to_owned()));
        let of = |key: &str| class.of(&format!("https://s3.example/bucket/.holdfast/{key}"));
        assert_eq!(
            of("cluster/000000000000000c/blob-00000020").as_deref(),
            Some("STANDARD_IA")
        );
        assert_eq!(of("identity"), None);
        assert_eq!(of("backups/cluster/1.log"), None);
    }
}
