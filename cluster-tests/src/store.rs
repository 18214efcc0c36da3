//! One backend of a cluster under test: a directory, or a provider that can go down.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use cluster_tests_provider::{
    ACCESS_KEY, BUCKET, Front, Provider, REGION, RequestHead, SECRET_KEY, Treatment, operation,
};

use crate::evidence::Folder;
use crate::port::Port;

/// A backend, and what the files of nodes say of it. It must outlive them.
#[derive(Debug)]
pub struct Store {
    name: String,
    keys: BTreeMap<String, String>,
    /// `None` for a directory. Ends before its folder goes.
    server: Option<Server>,
    folder: PathBuf,
    root: Folder,
}

#[derive(Debug)]
struct Server {
    provider: Mutex<Option<Provider>>,
    port: Port,
    journal: Arc<Journal>,
}

#[derive(Debug, Default)]
struct Journal(Mutex<Vec<String>>);

impl Front for Journal {
    fn before(&self, request: &RequestHead) -> Treatment {
        let line = format!("{} {}", operation(request), request.uri.path());
        self.0.lock().unwrap().push(line);
        Treatment::Pass
    }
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
        let server = Server {
            provider: Mutex::default(),
            port: Port::reserve(),
            journal: Arc::default(),
        };
        let endpoint = format!("http://{}", server.port.address());
        let store = Self::new(name, Some(server));
        store.up();
        store
            .with("endpoint", endpoint)
            .with("region", REGION)
            .with("bucket", BUCKET)
            .with("access_key_id", ACCESS_KEY)
            .with("secret_access_key", SECRET_KEY)
            .with("force_path_style", true)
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
            let journal = Arc::<Journal>::clone(&server.journal);
            Provider::start_at(self.root.path(), self.address(), journal).expect("a provider")
        });
    }

    /// Operation and path of each request that has reached its provider, in order.
    pub fn requests(&self) -> Vec<String> {
        self.server().journal.0.lock().unwrap().clone()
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
        self.server.as_ref().expect("a backend of type s3")
    }
}
