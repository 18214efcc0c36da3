//! A Vault for named keys that can be taken down.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use node_crypto::keys::MasterKey;
use raft_types::named_key::MIN_WAIT;

use super::world::World;
use crate::keys::{KeyService, MasterSources};

#[derive(Clone, Debug, Default)]
pub struct FakeVault {
    pub is_down: Arc<AtomicBool>,
    pub has_lost_keys: Arc<AtomicBool>,
    /// Every key exists except the one named `missing`.
    is_missing: bool,
}

impl KeyService for FakeVault {
    fn name(&self) -> &str {
        "fake"
    }

    fn interval(&self) -> Duration {
        MIN_WAIT
    }

    fn encrypt<'a>(&'a self, key: &'a MasterKey) -> BoxFuture<'a, Result<Vec<u8>, String>> {
        Box::pin(async move { Ok(key.expose().to_vec()) })
    }

    fn decrypt<'a>(&'a self, sealed: &'a [u8]) -> BoxFuture<'a, Result<MasterKey, String>> {
        Box::pin(async move {
            if self.is_down.load(Ordering::Relaxed) {
                return Err("down".to_owned());
            }
            if self.has_lost_keys.load(Ordering::Relaxed) {
                return Err("400 Bad Request: encryption key not found".to_owned());
            }
            Ok(MasterKey::new(sealed.try_into().unwrap()).unwrap())
        })
    }

    fn maintain<'a>(&'a self, _: &'a [u8]) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async { Ok(false) })
    }

    fn with_key(&self, name: &str) -> Result<Arc<dyn KeyService>, String> {
        Ok(Arc::new(Self {
            is_down: Arc::clone(&self.is_down),
            has_lost_keys: Arc::clone(&self.has_lost_keys),
            is_missing: name == "missing",
        }))
    }

    fn check_exists(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            if self.is_missing {
                return Err("no such key".to_owned());
            }
            Ok(())
        })
    }
}

impl World {
    pub fn add_vault(&self) -> FakeVault {
        let vault = FakeVault::default();
        let mut sources = MasterSources::clone(&self.keys.masters.sources.load_full());
        sources.service = Some(Arc::new(vault.clone()));
        self.keys.reconfigure(sources).unwrap();
        vault
    }
}
