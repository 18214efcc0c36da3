//! The master key is protected by a real Vault server, over TLS with its own CA.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use cluster_tests::port::Port;
use cluster_tests::{Store, tools, wait};
use cluster_tests_kit::process::Process;
use http::Method;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::keys::key_rotation::{assert_secret, fill, prepare, read_all, rebuild};
use crate::operations::admin_api::{TOKEN, curl};
use crate::operations::job_board::{admin, until_answer};
use crate::storage::provider_faults::until_problem;

const POLICY: &str = r#"
path "transit/encrypt/s3-orchestrator" { capabilities = ["update"] }
path "transit/decrypt/s3-orchestrator" { capabilities = ["update"] }
path "transit/keys/s3-orchestrator" { capabilities = ["read"] }
path "transit/encrypt/tenant" { capabilities = ["update"] }
path "transit/decrypt/tenant" { capabilities = ["update"] }
path "transit/keys/tenant" { capabilities = ["read"] }
"#;

struct Vault {
    program: PathBuf,
    process: Option<Process>,
    folder: TempDir,
    port: Port,
}

impl Vault {
    async fn start() -> Option<Self> {
        let program = tools::find_or_skip("Vault tests", "vault")?;
        let mut vault = Self {
            program,
            process: None,
            folder: TempDir::new().unwrap(),
            port: Port::reserve(),
        };
        let (folder, address) = (vault.folder.path().to_owned(), vault.port.address());
        let mut server = vault.command(&format!(
            "server -dev-tls -dev-root-token-id=root -dev-listen-address={address} -dev-tls-cert-dir={}",
            folder.display()
        ));
        let log = std::fs::File::create(folder.join("log")).unwrap();
        server
            .env_remove("VAULT_CACERT")
            .stdout(log)
            .stderr(Stdio::null());
        vault.process = Some(Process(server.spawn().unwrap()));
        wait::until_true("Vault", Duration::from_secs(120), || {
            vault.log().contains("Root Token")
        })
        .await;
        std::fs::write(folder.join("policy"), POLICY).unwrap();
        vault.run("secrets enable transit");
        vault.run("write -f transit/keys/s3-orchestrator");
        vault.run(&format!("policy write holdfast {}/policy", folder.display()));
        Some(vault)
    }

    fn command(&self, words: &str) -> Command {
        let mut command = tools::command(&self.program, self.folder.path());
        command
            .args(words.split(' '))
            .env("VAULT_ADDR", format!("https://{}", self.port.address()));
        command
            .env("VAULT_CACERT", self.folder.path().join("vault-ca.pem"))
            .env("VAULT_TOKEN", "root");
        command
    }

    fn run(&self, words: &str) -> String {
        String::from_utf8(tools::succeed(&mut self.command(words)).stdout).unwrap()
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap()
    }

    fn token(&self) -> String {
        self.run("token create -policy=holdfast -field=token -period=1h")
            .trim()
            .to_owned()
    }

    fn section(&self, token: &str) -> String {
        let (address, folder) = (self.port.address(), self.folder.path().display());
        format!(
            "vault: {{address: \"https://{address}\", token: {token}, key_name: s3-orchestrator, \
             ca_cert: {folder}/vault-ca.pem, renew_interval: 1s}}"
        )
    }
}

fn active(list: &Value) -> &Value {
    let keys = list["master_keys"].as_array().unwrap();
    keys.iter().find(|key| key["state"] == "active").unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_survives_vault_rotation_revocation_and_seal() {
    let Some(vault) = Vault::start().await else { return };
    let (store, tokens) = (Store::fs("disk"), [vault.token(), vault.token()]);
    let mut cluster = prepare(3, &store, &vault.section(&tokens[0])).await;
    cluster.run_all().await;
    fill(&cluster.client(0)).await;

    vault.run("write -f transit/keys/s3-orchestrator/rotate");
    let response = curl(
        cluster.node(1).address(),
        TOKEN,
        "POST /rotate-encryption-key",
        r#"{"old_key_id":"s3-orchestrator"}"#,
    );
    assert_eq!(
        response,
        (
            200,
            json!({"status": "complete", "rotated": 3, "failed": 0, "total": 3})
        )
    );
    vault.run("write -f transit/keys/s3-orchestrator/rotate");
    until_answer(&cluster, 0, "keys list", |list| active(list)["version"] == 4).await;
    vault.run("write transit/keys/s3-orchestrator/config min_decryption_version=3");
    assert!(
        vault
            .run(&format!("token lookup {}", tokens[0]))
            .contains("last_renewal")
    );

    vault.run(&format!("token revoke {}", tokens[0]));
    until_problem(cluster.node(0), "check the token").await;
    read_all(&cluster.client(1)).await;
    (0..3).for_each(|number| cluster.node(number).configure(&tokens[0], &tokens[1]));
    cluster.reload().await;

    vault.run("operator seal");
    until_problem(cluster.node(0), "sealed").await;
    cluster.client(0).put("/new", "").await.expect(200);
    cluster.client(0).put("/new/key", "body").await.expect(200);
    cluster.node_mut(2).stop().await;
    cluster.node_mut(2).run();
    cluster.node(2).until_logged("waiting for Vault").await;
    assert_eq!(cluster.node(2).status_of("/health/ready").await, Some(503));
    let log = vault.log();
    vault.run(&format!(
        "operator unseal {}",
        log.lines()
            .find_map(|line| line.strip_prefix("Unseal Key: "))
            .unwrap()
    ));
    cluster.run_all().await;
    read_all(&cluster.client(2)).await;
    assert_secret(&cluster, &store, &[&tokens[0], &tokens[1]]);
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_moves_to_vault_and_a_rebuild_needs_only_vault() {
    let Some(vault) = Vault::start().await else { return };
    let (store, section) = (Store::fs("disk"), vault.section(&vault.token()));
    let (local, previous) = (
        "master_key_seed: a-seed-0123456789",
        "previous_keys: [\"seed:a-seed-0123456789\"]",
    );
    let mut cluster = prepare(1, &store, local).await;
    cluster.run_all().await;
    fill(&cluster.client(0)).await;
    cluster
        .node(0)
        .configure(local, &format!("{section}\n  {previous}"));
    cluster.reload().await;
    until_answer(&cluster, 0, "keys list", |list| {
        list["master_keys"][0]["safe_to_drop"] == true
    })
    .await;
    cluster.node(0).configure(previous, "");
    rebuild(&mut cluster, &[]).await;
    read_all(&cluster.client(0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_that_cannot_be_renewed_is_reported_before_it_expires() {
    let Some(vault) = Vault::start().await else { return };
    let token = vault.run("token create -policy=holdfast -field=token -type=batch -ttl=2h");
    let store = Store::fs("disk");
    let mut cluster = prepare(1, &store, &vault.section(token.trim())).await;
    cluster.run_all().await;
    fill(&cluster.client(0)).await;
    let code = until_problem(cluster.node(0), "its Vault token expires in").await;
    assert_eq!(code, "master-key-source");
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_named_key_is_managed_and_outlasts_a_sealed_vault() {
    let Some(vault) = Vault::start().await else { return };
    vault.run("write -f transit/keys/tenant");
    let store = Store::fs("disk");
    let mut cluster = prepare(1, &store, &vault.section(&vault.token())).await;
    cluster.run_all().await;
    let client = cluster.client(0);
    fill(&client).await;
    let named = |words: &str| admin(&cluster, 0, &format!("keys named {words}"));
    let headers = [
        ("x-amz-server-side-encryption", "aws:kms"),
        ("x-amz-server-side-encryption-aws-kms-key-id", "acme"),
    ];
    let put = async || {
        client
            .send(Method::PUT, "/one/secret", &[], &headers, "secret")
            .await
    };
    named("create acme --transit-key tenant").expect(0);
    put().await.expect(403);
    assert!(named("grant acme").words.contains("--bucket"));
    named("grant acme --bucket one").expect(0);
    put().await.expect(200);
    named("rotate acme").expect(0);

    admin(&cluster, 0, "snapshots create one monday").expect(0);
    admin(&cluster, 0, "snapshots copy one monday copied").expect(0);
    assert_eq!(
        client.head("/copied/secret").await.header(headers[1].0),
        Some("acme")
    );
    client.get("/copied/secret").await.expect(403);

    let refusal = named("destroy acme --after 1h").words;
    assert!(refusal.contains("1 to 365 days"), "{refusal}");
    assert!(!refusal.contains("Type `"), "{refusal}");
    let declined = named("destroy acme");
    assert_ne!(declined.code, 0);
    for listed in ["monday", "copied", "Transit key tenant"] {
        assert!(declined.words.contains(listed), "{}", declined.words);
    }
    client.get("/one/secret").await.expect(200);
    named("destroy acme --after 1d --yes").expect(0);
    assert!(admin(&cluster, 0, "status").out.contains("named key acme"));
    client.get("/one/secret").await.expect(400);
    client.get("/one--monday-s3alias/secret").await.expect(400);
    read_all(&client).await;
    named("cancel acme").expect(0);
    named("enable acme").expect(0);

    vault.run("operator seal");
    assert_eq!(client.get("/one/secret").await.expect(200).text(), "secret");
    assert!(!cluster.node(0).log().contains(r#"Some(\"one\")"#));
    named("revoke acme --bucket one").expect(0);
    client.get("/one/secret").await.expect(403);
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_named_key_is_reported_while_vault_refuses_to_unwrap_it() {
    let Some(vault) = Vault::start().await else { return };
    vault.run("write -f transit/keys/tenant");
    let store = Store::fs("disk");
    let mut cluster = prepare(1, &store, &vault.section(&vault.token())).await;
    cluster.run_all().await;
    fill(&cluster.client(0)).await;
    admin(&cluster, 0, "keys named create acme --transit-key tenant").expect(0);

    cluster.node_mut(0).stop().await;
    vault.run("write -f transit/keys/tenant/rotate");
    vault.run("write transit/keys/tenant/config min_decryption_version=2");
    cluster.run_all().await;
    let code = until_problem(cluster.node(0), "cannot unwrap 1 named key").await;
    assert_eq!(code, "named-key-locked");

    vault.run("write transit/keys/tenant/config min_decryption_version=1");
    wait::until_true("the unwrapped key", Duration::from_secs(90), || {
        let status = admin(&cluster, 0, "status");
        status.out.contains("leader ") && !status.out.contains(&code)
    })
    .await;
    cluster.assert_no_orphans().await;
}
