//! Three nodes run on the configurations shipped in `deploy/`, with only addresses and directories changed.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use cluster_tests::admin::admin_at;
use cluster_tests::hooks::{self, Hooks};
use cluster_tests::port::Port;
use cluster_tests::{Client, backend, node, tools, wait};
use http::Method;
use tempfile::TempDir;

/// How long a step may take. Debug builds on a busy machine are slow.
const PATIENCE: Duration = Duration::from_secs(90);
const ACCESS_KEY: &str = "shipped-access-key";
const SECRET_KEY: &str = "a-secret-of-the-shipped-0123456789";
/// The machines of the shipped configurations.
const MACHINES: [&str; 3] = ["10.0.0.11", "10.0.0.12", "10.0.0.13"];

fn deploy(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy").join(path)
}

/// Three machines: folders and ports, and what lies on all of them.
struct Machines {
    folder: TempDir,
    s3: [Port; 3],
    peers: [Port; 3],
    admins: [Port; 3],
    hooks: [Hooks; 3],
    running: Vec<Child>,
}

impl Machines {
    /// With an authority, certificates for `names`, and a master key, made as the guides say.
    fn new(names: [&str; 3]) -> Self {
        let folder = TempDir::new().unwrap();
        let machines = Self {
            s3: [(); 3].map(|()| Port::reserve()),
            peers: [(); 3].map(|()| Port::reserve()),
            admins: [(); 3].map(|()| Port::reserve()),
            hooks: [(); 3].map(|()| Hooks::make()),
            running: Vec::new(),
            folder,
        };
        let pki = machines.pki("");
        let holdfast = |arguments: &[&str]| {
            tools::succeed(
                Command::new(node::binary())
                    .args(arguments)
                    .arg("--dir")
                    .arg(&pki),
            );
        };
        holdfast(&["pki", "init", "--cluster", "example"]);
        for name in names {
            holdfast(&["pki", "issue", name]);
        }
        private(
            &machines.pki("master.key"),
            "tkfuSZO8G46y4oV3sh4ZBQ48Hpr9KT9z5AAAi0UzZAo=\n",
        );
        fs::create_dir(machines.shared()).unwrap();
        machines
    }

    fn pki(&self, file: &str) -> PathBuf {
        self.folder.path().join("pki").join(file)
    }

    /// The directory that all machines see.
    fn shared(&self) -> PathBuf {
        self.folder.path().join("shared")
    }

    /// A folder of one machine alone.
    fn own(&self, machine: usize, name: &str) -> PathBuf {
        let path = self.folder.path().join(format!("machine-{machine}")).join(name);
        fs::create_dir_all(&path).unwrap();
        path
    }

    /// A configuration with this machine's addresses and folders in the place of those that it ships with.
    fn installed(&self, machine: usize, yaml: &str) -> String {
        let mut yaml = yaml.replace("127.0.0.1:9300", ":9300");
        let mut replace = |from: &str, to: String| {
            assert_eq!(yaml.matches(from).count(), 1, "{from:?} in\n{yaml}");
            yaml = yaml.replace(from, &to);
        };
        for (address, port) in MACHINES.iter().zip(&self.peers) {
            replace(&format!("{address}:9100"), port.address().to_string());
        }
        replace("\":9000\"", format!("\"{}\"", self.s3[machine].address()));
        replace("\":9100\"", format!("\"{}\"", self.peers[machine].address()));
        replace("\":9200\"", format!("\"{}\"", self.admins[machine].address()));
        replace("\":9300\"", "\"127.0.0.1:0\"".to_owned());
        let data = self.own(machine, "data");
        replace(
            "/var/lib/holdfast/metadata",
            data.join("metadata").display().to_string(),
        );
        replace("/srv/holdfast", self.shared().display().to_string());
        yaml
    }

    /// Runs a node as its machine would.
    fn run(&mut self, machine: usize, arguments: &[String]) {
        let log = fs::File::create(self.own(machine, "").join("log")).unwrap();
        let child = Command::new(node::binary())
            .args(arguments)
            .env(hooks::VARIABLE, self.hooks[machine].path())
            .env("HOLDFAST_ADMIN_ACCESS_KEY", ACCESS_KEY)
            .env("HOLDFAST_ADMIN_SECRET_KEY", SECRET_KEY)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap();
        self.running.push(child);
    }

    /// Writes through the first node and reads through the others.
    async fn assert_one_cluster(&self) {
        let clients: Vec<_> = self
            .s3
            .iter()
            .map(|port| Client::new(port.address(), ACCESS_KEY, SECRET_KEY))
            .collect();
        for (machine, client) in clients.iter().enumerate() {
            wait::until("a node that is ready", PATIENCE, || async {
                match client.try_send(Method::GET, "/health/ready", &[], &[], "").await {
                    Ok(answer) if answer.status == 200 => Ok(()),
                    answer => {
                        let log = fs::read_to_string(self.own(machine, "").join("log"));
                        Err(format!("{answer:?}\n{}", log.unwrap_or_default()))
                    }
                }
            })
            .await;
        }
        clients[0].put("/shipped", "").await.expect(200);
        clients[0].put("/shipped/one", "for all").await.expect(200);
        for client in &clients {
            assert_eq!(client.get("/shipped/one").await.expect(200).text(), "for all");
        }
        wait::until("one object on the backend and nothing else", PATIENCE, || async {
            let lies_there = backend::attempts(&self.shared());
            (lies_there.len() == 1)
                .then_some(())
                .ok_or(format!("{lies_there:?}"))
        })
        .await;
        self.hooks[0].audit(&[&self.shared()]).await;
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for node in &mut self.running {
            let _ = node.kill();
            let _ = node.wait();
        }
    }
}

fn private(path: &Path, content: &str) {
    fs::write(path, content).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_on_the_shipped_configurations_are_one_cluster() {
    let mut machines = Machines::new(["node-1", "node-2", "node-3"]);
    let shipped = [1, 2, 3].map(|node| {
        let path = deploy("three-nodes").join(format!("node-{node}.yaml"));
        fs::read_to_string(path).unwrap()
    });
    for machine in 0..3 {
        let name = format!("node-{}", machine + 1);
        let only_difference = shipped[0].replacen("node_name: node-1\n", &format!("node_name: {name}\n"), 1);
        assert_eq!(
            shipped[machine], only_difference,
            "whoever changes one file changes all"
        );

        // The files of this machine, where its configuration looks for them.
        let etc = machines.own(machine, "etc");
        for (from, to) in [
            ("ca.crt", "ca.crt"),
            ("cluster.secret", "cluster.secret"),
            ("master.key", "master.key"),
            (&format!("{name}.crt"), "node.crt"),
            (&format!("{name}.key"), "node.key"),
        ] {
            fs::copy(machines.pki(from), etc.join(to)).unwrap();
        }
        let yaml = machines.installed(machine, &shipped[machine]);
        let yaml = yaml.replace("/etc/holdfast/keys", etc.to_str().unwrap());
        let config = etc.join("holdfast.yaml");
        private(&config, &yaml);
        machines.run(
            machine,
            &["serve".into(), "--config".into(), config.display().to_string()],
        );
    }
    machines.assert_one_cluster().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_nomad_job_renders_for_its_three_allocations_is_one_cluster() {
    const TEST: &str = "what_the_nomad_job_renders_for_its_three_allocations_is_one_cluster";
    let Some(hcl) = tools::find_or_skip(TEST, "hcl2tojson") else {
        return;
    };
    // The interpreter whose packages hold the parser.
    let python = hcl.with_file_name("python");
    let mut machines = Machines::new(["node-0", "node-1", "node-2"]);
    private(&machines.pki("access.key"), ACCESS_KEY);
    private(&machines.pki("secret.key"), SECRET_KEY);
    let mut items = vec![
        ("ca_crt".to_owned(), "ca.crt".to_owned()),
        ("cluster_secret".to_owned(), "cluster.secret".to_owned()),
        ("master_key".to_owned(), "master.key".to_owned()),
        ("access_key".to_owned(), "access.key".to_owned()),
        ("secret_key".to_owned(), "secret.key".to_owned()),
    ];
    for node in 0..3 {
        for kind in ["crt", "key"] {
            items.push((format!("node_{node}_{kind}"), format!("node-{node}.{kind}")));
        }
    }
    for machine in 0..3 {
        let secrets = machines.own(machine, "secrets");
        let mut render = Command::new(&python);
        render
            .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tools/render_nomad_job.py"))
            .arg(deploy("nomad/holdfast.nomad.hcl"))
            .arg(machine.to_string())
            .arg(&secrets);
        for (item, file) in &items {
            render.arg(format!("{item}={}", machines.pki(file).display()));
        }
        let rendered = tools::succeed(&mut render);
        let arguments: Vec<_> = String::from_utf8(rendered.stdout)
            .unwrap()
            .lines()
            .map(str::to_owned)
            .collect();
        let config = secrets.join("holdfast.yaml");
        let yaml = machines.installed(machine, &fs::read_to_string(&config).unwrap());
        fs::remove_file(&config).unwrap();
        private(&config, &yaml);
        machines.run(machine, &arguments);
    }
    machines.assert_one_cluster().await;
}

/// Starts a node with `cluster.discovery`.
fn discover(machines: &mut Machines, index: usize, objects: &Path, cluster_key: &str) {
    let own = machines.own(index, "");
    let pki = machines.pki("");
    let pki = pki.display();
    let yaml = format!(
        "node_name: node-{index}
data_dir: {}/data
server: {{listen_addr: '{}'}}
cluster:
  peer_addr: '{}'
  admin_addr: '{}'
  discovery: {{founder: node-0, addresses_file: {pki}/peers}}
  {cluster_key}
  secret_file: {pki}/cluster.secret
  tls: {{ca_file: {pki}/ca.crt, cert_file: {pki}/node-{index}.crt, key_file: {pki}/node-{index}.key}}
backends: [{{name: shared, path: {}, shared: true}}]
# Reclaims a stopped node's session before the node counts as unresponsive.
garbage: {{min_age: 0s, interval: 100ms}}
users: [{{access_key: {ACCESS_KEY}, secret_key: {SECRET_KEY}, allowed_buckets: ['*']}}]",
        own.display(),
        machines.s3[index].address(),
        machines.peers[index].address(),
        machines.admins[index].address(),
        objects.display()
    );
    private(&own.join("config.yaml"), &yaml);
    machines.run(
        index,
        &[
            "serve".into(),
            "--config".into(),
            own.join("config.yaml").display().to_string(),
        ],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_gets_no_vote_and_is_removed_when_it_stops() {
    let mut machines = Machines::new(["node-0", "node-1", "node-2"]);
    let shared = machines.shared();
    fs::write(machines.pki("peers"), machines.peers[0].address().to_string()).unwrap();
    for index in 0..3 {
        discover(&mut machines, index, &shared, "gateway_prefix: node-2");
    }
    machines.assert_one_cluster().await;
    let data_dir = machines.own(0, "data");
    let nodes = || admin_at(&data_dir, &["nodes", "list"]).expect(0).out;
    assert_eq!(nodes().matches("learner").count(), 2);

    admin_at(&data_dir, &["nodes", "demote", "node-1"]).expect(0);
    for node in &mut machines.running[1..] {
        tools::succeed(Command::new("kill").arg(node.id().to_string()));
        node.wait().unwrap();
    }
    // After a minute, the leader would remove it even without a clean shutdown.
    let limit = Duration::from_secs(55);
    wait::until_true("the gateway's removal", limit, || !nodes().contains("node-2")).await;

    fs::remove_dir_all(machines.own(2, "data")).unwrap();
    discover(&mut machines, 2, &shared, "gateway_prefix: node-2");
    wait::until_true("its successor", PATIENCE, || nodes().contains("node-2")).await;
    assert!(nodes().contains("node-1"));

    fs::write(machines.pki("peers"), machines.peers[2].address().to_string()).unwrap();
    fs::remove_dir_all(machines.own(1, "data")).unwrap();
    discover(&mut machines, 1, &shared, "");
    let log = machines.own(2, "").join("log");
    wait::until_true("the refusal of a name without the prefix", PATIENCE, || {
        fs::read_to_string(&log).unwrap().contains("admits only gateways")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn discovery_forms_one_cluster_and_a_wiped_founder_creates_no_second_one() {
    let mut machines = Machines::new(["node-0", "node-1", "node-2"]);
    let listed = machines.pki("peers");
    let shared = machines.shared();
    (0..3)
        .rev()
        .for_each(|index| discover(&mut machines, index, &shared, ""));
    fs::write(
        listed,
        machines
            .peers
            .each_ref()
            .map(|port| port.address().to_string())
            .join("\n"),
    )
    .unwrap();
    machines.assert_one_cluster().await;

    machines.running[2].kill().unwrap();
    machines.running[2].wait().unwrap();
    fs::remove_dir_all(machines.own(0, "data")).unwrap();
    let unmounted = machines.own(0, "unmounted");
    discover(&mut machines, 0, &unmounted, "");
    let log = machines.own(0, "").join("log");
    wait::until_true("the founder's refusal", PATIENCE, || {
        fs::read_to_string(&log)
            .unwrap()
            .contains("already belongs to a cluster")
    })
    .await;
    assert_eq!(fs::read_dir(unmounted).unwrap().count(), 0);
}

#[test]
fn haproxy_accepts_the_tls_health_check() {
    let Some(haproxy) = tools::find_or_skip("haproxy_accepts_the_tls_health_check", "haproxy") else {
        return;
    };
    let machines = Machines::new(["node-1", "node-2", "node-3"]);
    let shipped = fs::read_to_string(deploy("three-nodes/haproxy.cfg")).unwrap();
    let with_tls = shipped.replace(
        "#default-server check-ssl ca-file /etc/haproxy/holdfast-ca.crt",
        &format!(
            "default-server check-ssl ca-file {}",
            machines.pki("ca.crt").display()
        ),
    );
    assert_ne!(shipped, with_tls);
    let path = machines.pki("haproxy.cfg");
    fs::write(&path, with_tls).unwrap();
    tools::succeed(Command::new(haproxy).args(["-c", "-f"]).arg(path));
}

#[test]
fn nginx_has_a_descriptor_for_every_connection() {
    let shipped = fs::read_to_string(deploy("three-nodes/nginx.conf")).unwrap();
    let number = |directive: &str| -> u32 {
        let value = shipped
            .lines()
            .find_map(|line| line.trim().strip_prefix(directive));
        value.unwrap().trim_matches([' ', ';']).parse().unwrap()
    };
    assert!(number("worker_rlimit_nofile") > number("worker_connections"));
}

#[test]
fn the_unit_restarts_unless_an_operator_is_needed() {
    let unit = fs::read_to_string(deploy("package/holdfast.service")).unwrap();
    for wanted in ["StartLimitIntervalSec=0", "RestartPreventExitStatus=5"] {
        assert!(unit.lines().any(|line| line == wanted), "{wanted}");
    }
}

#[test]
fn the_unit_of_a_node_is_accepted_and_hardened() {
    const TEST: &str = "the_unit_of_a_node_is_accepted_and_hardened";
    /// Most that `systemd-analyze security` may see in it, in tenths of its points: 100 is no protection at all.
    const EXPOSURE: &str = "15";
    let Some(analyze) = tools::find_or_skip(TEST, "systemd-analyze") else {
        return;
    };
    let folder = TempDir::new().unwrap();
    let unit = fs::read_to_string(deploy("package/holdfast.service")).unwrap();
    let installed = unit.replace("/usr/bin/holdfast", node::binary().to_str().unwrap());
    assert_ne!(unit, installed);
    let path = folder.path().join("holdfast.service");
    fs::write(&path, installed).unwrap();
    // The man page is not installed here.
    let verified = tools::succeed(Command::new(&analyze).args(["verify", "--man=no"]).arg(&path));
    let words = String::from_utf8_lossy(&verified.stderr).into_owned();
    let ours: Vec<_> = words
        .lines()
        .filter(|line| line.contains("holdfast.service"))
        .collect();
    assert!(ours.is_empty(), "{ours:?}");
    tools::succeed(
        Command::new(&analyze)
            .args(["security", "--offline=true", "--threshold", EXPOSURE])
            .arg(&path),
    );
}

#[test]
fn an_upgrade_is_tested_from_what_has_landed_last() {
    let test = "an_upgrade_is_tested_from_what_has_landed_last";
    let Some(git) = tools::find_or_skip(test, "git") else {
        return;
    };
    let folder = TempDir::new().unwrap();
    let (checkout, target) = (folder.path().join("checkout"), folder.path().join("target"));
    fs::create_dir_all(checkout.join("deploy")).unwrap();
    fs::create_dir_all(target.join("debug")).unwrap();
    // With `sh` in the place of cargo these are its commands.
    fs::write(
        checkout.join("build"),
        "pwd > \"$CARGO_TARGET_DIR/debug/holdfast\"",
    )
    .unwrap();
    fs::write(checkout.join("test"), "").unwrap();
    fs::write(checkout.join("Cargo.toml"), "rust-version = \"1.0\"\n").unwrap();
    // The script installs the toolchain that a commit names.
    std::os::unix::fs::symlink("/bin/true", target.join("rustup")).unwrap();
    let path = format!("{}:{}", target.display(), std::env::var("PATH").unwrap());
    fs::copy(deploy("test-upgrade"), checkout.join("deploy/test-upgrade")).unwrap();
    std::os::unix::fs::symlink(deploy("../.ci"), checkout.join(".ci")).unwrap();
    let git = |arguments: &[&str]| {
        let mut git = Command::new(&git);
        git.args(["-c", "user.name=t", "-c", "user.email=t@example.com"]);
        tools::succeed(git.args(arguments).current_dir(&checkout));
    };
    let from = |commit: &[&str]| {
        // Not executed itself: a test that forks beside this one may still hold the copy open for writing.
        let mut script = Command::new("bash");
        // Builds nothing, and tests nothing.
        script
            .arg(checkout.join("deploy/test-upgrade"))
            .args(commit)
            .env("CARGO", "sh")
            .env("PATH", &path)
            .env("CARGO_TARGET_DIR", &target);
        let said = String::from_utf8(tools::succeed(&mut script).stderr).unwrap();
        said.trim().rsplit(' ').next().unwrap_or_default().to_owned()
    };
    git(&["init", "-q", "-b", "main"]);
    git(&["add", "."]);
    for landed in ["first", "second", "third"] {
        git(&["commit", "-q", "--allow-empty", "-m", landed]);
    }
    assert_eq!(from(&[]), "second", "on the main branch itself");
    git(&["checkout", "-q", "-b", "work"]);
    for own in ["begun", "done"] {
        git(&["commit", "-q", "--allow-empty", "-m", own]);
    }
    assert_eq!(from(&[]), "third", "on a branch, without a remote");
    assert_eq!(from(&["main~2"]), "first", "by name");
}
