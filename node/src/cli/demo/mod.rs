//! `holdfast demo`: runs nodes with an embedded configuration and their own directory, access key and bucket.
//!
//! A single node runs in the demo's process. Multiple nodes run as child processes supervised by [`nodes`], so that one
//! can be killed while the others keep running.

mod embedded;
mod folder;
pub(super) mod nodes;
mod welcome;

use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use folder::{Credentials, DemoFolder};
use node_config::{BackendKind, Loaded, Loader, Secret};
use node_server::pki::PkiError;
pub(super) use welcome::{Place, Welcome};

/// The bucket that a demo begins with.
pub(crate) const BUCKET: &str = "demo";
/// The user whose credentials are printed.
const USER: &str = "demo";
/// Replication factor, and backend count of a new demo: the minimum that survives losing a backend.
const COPIES: u32 = 2;
/// Default node count: the minimum that survives losing a node.
const NODES: u32 = 3;
/// Most nodes of a demo; more are slower and show nothing new.
const MOST_NODES: u32 = 9;
/// Offset from the S3 port to the peer port, and from the peer port to the admin port.
const PORT_STEP: u16 = 100;

// What a demo is asked for. No doc comment: clap would show it.
#[derive(Args, Clone)]
pub(crate) struct DemoArgs {
    /// Number of nodes. Defaults to 3 for a new demo; an existing demo keeps its original number.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(MOST_NODES)))]
    nodes: Option<u32>,
    /// Directory for all demo data.
    #[arg(long, value_name = "DIR", default_value = "./demo-data")]
    data: PathBuf,
    /// S3 port of the first node; further nodes use the following ports. Peer ports start at P+100, admin ports at
    /// P+200, website ports at P+300.
    #[arg(long, value_name = "P", default_value_t = 9000)]
    port: u16,
    /// Access key. By default one is generated and stored in the data directory.
    #[arg(
        long,
        value_name = "K",
        env = nodes::ACCESS_KEY,
        requires = "secret_key"
    )]
    access_key: Option<String>,
    /// Secret key. Prefer the environment variable, which does not appear in process lists.
    #[arg(
        long,
        value_name = "S",
        env = nodes::SECRET_KEY,
        requires = "access_key",
        hide_env_values = true
    )]
    secret_key: Option<String>,
    /// Number of backends. With two or more, each object has two replicas. Defaults to 2, or to the existing demo's
    /// number.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=16))]
    backends: Option<u32>,
    /// Configuration file merged over each node's embedded configuration. Its buckets and users are added; its backends
    /// replace the demo's.
    #[arg(long, value_name = "OVERLAY.yaml")]
    config: Option<PathBuf>,
}

// One node of a demo that has several. No doc comment: clap would show it.
#[derive(Args, Clone)]
pub(crate) struct DemoNodeArgs {
    #[command(flatten)]
    pub(super) demo: DemoArgs,
    /// Node number, starting at 1.
    #[arg(long, value_name = "I")]
    pub(super) number: u32,
    /// Process id of the demo. The node exits when that process does.
    #[arg(long, value_name = "PID")]
    pub(super) parent: i32,
}

/// What a demo runs on.
#[derive(Clone)]
pub(crate) struct Demo {
    folder: DemoFolder,
    nodes: u32,
    /// The configuration of each node.
    embedded: Vec<Secret>,
    overlay: Option<PathBuf>,
    /// Credentials supplied by the user. They are not stored, and reach child nodes through the environment.
    given: Option<Credentials>,
    port: u16,
    /// Whether `--nodes` was omitted.
    inherited: bool,
}

/// Why a demo cannot start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DemoError {
    /// The folder holds a demo of another size.
    #[error(
        "the demo in {} has {found} {} and cannot be resized; use --data with another directory to start one with \
         {asked}",
        path.display(), if *found == 1 { "node" } else { "nodes" }
    )]
    OtherSize {
        /// The folder.
        path: PathBuf,
        /// Its number of nodes.
        found: u32,
        /// What was asked for.
        asked: u32,
    },
    /// Some ports would be beyond the last one.
    #[error("--port {port} is out of range for {nodes} nodes: the maximum is {most}")]
    Ports {
        /// What was asked for.
        port: u16,
        /// How many nodes there are.
        nodes: u32,
        /// The last port that would do.
        most: u32,
    },
    /// A file or folder could not be made or read.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// What was tried.
        action: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// Why it failed.
        source: io::Error,
    },
    /// The master key could not be made.
    #[error(transparent)]
    Key(#[from] node_crypto::keys::KeyFileError),
    /// Certificates could not be made.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// A node has no name.
    #[error("invalid node name: {0}")]
    Name(&'static str),
    /// The kept key cannot be read.
    #[error("{} must contain an access key and a secret on two lines; delete it to generate new ones", .0.display())]
    Credentials(PathBuf),
    /// The kept number of nodes cannot be read.
    #[error("{} does not contain a valid node count", .0.display())]
    Nodes(PathBuf),
    /// The configuration could not name the folder.
    #[error("path {} is not valid UTF-8", .0.display())]
    NotText(PathBuf),
    /// No randomness.
    #[error("cannot get random bytes from the operating system: {0}")]
    Random(getrandom::Error),
}

impl Demo {
    /// Makes the folder, the keys and the configurations, or finds them again.
    ///
    /// # Errors
    /// What is missing or wrong.
    pub(crate) fn prepare(args: &DemoArgs) -> Result<Self, DemoError> {
        let folder = DemoFolder::open(&args.data)?;
        let nodes = nodes_of(&folder, args.nodes)?;
        if nodes > 1 {
            let most = u32::from(u16::MAX) + 1 - 2 * u32::from(PORT_STEP) - nodes;
            if args.port == 0 || u32::from(args.port) > most {
                let port = args.port;
                return Err(DemoError::Ports { port, nodes, most });
            }
            folder.certificates(nodes)?;
            folder.forget_wiped_nodes(nodes)?;
        }
        let given = match (&args.access_key, &args.secret_key) {
            (Some(access_key), Some(secret_key)) => Some(Credentials {
                access_key: access_key.clone(),
                secret_key: Secret::new(secret_key.clone()),
            }),
            _ => None,
        };
        let credentials = match &given {
            Some(given) => given.clone(),
            None => folder.credentials()?,
        };
        let embedded = embedded::Embedded {
            backends: &folder.backends(args.backends)?,
            master_key: &folder.master_key()?,
            folder: &folder,
            nodes,
            port: args.port,
            credentials: &credentials,
        };
        let embedded = (1..=nodes).map(|number| Secret::new(embedded.of_node(number)));
        Ok(Self {
            embedded: embedded.collect(),
            folder,
            nodes,
            overlay: args.config.clone(),
            given,
            port: args.port,
            inherited: args.nodes.is_none(),
        })
    }

    /// Notice for a demo that has a single node only because it was created with one.
    pub(crate) fn notice(&self) -> Option<String> {
        (self.nodes == 1 && self.inherited).then(|| {
            format!(
                "The demo in {} was created with one node and cannot be resized. For three nodes, use --data with \
                 another directory.",
                self.data().display()
            )
        })
    }

    /// The configuration of a node, counted from 1: embedded, with the overlay over it.
    pub(crate) fn loader(&self, number: u32) -> Loader {
        let embedded = (number as usize)
            .checked_sub(1)
            .and_then(|at| self.embedded.get(at));
        let text = embedded.map_or("", Secret::expose);
        let mut loader = Loader::new().text("the embedded configuration", text);
        // Managed settings need a `cluster` section, whose ports a single node does not open.
        if self.nodes > 1 && self.folder.has_providers() {
            loader = loader.demo(self.folder.settings_file(number));
        }
        match &self.overlay {
            Some(overlay) => loader.overlay(overlay),
            None => loader,
        }
    }

    /// How many nodes there are.
    pub(crate) fn nodes(&self) -> u32 {
        self.nodes
    }

    /// The folder of everything that the demo keeps.
    pub(crate) fn data(&self) -> &Path {
        self.folder.path()
    }

    /// The welcome message; `None` if the overlay leaves the demo user without a key to print.
    pub(crate) fn welcome(&self, loaded: &Loaded) -> Option<Welcome> {
        let users = &loaded.config.cluster.users;
        let user = users.iter().find(|user| user.name.as_str() == USER)?;
        // An overlay may have replaced the backends.
        let backends = &loaded.config.cluster.backends;
        let has_own_backends = backends.iter().any(
            |backend| matches!(&backend.kind, BackendKind::Fs { path, .. } if path.starts_with(self.data())),
        );
        Some(Welcome {
            has_providers: has_own_backends && self.folder.has_providers(),
            data: self.data().to_owned(),
            credential: user.credential.clone(),
            scheme: match loaded.config.node.server.tls {
                Some(_) => "https",
                None => "http",
            },
        })
    }
}

/// How many nodes the demo in `folder` has: what it began with, or what is asked for now.
fn nodes_of(folder: &DemoFolder, asked: Option<u32>) -> Result<u32, DemoError> {
    match (folder.nodes()?, asked) {
        (Some(found), Some(asked)) if found != asked => Err(DemoError::OtherSize {
            path: folder.path().to_owned(),
            found,
            asked,
        }),
        (Some(found), _) => Ok(found),
        (None, asked) => {
            let nodes = asked.unwrap_or(NODES);
            // First, because the node count marks the demo as existing.
            folder.mark_new()?;
            folder.keep_nodes(nodes)?;
            Ok(nodes)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::folder::CREDENTIALS;
    use super::*;

    fn args(data: &Path) -> DemoArgs {
        DemoArgs {
            nodes: Some(1),
            data: data.to_owned(),
            port: 9000,
            access_key: None,
            secret_key: None,
            backends: None,
            config: None,
        }
    }

    fn words(demo: &Demo, address: &str) -> String {
        let loaded = demo.loader(1).load().unwrap();
        let welcome = demo.welcome(&loaded).unwrap();
        let address = address.parse().unwrap();
        welcome.at(&[Place { address, pid: None }]).to_string()
    }

    #[test]
    fn embedded_config_loads_and_restart_reuses_the_key() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("with space \"and\" $quotes");
        let first = Demo::prepare(&args(&data)).unwrap();
        let second = Demo::prepare(&args(&data)).unwrap();
        assert_eq!(words(&first, "0.0.0.0:9123"), words(&second, "0.0.0.0:9123"));
        assert!(words(&first, "0.0.0.0:9123").contains("http://127.0.0.1:9123"));
        let loaded = first.loader(1).load().unwrap();
        assert_eq!(loaded.config.cluster.buckets[0].name.as_str(), BUCKET);
        assert_eq!(loaded.config.cluster.users.len(), 1);
    }

    #[test]
    fn what_the_demo_makes_is_its_users_alone() {
        use std::os::unix::fs::PermissionsExt as _;
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("demo");
        Demo::prepare(&args(&data)).unwrap();
        for (name, expected) in [
            ("", 0o700),
            ("backend-1", 0o700),
            ("credentials", 0o600),
            ("master.key", 0o600),
        ] {
            let mode = fs::metadata(data.join(name)).unwrap().permissions().mode() & 0o7777;
            assert_eq!(mode, expected, "{name}");
        }
    }

    #[test]
    fn given_keys_are_not_stored_and_overlay_is_applied() {
        let folder = tempfile::tempdir().unwrap();
        let overlay = folder.path().join("overlay.yaml");
        fs::write(&overlay, "server: {shutdown_delay: 3s}").unwrap();
        let asked = DemoArgs {
            access_key: Some("given-key".to_owned()),
            secret_key: Some("it's $ecret".to_owned()),
            config: Some(overlay),
            ..args(folder.path())
        };
        let demo = Demo::prepare(&asked).unwrap();
        let config = demo.loader(1).load().unwrap().config;
        assert_eq!(
            config.cluster.users[0].credential.secret_access_key.expose(),
            "it's $ecret"
        );
        assert_eq!(config.node.server.shutdown_delay.as_secs(), 3);
        assert!(!folder.path().join(CREDENTIALS).exists());
        let words = words(&demo, "127.0.0.1:1");
        assert!(
            words.contains(r#"AWS_SECRET_ACCESS_KEY="it's "'$ecret'"#),
            "{words}"
        );
    }

    #[test]
    fn buckets_and_users_of_an_overlay_are_added_and_those_of_the_demo_stay() {
        let folder = tempfile::tempdir().unwrap();
        let overlay = folder.path().join("overlay.yaml");
        fs::write(
            &overlay,
            "buckets: [{name: photos, credentials: [{access_key_id: p, secret_access_key: secret-of-p}]}]\n\
             users: [{name: other, access_key_id: o, secret_access_key: secret-of-o, allowed_buckets: [photos]}]\n",
        )
        .unwrap();
        let asked = DemoArgs {
            config: Some(overlay.clone()),
            ..args(folder.path())
        };
        let demo = Demo::prepare(&asked).unwrap();
        let cluster = demo.loader(1).load().unwrap().config.cluster;
        let buckets: Vec<_> = cluster
            .buckets
            .iter()
            .map(|bucket| bucket.name.as_str())
            .collect();
        let users: Vec<_> = cluster.users.iter().map(|user| user.name.as_str()).collect();
        assert_eq!((buckets, users), (vec!["photos", BUCKET], vec!["other", USER]));

        // The overlay's bucket and user replace the embedded ones, and its credentials are printed.
        fs::write(
            &overlay,
            "buckets: [{name: demo, credentials: [{access_key_id: d, secret_access_key: secret-of-d}]}]\n\
             users: [{name: demo, access_key_id: mine, secret_access_key: secret-of-mine, allowed_buckets: ['*']}]\n",
        )
        .unwrap();
        let cluster = demo.loader(1).load().unwrap().config.cluster;
        assert_eq!((cluster.buckets.len(), cluster.users.len()), (1, 1));
        assert_eq!(cluster.buckets[0].credentials.len(), 1);
        assert!(words(&demo, "127.0.0.1:1").contains("AWS_SECRET_ACCESS_KEY=secret-of-mine"));
    }

    #[test]
    fn only_a_new_demo_spells_out_history_backups_and_scrubbing() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir_all(folder.path().join("old/node-1")).unwrap();
        for (name, expected) in [("new", true), ("new", true), ("old", false)] {
            let demo = Demo::prepare(&args(&folder.path().join(name))).unwrap();
            let config = demo.loader(1).load().unwrap().config;
            let cluster = config.cluster.without_default_protection();
            let protections = [
                !cluster.history_window.is_zero(),
                config.node.backup.without_default_protection().enabled,
                cluster.maintenance.scrub.interval.is_some(),
            ];
            assert_eq!(protections, [expected; 3], "{name}");
            assert_eq!(cluster.cache == node_common::CacheSize::Auto, expected, "{name}");
        }
    }

    #[test]
    fn only_a_new_demo_gets_providers_and_managed_settings() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("old")).unwrap();
        fs::write(folder.path().join("old/nodes"), "3\n").unwrap();
        for (name, nodes, has_providers, is_managed) in [
            ("new", 3, true, true),
            ("new", 3, true, true),
            ("single", 1, true, false),
            ("old", 3, false, false),
        ] {
            let asked = DemoArgs {
                nodes: Some(nodes),
                ..args(&folder.path().join(name))
            };
            let demo = Demo::prepare(&asked).unwrap();
            let settings = demo.loader(1).load().unwrap().config.cluster;
            assert_eq!(settings.file.is_managed(), is_managed, "{name}");
            let document = settings.to_json().unwrap();
            let signs = [
                document["routing_strategy"] == "spread",
                document["backends"][1]["price"].is_object(),
                words(&demo, "127.0.0.1:1").contains("stand for providers"),
            ];
            assert_eq!(signs, [has_providers; 3], "{name}");
        }
    }

    #[test]
    fn a_damaged_key_file_is_refused_and_not_replaced() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(CREDENTIALS), "only one line").unwrap();
        assert!(matches!(
            Demo::prepare(&args(folder.path())),
            Err(DemoError::Credentials(_))
        ));
    }

    #[test]
    fn a_new_demo_has_three_nodes_whose_configurations_are_whole_and_agree() {
        let folder = tempfile::tempdir().unwrap();
        let asked = DemoArgs {
            nodes: None,
            ..args(folder.path())
        };
        let demo = Demo::prepare(&asked).unwrap();
        assert_eq!((demo.nodes(), demo.notice()), (3, None));
        let mut settings = Vec::new();
        for (number, ports) in [
            (1, (9000, 9100, 9200)),
            (2, (9001, 9101, 9201)),
            (3, (9002, 9102, 9202)),
        ] {
            let loaded = demo.loader(number).load().unwrap();
            let node = loaded.config.node;
            let cluster = node.cluster.unwrap();
            let listens = (
                node.server.listen_addr.port,
                cluster.peer_addr.port,
                cluster.admin_addr.port,
            );
            assert_eq!(
                (node.name.to_string(), listens),
                (format!("node-{number}"), ports)
            );
            settings.push(loaded.config.cluster.document().to_owned());
        }
        settings.dedup();
        assert_eq!(settings.len(), 1, "settings that are offered to the cluster");
        assert!(folder.path().join("pki/admin.crt").exists());
        // The next demo finds the same certificates: a node that were given another CA's would be refused.
        let before = fs::read(folder.path().join("pki/node-1.crt")).unwrap();
        Demo::prepare(&asked).unwrap();
        assert_eq!(fs::read(folder.path().join("pki/node-1.crt")).unwrap(), before);
    }

    #[test]
    fn demo_keeps_its_initial_node_count() {
        let folder = tempfile::tempdir().unwrap();
        // As a demo of one node left it before there were several.
        fs::create_dir(folder.path().join("node-1")).unwrap();
        let unasked = DemoArgs {
            nodes: None,
            ..args(folder.path())
        };
        let demo = Demo::prepare(&unasked).unwrap();
        assert_eq!(demo.nodes(), 1);
        assert!(demo.notice().unwrap().contains("--data"));
        assert!(demo.loader(1).load().unwrap().config.node.cluster.is_none());
        let three = DemoArgs {
            nodes: Some(3),
            ..unasked
        };
        let refused = Demo::prepare(&three).err().unwrap();
        assert!(matches!(
            refused,
            DemoError::OtherSize {
                found: 1,
                asked: 3,
                ..
            }
        ));
    }

    #[test]
    fn ports_that_do_not_exist_are_refused_before_anything_starts() {
        let folder = tempfile::tempdir().unwrap();
        let on = |port| DemoArgs {
            nodes: Some(3),
            port,
            ..args(folder.path())
        };
        assert!(Demo::prepare(&on(65_333)).is_ok());
        for port in [0, 65_334, 65_535] {
            assert!(matches!(
                Demo::prepare(&on(port)),
                Err(DemoError::Ports { most: 65_333, .. })
            ));
        }
    }

    #[test]
    fn demo_defaults_to_two_backends_and_remembers_the_count() {
        let folder = tempfile::tempdir().unwrap();
        let start = |data, backends| {
            let demo = Demo::prepare(&DemoArgs {
                backends,
                ..args(&folder.path().join(data))
            })
            .unwrap();
            let settings = demo.loader(1).load().unwrap().config.cluster;
            (settings.backends.len(), settings.replication.factor)
        };
        assert_eq!(start("usual", None), (2, 2));
        for (asked, expected) in [
            (Some(1), (1, 1)),
            (None, (1, 1)),
            (Some(3), (3, 2)),
            (None, (3, 2)),
        ] {
            assert_eq!(start("grown", asked), expected);
        }
    }
}
