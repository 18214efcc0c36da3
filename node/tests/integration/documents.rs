//! What documents tell people to type works: the blocks of `sh` in the guides are run, in
//! a folder that stands for the root of the file system, with doubles for what would change the machine.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use futures_util::TryStreamExt;
use node_server::lifecycle::Lifecycle;
use tempfile::TempDir;

use crate::support::Running;

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn document(path: &str) -> String {
    fs::read_to_string(repository().join(path)).unwrap()
}

/// The text under a second-level heading.
fn section(path: &str, heading: &str) -> String {
    let text = document(path);
    let mut sections = text.split("\n## ");
    let found = sections.find(|section| section.lines().next() == Some(heading));
    found.unwrap().to_owned()
}

/// The blocks of code of a language, in their order.
fn blocks(text: &str, language: &str) -> Vec<String> {
    text.split(&format!("```{language}\n"))
        .skip(1)
        .map(|rest| rest.split("```").next().unwrap().to_owned())
        .collect()
}

/// A folder that stands for the root of the file system.
struct Root(TempDir);

/// Folders of the machine that documents name, and where the binary is built.
const PLACES: [&str; 6] = [
    "/etc/holdfast",
    "/etc/default",
    "/etc/systemd/system",
    "/var/lib/holdfast",
    "/srv/holdfast",
    "/usr/local/bin",
];

/// Commands that change the machine or need a network. Each says what it was asked.
const DOUBLES: [&str; 4] = ["useradd", "systemctl", "aws", "curl"];

impl Root {
    fn new() -> Self {
        let root = Self(TempDir::new().unwrap());
        fs::create_dir(root.path("doubles")).unwrap();
        for double in DOUBLES {
            root.command(double, &format!("echo \"{double} $*\""));
        }
        // There is no user to become, or to give files to.
        root.command("runuser", "shift 3; exec \"$@\"");
        root.command(
            "install",
            "for word; do shift; case $word in -o|-g) skip=1;; *) [ -n \"$skip\" ] || set -- \"$@\" \"$word\"; skip=;; \
             esac; done; exec /usr/bin/install \"$@\"",
        );
        std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_holdfast"), root.path("doubles/holdfast")).unwrap();
        for place in ["/etc/default", "/etc/systemd/system", "/usr/local/bin"] {
            fs::create_dir_all(root.path(&place[1..])).unwrap();
        }
        root
    }

    fn path(&self, below: &str) -> PathBuf {
        self.0.path().join(below)
    }

    fn command(&self, name: &str, script: &str) {
        let path = self.path("doubles").join(name);
        fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// A text of a document as it is meant below this root, where nothing listens on a known port.
    fn below(&self, text: &str) -> String {
        let mut text = text.replace(
            "~/.cache/holdfast/target/release/holdfast",
            env!("CARGO_BIN_EXE_holdfast"),
        );
        for place in PLACES {
            text = text.replace(place, &format!("{}{place}", self.0.path().display()));
        }
        text.replace("\":9000\"", "\"127.0.0.1:0\"")
            .replace("127.0.0.1:9300", "127.0.0.1:0")
    }

    fn shell(&self, script: &str) -> Command {
        let mut command = Command::new("sh");
        command
            .args(["-eu", "-c", script])
            .current_dir(self.0.path())
            .env_clear()
            .env(
                "PATH",
                format!("{}:/usr/bin:/bin", self.path("doubles").display()),
            )
            .stdin(Stdio::null());
        command
    }

    /// Runs a command that serves: waits until it says so, then tells it to stop.
    fn serves(&self, mut command: Command) {
        // A document may start more than one.
        let _ = fs::remove_file(self.path("notify"));
        let socket = UnixDatagram::bind(self.path("notify")).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let mut running = Running::spawn(command.env("NOTIFY_SOCKET", self.path("notify")));
        let mut buffer = [0; 512];
        while !buffer.starts_with(b"READY=1") {
            buffer.fill(0);
            if let Err(error) = socket.recv(&mut buffer) {
                running.child().kill().unwrap();
                panic!("it does not serve ({error}):\n{}", running.end().2);
            }
        }
        running.signal("TERM");
        let (code, _, log) = running.end();
        assert_eq!(code, Some(0), "{log}");
    }
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o7777
}

#[test]
fn own_configuration_guide_yields_a_serving_node() {
    let root = Root::new();
    let guide = section("docs/guides/manual-setup.md", "Write your own configuration file");
    let yaml = blocks(&guide, "yaml").remove(0);
    fs::create_dir_all(root.path("etc/holdfast")).unwrap();
    fs::write(root.path("etc/holdfast/config.yaml"), root.below(&yaml)).unwrap();
    let script = root.below(&blocks(&guide, "sh").remove(0));
    let (before, serve) = script.trim_end().rsplit_once('\n').unwrap();
    assert!(serve.starts_with("holdfast serve"), "{serve}");
    let script = format!("{before} >&2\nexec {serve}\n");
    root.serves(root.shell(&script));
    assert_eq!(mode(&root.path("etc/holdfast/keys/master.key")), 0o600);
}

#[test]
fn slow_single_node_guide_yields_a_working_service() {
    let root = Root::new();
    for name in ["deploy/examples/one-node.yaml", "deploy/package/holdfast.service"] {
        let path = root.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, root.below(&document(name))).unwrap();
    }
    let guide = section("docs/guides/manual-setup.md", "Run a single node");
    let scripts = blocks(&guide, "sh");
    assert!(scripts.len() >= 3);
    let ran = root.shell(&root.below(&scripts.concat())).output().unwrap();
    let (said, words) = (
        String::from_utf8(ran.stdout).unwrap(),
        String::from_utf8(ran.stderr).unwrap(),
    );
    assert!(ran.status.success() && words.is_empty(), "{said}\n{words}");
    for expected in [
        "ok\n",
        "useradd --system",
        "systemctl enable --now holdfast",
        "s3 mb s3://first",
    ] {
        assert!(said.contains(expected), "{expected} is missing: {said}");
    }
    for (path, expected) in [
        ("etc/holdfast", 0o750),
        ("etc/holdfast/keys/master.key", 0o640),
        ("etc/holdfast/config.yaml", 0o640),
        ("etc/default/holdfast", 0o600),
        ("var/lib/holdfast", 0o700),
        ("var/lib/holdfast/objects", 0o700),
        ("usr/local/bin/holdfast", 0o755),
    ] {
        assert_eq!(mode(&root.path(path)), expected, "{path}");
    }

    // What the unit starts, with the variables that it reads.
    let unit = fs::read_to_string(root.path("etc/systemd/system/holdfast.service")).unwrap();
    let value = |key: &str| {
        unit.lines()
            .find_map(|line| line.strip_prefix(key))
            .unwrap()
            .to_owned()
    };
    let mut start = value("ExecStart=")
        .split(' ')
        .map(str::to_owned)
        .collect::<Vec<_>>()
        .into_iter();
    let mut command = Command::new(start.next().unwrap());
    command.args(start).env_clear();
    let variables = fs::read_to_string(value("EnvironmentFile=-")).unwrap();
    command.envs(variables.lines().map(|line| line.split_once('=').unwrap()));
    root.serves(command);
    assert_eq!(mode(&root.path("var/lib/holdfast/metadata")), 0o700);
}

#[test]
fn certificate_guide_yields_valid_config_at_every_step() {
    let root = Root::new();
    // Every reload is one of a node: what it would read is checked there.
    root.command(
        "systemctl",
        "echo \"systemctl $*\"; holdfast config check holdfast.yaml",
    );
    let guide = section("docs/guides/manual-setup.md", "Manage certificates");
    let yaml = blocks(&guide, "yaml").remove(0);
    let backend = "backends: [{name: shelf, path: /srv/holdfast, shared: true}]\n\
                   users: [{access_key: someone, secret_key: canary-of-the-tests, allowed_buckets: ['*']}]\n";
    fs::create_dir_all(root.path("srv/holdfast")).unwrap();
    fs::write(
        root.path("holdfast.yaml"),
        root.below(&format!("{yaml}{backend}")),
    )
    .unwrap();
    let private = fs::Permissions::from_mode(0o600);
    fs::set_permissions(root.path("holdfast.yaml"), private).unwrap();
    let mut scripts = blocks(&guide, "sh");
    assert!(scripts.len() >= 4);
    // A node reads a renewed certificate without a reload.
    let renewal = scripts
        .iter_mut()
        .find(|script| script.contains("--out pki/nodes --force"));
    renewal.unwrap().push_str("holdfast config check holdfast.yaml\n");
    let ran = root.shell(&root.below(&scripts.concat())).output().unwrap();
    let (said, words) = (
        String::from_utf8(ran.stdout).unwrap(),
        String::from_utf8(ran.stderr).unwrap(),
    );
    assert!(ran.status.success(), "{said}\n{words}");
    let reloads = "systemctl reload holdfast\nok\n".repeat(3);
    assert_eq!(said, format!("ok\n{reloads}"), "{words}");
    assert!(!words.contains("warning"), "{words}");
    for (path, expected) in [
        ("etc/holdfast/keys/node.key", 0o640),
        ("etc/holdfast/keys/cluster.secret", 0o640),
        ("pki/ca.key", 0o600),
        ("pki/admins/ann.key", 0o600),
    ] {
        assert_eq!(mode(&root.path(path)), expected, "{path}");
    }
    let trusted = fs::read(root.path("etc/holdfast/keys/ca.crt")).unwrap();
    assert_eq!(trusted, fs::read(root.path("pki-next/ca.crt")).unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_guide_yields_a_working_cluster() {
    let root = Root::new();
    let yaml = "server: {listen_addr: '127.0.0.1:0'}\ndata_dir: /var/lib/holdfast/metadata\n\
                backends: [{name: shelf, path: /srv/holdfast}]\n\
                users: [{access_key: someone, secret_key: canary-of-the-tests, allowed_buckets: ['*']}]\n";
    for folder in ["etc/holdfast", "srv/holdfast", "var/lib/holdfast"] {
        fs::create_dir_all(root.path(folder)).unwrap();
    }
    let config = root.path("etc/holdfast/config.yaml");
    fs::write(&config, root.below(yaml)).unwrap();
    fs::set_permissions(&config, fs::Permissions::from_mode(0o600)).unwrap();
    fs::write(root.path("etc/default/holdfast"), "").unwrap();

    // A node that runs, and a backup of it.
    let assembly = node::assembly::NodeAssembly {
        observer: node_server::telemetry::RequestLog::new(),
    };
    let loaded = node_config::Loader::new().file(&config).load().unwrap();
    let (_, running) = assembly.start(loaded.config).await.unwrap();
    let pieces: Vec<_> = running
        .backup()
        .stream()
        .await
        .unwrap()
        .try_collect()
        .await
        .unwrap();
    fs::write(root.path("backup"), pieces.concat()).unwrap();
    running.stop().await;
    drop(running);
    // Its last task lets go of the directory.
    let data = root.path("var/lib/holdfast/metadata");
    while fs::File::open(data.join("LOCK")).unwrap().try_lock().is_err() {
        tokio::task::yield_now().await;
    }

    let guide = document("docs/guides/recovery.md");
    let scripts = blocks(&guide, "sh");
    let [look, recover, restore] = &scripts[..] else {
        panic!("{} blocks", scripts.len())
    };
    let run = |script: &str| {
        let ran = root.shell(&root.below(script)).output().unwrap();
        let (said, words) = (
            String::from_utf8(ran.stdout).unwrap(),
            String::from_utf8(ran.stderr).unwrap(),
        );
        assert!(ran.status.success(), "{said}\n{words}");
        format!("{said}{words}")
    };
    let serves = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        command.args(["serve", "--config"]).arg(&config);
        root.serves(command);
    };
    let said = run(look);
    assert!(
        said.contains("incarnation   1\n") && said.contains("nothing was changed"),
        "{said}"
    );
    let said = run(recover);
    assert!(
        said.contains("started incarnation 2 with node-1 as its only member")
            && said.contains("`systemctl start holdfast`"),
        "{said}"
    );
    serves();

    let secret = fs::read(data.join("cluster.secret")).unwrap();
    fs::remove_dir_all(&data).unwrap();
    fs::create_dir(&data).unwrap();
    fs::write(data.join("cluster.secret"), secret).unwrap();
    fs::set_permissions(data.join("cluster.secret"), fs::Permissions::from_mode(0o600)).unwrap();
    // The backend has seen a life that the backup knows nothing of.
    let said = run(restore);
    assert!(
        said.contains("started incarnation 3 with node-1 as its only member"),
        "{said}"
    );
    serves();
}

#[test]
fn http_admin_reference_lists_every_service() {
    let text = section("docs/reference/http-admin-api.md", "Make a call");
    let lines = api_admin::PROTO_FILES
        .iter()
        .flat_map(|(_, source)| source.lines());
    for service in lines.filter_map(|line| line.strip_prefix("service ")?.strip_suffix(" {")) {
        assert!(text.contains(&format!("`{service}`")), "{service}");
    }
}
