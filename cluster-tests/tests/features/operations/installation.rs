//! A cluster that `init` and `join` have set up stores objects on its nodes' disks, and is restored from them.

use std::fs;
use std::time::Duration;

use cluster_tests::machine::{Machine, PATIENCE, refusal};
use cluster_tests::{Client, backend, tools, wait};
use http::Method;

/// Configuration that a restore must bring back: the path, the subresource, its document, and a part of that.
const DOCUMENTS: [(&str, &str, &str, &str); 5] = [
    (
        "/bucket/01",
        "tagging",
        "<Tagging><TagSet><Tag><Key>team</Key><Value>blue</Value></Tag></TagSet></Tagging>",
        "blue",
    ),
    (
        "/bucket",
        "cors",
        "<CORSConfiguration><CORSRule><AllowedOrigin>https://app.test</AllowedOrigin>\
         <AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>",
        "app.test",
    ),
    (
        "/bucket",
        "lifecycle",
        "<LifecycleConfiguration><Rule><Prefix>old/</Prefix><Status>Enabled</Status>\
         <Expiration><Days>9</Days></Expiration></Rule></LifecycleConfiguration>",
        "old/",
    ),
    (
        "/bucket",
        "policy",
        r#"{"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::bucket/no/*"}]}"#,
        "bucket/no/*",
    ),
    (
        "/locked/key",
        "retention",
        "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>",
        "2099-01-01",
    ),
];

/// Three machines that are set up and not started, and the access key that `init` has printed.
async fn founded() -> ([Machine; 3], [String; 2]) {
    let machines = ["one", "two", "three"].map(Machine::new);
    let log = machines[0].path("init.log");
    let mut init = tools::start(&mut machines[0].setup("init --address 127.0.0.1 --no-tls"), &log);
    let printed = |start: &str| {
        fs::read_to_string(&log)
            .unwrap()
            .lines()
            .filter_map(|line| Some(line.strip_prefix(start)?.to_owned()))
            .collect::<Vec<_>>()
    };
    wait::until_true("the join lines", PATIENCE, || printed("holdfast ").len() == 2).await;
    let lines = printed("holdfast ");
    let mut second = tools::start(&mut machines[1].setup(&lines[0]), &machines[1].path("join.log"));
    wait::until_true("the first join", PATIENCE, || {
        !printed("holdfast: two has joined").is_empty()
    })
    .await;
    assert!(refusal(machines[2].setup(&lines[0]).output()).contains("has been used"));
    let other_ca = format!(
        "{}hfinit-{}",
        lines[1].split_once("hfinit-").unwrap().0,
        "A".repeat(64)
    );
    assert!(refusal(machines[2].setup(&other_ca).output()).contains("CA is not the one"));
    tools::succeed(&mut machines[2].setup(&lines[1]));
    assert!(
        tools::end_within(&mut init, PATIENCE).success()
            && tools::end_within(&mut second, PATIENCE).success()
    );
    assert!(refusal(machines[0].setup("init --address 127.0.0.1").output()).contains("exists"));
    let key = ["AWS_ACCESS_KEY_ID=", "AWS_SECRET_ACCESS_KEY="].map(|name| printed(name).remove(0));
    (machines, key)
}

#[tokio::test(flavor = "multi_thread")]
async fn three_machines_survive_the_loss_of_one_and_of_all_metadata() {
    let (mut machines, [id, secret]) = founded().await;
    for machine in &mut machines {
        machine.configure("backup:\n", "backup:\n  log_interval: 1s\n");
        machine.serve();
    }
    machines[0].until_healthy().await;
    let s3 = machines
        .each_ref()
        .map(|machine| Client::new(machine.ports[0].address(), &id, &secret));
    s3[0].put("/bucket", "").await.expect(200);
    let mut objects: Vec<_> = (0..12)
        .map(|n| (format!("/bucket/{n:02}"), vec![n; 300_000 * usize::from(n)]))
        .collect();
    for (n, (path, body)) in objects.iter().enumerate() {
        s3[n % 3].put(path, body.clone()).await.expect(200);
    }
    let parts = [vec![1; 5 << 20], vec![2]];
    s3[1].put_in_parts("/bucket/parts", &parts).await;
    s3[2]
        .send(
            Method::PUT,
            "/bucket/shared",
            &[],
            &[("x-amz-copy-source", "/bucket/parts")],
            "",
        )
        .await
        .expect(200);
    s3[0]
        .send(
            Method::PUT,
            "/locked",
            &[],
            &[("x-amz-bucket-object-lock-enabled", "true")],
            "",
        )
        .await
        .expect(200);
    let locked = s3[0].put("/locked/key", "").await.expect(200);
    for (path, name, document, _) in DOCUMENTS {
        let stored = s3[0].send(Method::PUT, path, &[(name, "")], &[], document).await;
        assert!(stored.status.is_success(), "{name}: {}", stored.text());
    }
    objects.extend(["/bucket/parts", "/bucket/shared"].map(|path| (path.to_owned(), parts.concat())));
    for machine in &machines {
        assert!(
            !backend::attempts(&machine.path("var/objects")).is_empty(),
            "{}",
            machine.name
        );
    }
    assert!(
        machines[0]
            .admin("nodes remove three")
            .expect(1)
            .words
            .contains("serves backend three")
    );

    machines[2].process = None;
    wait::until("a write without the third node", PATIENCE, || async {
        let answer = s3[0].put("/bucket/later", "later").await;
        (answer.status == 200).then_some(()).ok_or(answer.text())
    })
    .await;
    for (path, body) in &objects {
        assert!(s3[1].get(path).await.expect(200).body == body, "{path}");
    }
    machines[2].serve();
    machines[0].until_healthy().await;
    let before_deletion = jiff::Timestamp::now();
    s3[0].delete("/bucket/later").await.expect(204);
    // A backup that began after the deletion has ended once two more files are written.
    for _ in 0..2 {
        let written = machines[0].backups().len();
        s3[0].put("/bucket/last", "").await.expect(200);
        wait::until_true("a backup", PATIENCE, || machines[0].backups().len() > written).await;
    }
    assert!(machines[1].admin("status").out.contains("last metadata backup"));

    for machine in &mut machines {
        machine.process = None;
        fs::remove_dir_all(machine.path("var/metadata")).unwrap();
    }
    assert!(
        refusal(machines[0].command("restore --config etc/config.yaml").output()).contains("--accept-stale")
    );
    // Nodes without metadata serve their disks while they wait.
    for machine in &mut machines[1..] {
        machine.serve();
        wait::until_true("the peer port", PATIENCE, || {
            std::net::TcpStream::connect(machine.ports[1].address()).is_ok()
        })
        .await;
    }
    let offline = |words: &str| {
        let _ = fs::remove_dir_all(machines[0].path("var/metadata"));
        let said = tools::succeed(&mut machines[0].command(&format!("{words} --config etc/config.yaml")));
        String::from_utf8(said.stdout)
            .unwrap()
            .lines()
            .next()
            .unwrap()
            .strip_prefix("backup of")
            .unwrap()
            .trim()
            .parse::<jiff::Timestamp>()
            .unwrap()
    };
    assert!(offline(&format!("rebuild --until {before_deletion}")) <= before_deletion);
    assert!(offline("restore") > before_deletion);
    machines.iter_mut().for_each(|machine| machine.process = None);
    machines[0].serve();
    for index in 1..3 {
        let line = machines[0]
            .invite(&format!("--replace {}", machines[index].name))
            .await;
        assert!(machines[index].join(&line).contains("keeps its objects"));
    }
    for (path, body) in &objects {
        wait::until(path, PATIENCE, || async {
            let answer = s3[2]
                .try_send(Method::GET, path, &[], &[], "")
                .await
                .map_err(|error| error.0)?;
            (answer.body == body).then_some(()).ok_or(answer.text())
        })
        .await;
    }
    s3[1].get("/bucket/later").await.expect(404);
    for (path, name, _, expected) in DOCUMENTS {
        let document = s3[1]
            .send(Method::GET, path, &[(name, "")], &[], "")
            .await
            .expect(200)
            .text();
        assert!(document.contains(expected), "{name}: {document}");
    }
    let version = [("versionId", locked.header("x-amz-version-id").unwrap())];
    s3[1]
        .send(Method::DELETE, "/locked/key", &version, &[], "")
        .await
        .expect(403);
    // A rejoined node serves metadata before it has attached a disk, but is not ready until then.
    let health = format!("health http://{}/health/ready", machines[1].ports[0].address());
    wait::until_true("the rejoined node to be ready", PATIENCE, || {
        machines[1].command(&health).output().unwrap().status.success()
    })
    .await;
    s3[1].put("/bucket/again", "again").await.expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_are_renewed_and_a_saved_context_reaches_the_cluster() {
    let (mut machines, _) = founded().await;
    tools::succeed(&mut machines[0].command("pki issue two --dir etc/keys --out short --days 2"));
    for kind in ["crt", "key"] {
        fs::copy(
            machines[0].path(&format!("short/two.{kind}")),
            machines[1].path(&format!("etc/keys/node.{kind}")),
        )
        .unwrap();
    }
    let (file, short) = (
        machines[1].path("etc/keys/node.crt"),
        fs::read(machines[0].path("short/two.crt")).unwrap(),
    );
    // Renewal does not depend on the first machine.
    fs::remove_file(machines[0].path("etc/keys/ca.key")).unwrap();
    machines.iter_mut().for_each(Machine::serve);
    wait::until_true("a new certificate", PATIENCE, || {
        fs::read(&file).unwrap() != short
    })
    .await;
    machines[1].process = None;
    machines[1].serve();
    machines[1].until_healthy().await;

    let address = machines[1].ports[2].address();
    tools::succeed(&mut machines[0].command(&format!("admin --addr {address} --ca etc/keys/ca.crt --cert etc/keys/admin.crt --key etc/keys/admin.key save-context")));
    let old = fs::read(machines[0].path("etc/keys/admin.crt")).unwrap();
    tools::succeed(&mut machines[0].command("admin renew-certificate"));
    assert_ne!(fs::read(machines[0].path("etc/keys/admin.crt")).unwrap(), old);
    let listed = tools::succeed(&mut machines[0].command("admin backends list")).stdout;
    assert!(String::from_utf8(listed).unwrap().contains("three"));
    tools::succeed(&mut machines[0].command(&format!(
        "health http://{}/health",
        machines[0].ports[0].address()
    )));
}

#[tokio::test(flavor = "multi_thread")]
async fn old_backups_expire_and_an_idle_node_writes_none() {
    let mut machine = Machine::new("one");
    tools::succeed(&mut machine.setup("init --address 127.0.0.1 --nodes 1"));
    machine.configure(
        "backup:\n",
        "usage_flush: {interval: 1s}\nbackup:\n  log_interval: 1s\n  interval: 1s\n  retention: 0s\n",
    );
    machine.configure("restore_window: 24h", "restore_window: 0s");
    machine.serve();
    let names = || machine.backups();
    // The head file is rewritten under the same name.
    let expiring = || {
        let mut files = names();
        files.retain(|file| file.extension().is_some_and(|kind| kind != "head"));
        files
    };
    wait::until_true("a snapshot", PATIENCE, || !expiring().is_empty()).await;
    let first = expiring();
    // Pruning follows a snapshot. The expiry clock may not have reached that snapshot yet, so one change is too few.
    let mut changes = ["jobs pause scrub", "jobs resume scrub"].into_iter().cycle();
    wait::until_true("its replacement", PATIENCE, || {
        machine.admin(changes.next().unwrap()).expect(0);
        let now = expiring();
        !now.is_empty() && first.iter().all(|name| !now.contains(name))
    })
    .await;
    wait::until("a quiet period of several intervals", PATIENCE, || async {
        let before = names();
        tokio::time::sleep(Duration::from_secs(4)).await;
        (names() == before).then_some(()).ok_or(format!("{before:?}"))
    })
    .await;
}
