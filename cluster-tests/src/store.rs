//! One backend of a cluster under test: a directory, or a provider that can go down.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use cluster_tests_provider::{ACCESS_KEY, BUCKET, Dialect, Double, Provider, REGION, RealServer, SECRET_KEY};

use crate::evidence::Folder;
use crate::port::Port;

/// A backend, and what the files of nodes say of it. It must outlive them.
#[derive(Debug)]
pub struct Store {
    name: String,
    keys: BTreeMap<String, String>,
    /// `None` for a directory, and for a real server without a double. Ends before its folder goes.
    server: Option<Server>,
    folder: PathBuf,
    root: Folder,
}

#[derive(Debug)]
struct Server {
    provider: Mutex<Option<Provider>>,
    port: Port,
    double: Arc<Double>,
    /// The real server behind the double; `None` for `s3s-fs`.
    upstream: Option<SocketAddr>,
}

impl Store {
    /// A directory that all nodes see.
    pub fn fs(name: &str) -> Self {
        let store = Self::new(name, None);
        let path = store.folder.clone();
        store
            .with("type", "fs")
            .with("path", path.display())
            .with("shared", true)
    }

    /// A bucket of `s3s-fs`, which runs in this process.
    pub fn s3(name: &str) -> Self {
        Self::imitating(name, Dialect::Plain)
    }

    /// A bucket of `s3s-fs` behind a double of `dialect`.
    pub fn imitating(name: &str, dialect: Dialect) -> Self {
        Self::behind_double(name, dialect, None).with_key(ACCESS_KEY, SECRET_KEY)
    }

    /// The bucket of a real server. Its [`folder`](Self::folder) is empty until a
    /// [`mirror`](crate::backend::mirror) is written to it.
    pub fn real(name: &str, server: &RealServer) -> Self {
        Self::new(name, None)
            .with_bucket_at(server.address())
            .with_key(RealServer::ACCESS_KEY, RealServer::SECRET_KEY)
    }

    /// Like [`real`](Self::real), but behind a double of `dialect`.
    pub fn proxied(name: &str, dialect: Dialect, server: &RealServer) -> Self {
        Self::behind_double(name, dialect, Some(server.address()))
            .with_key(RealServer::ACCESS_KEY, RealServer::SECRET_KEY)
    }

    fn behind_double(name: &str, dialect: Dialect, upstream: Option<SocketAddr>) -> Self {
        let server = Server {
            provider: Mutex::default(),
            port: Port::reserve(),
            double: Arc::new(Double::new(dialect)),
            upstream,
        };
        let address = server.port.address();
        let store = Self::new(name, Some(server));
        store.up();
        store.with_bucket_at(address)
    }

    fn with_bucket_at(self, address: SocketAddr) -> Self {
        self.with("endpoint", format!("http://{address}"))
            .with("region", REGION)
            .with("bucket", BUCKET)
            .with("force_path_style", true)
    }

    fn with_key(self, id: &str, secret: &str) -> Self {
        self.with("access_key_id", id).with("secret_access_key", secret)
    }

    fn new(name: &str, server: Option<Server>) -> Self {
        let root = Folder::make();
        let folder = root.path().join(BUCKET);
        std::fs::create_dir(&folder).expect("the folder of a backend");
        Self {
            name: name.to_owned(),
            keys: BTreeMap::new(),
            server,
            folder,
            root,
        }
    }

    /// Sets a key of its configuration.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl Display) -> Self {
        self.keys.insert(key.to_owned(), value.to_string());
        self
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Where its keys lie as files.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Where its provider listens.
    pub fn address(&self) -> SocketAddr {
        self.server().port.address()
    }

    /// Ends its provider: connections break, and new ones are refused.
    pub fn down(&self) {
        *self.server().provider.lock().unwrap() = None;
    }

    /// Starts its provider where it was, with what it had.
    pub fn up(&self) {
        let server = self.server();
        server.provider.lock().unwrap().get_or_insert_with(|| {
            let double = Arc::<Double>::clone(&server.double);
            let provider = match server.upstream {
                Some(upstream) => Provider::forward(upstream, self.address(), double),
                None => Provider::start_at(self.root.path(), self.address(), double),
            };
            provider.expect("a provider")
        });
    }

    /// Operation and path of each request that has reached its provider, in order.
    pub fn requests(&self) -> Vec<String> {
        self.double().requests()
    }

    /// The double in front of its provider, which injects faults and meters traffic.
    pub fn double(&self) -> &Double {
        &self.server().double
    }

    /// Its item in the list of backends.
    pub(crate) fn yaml(&self) -> String {
        let keys = self
            .keys
            .iter()
            .map(|(key, value)| format!("    {key}: {value}\n"));
        format!("  - name: {}\n{}", self.name, keys.collect::<String>())
    }

    fn server(&self) -> &Server {
        self.server.as_ref().expect("a backend behind a double")
    }
}
