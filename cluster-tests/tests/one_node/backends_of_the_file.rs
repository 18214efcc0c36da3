//! How a node handles configured backends that are unusable, and backends that hold objects but are missing from
//! its configuration file.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use cluster_tests::{Client, Disk, Node, NodeConfig, backend, wait};
use http::Method;

const PATIENCE: Duration = Duration::from_secs(60);
/// `server.backend_timeout`, after which a start would go on in any case if it waited for a backend.
const BACKEND_TIMEOUT: Duration = Duration::from_secs(30);

/// A node with the backends `disk` and `second`, of which new objects go to the first while it is there.
struct Two {
    node: Node,
    second: PathBuf,
}

impl Two {
    async fn start() -> Self {
        let mut node = Node::prepare(&NodeConfig::default());
        let second = node.folder().join("second");
        fs::create_dir(&second).unwrap();
        let disk = lines_of("disk", node.backend());
        node.configure(&disk, &format!("{disk}{}", lines_of("second", &second)));
        node.run();
        node.ready().await;
        let two = Self { node, second };
        let s3 = two.client();
        s3.put("/kept", "").await.expect(200);
        for key in ["one", "two"] {
            s3.put(&format!("/kept/{key}"), key).await.expect(200);
        }
        assert_eq!(two.attempts(), (2, 0));
        two
    }

    fn client(&self) -> Client {
        self.node.client()
    }

    /// Attempts that lie on `disk` and on `second`.
    fn attempts(&self) -> (usize, usize) {
        let count = |folder: &Path| backend::attempts(folder).len();
        (count(self.node.backend()), count(&self.second))
    }

    async fn assert_no_orphans(&self) {
        let backends = [self.node.backend(), self.second.as_path()];
        self.node.assert_no_orphans_in(&backends).await;
    }

    fn aside(&self) -> PathBuf {
        self.node.folder().join("aside")
    }

    /// Waits until so many of the two can be used.
    async fn until_usable(&self, backends: f64) {
        self.until_metric("s3o_backend_usable", backends).await;
    }

    async fn until_series(&self, name: &str, wanted: usize) {
        wait::until(name, PATIENCE, || async {
            let text = self.node.metrics().await;
            let found = text.lines().filter(|line| line.starts_with(name)).count();
            (found == wanted).then_some(()).ok_or(format!("{found} series"))
        })
        .await;
    }

    async fn until_metric(&self, name: &str, wanted: f64) {
        wait::until(name, PATIENCE, || async {
            let found = self.node.metric(name).await;
            (found == Some(wanted)).then_some(()).ok_or(format!("{found:?}"))
        })
        .await;
    }
}

fn lines_of(name: &str, path: &Path) -> String {
    format!(
        "  - name: {name}\n    type: fs\n    path: {path}\n",
        path = path.display()
    )
}

/// Every file below a folder, with what it holds.
fn everything_in(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(everything_in(&path));
        } else {
            found.push((path.clone(), fs::read(&path).unwrap()));
        }
    }
    found.sort();
    found
}

/// The folder of a backend of another cluster, with an object in it.
async fn foreign(folder: &Path) {
    fs::create_dir(folder).unwrap();
    let mut node = Node::start(&NodeConfig {
        backend: Some(folder.to_owned()),
        ..NodeConfig::default()
    })
    .await;
    node.client().put("/other", "").await.expect(200);
    node.client().put("/other/one", "theirs").await.expect(200);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unusable_backend_does_not_block_other_backends() {
    for place in ["missing", "empty", "foreign"] {
        let mut two = Two::start().await;
        two.node.stop().await;
        let disk = two.node.backend().to_owned();
        fs::rename(&disk, two.aside()).unwrap();
        match place {
            "empty" => fs::create_dir(&disk).unwrap(),
            "foreign" => foreign(&disk).await,
            _ => {}
        }
        let found = if place == "missing" {
            Vec::new()
        } else {
            everything_in(&disk)
        };
        two.node.run();
        two.node.ready().await;
        two.until_usable(1.0).await;
        assert!(two.node.log().contains("backend disk"), "{}", two.node.log());

        let s3 = two.client();
        s3.get("/kept/one").await.expect(503);
        s3.send(Method::HEAD, "/kept/one", &[], &[], "").await.expect(200);
        assert_eq!(s3.list("kept").await, ["one", "two"]);
        s3.put("/kept/two", "another").await.expect(200);
        s3.put("/kept/three", "3").await.expect(200);
        assert_eq!(s3.get("/kept/two").await.expect(200).text(), "another");
        assert_eq!(backend::attempts(&two.second).len(), 2, "{place}");
        s3.delete("/kept/three").await.expect(204);
        wait::until("a deletion on the other backend", PATIENCE, || async {
            let left = backend::attempts(&two.second).len();
            (left == 1).then_some(()).ok_or(format!("{left} attempts"))
        })
        .await;
        if place != "missing" {
            assert!(
                everything_in(&disk) == found,
                "what lies there is not ours: {place}"
            );
            fs::remove_dir_all(&disk).unwrap();
        }
        assert!(!disk.exists(), "it may be a disk that is not mounted");

        // The disk is mounted again: nobody has to do anything else.
        fs::rename(two.aside(), &disk).unwrap();
        two.until_usable(2.0).await;
        assert_eq!(s3.get("/kept/one").await.expect(200).text(), "one");
        wait::until("the end of what died meanwhile", PATIENCE, || async {
            match two.attempts() {
                (1, 1) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
        s3.put("/kept/four", "4").await.expect(200);
        assert_eq!(two.attempts(), (2, 1));
        two.assert_no_orphans().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backend_that_hangs_holds_up_no_start() {
    let mut node = Node::prepare(&NodeConfig::default());
    // Declared later, so gone earlier: a process that waits for a disk ends with it.
    let Some(disk) = Disk::mount("a_backend_that_hangs_holds_up_no_start") else {
        return;
    };
    let own = lines_of("disk", node.backend());
    let hangs = lines_of("hangs", &disk.folder("backend"));
    node.configure(&own, &format!("{hangs}{own}"));
    node.run();
    node.ready().await;
    let s3 = node.client();
    s3.put("/kept", "").await.expect(200);
    s3.put("/kept/there", "there").await.expect(200);
    node.stop().await;

    disk.hang();
    let begun = Instant::now();
    node.run();
    node.ready().await;
    assert!(
        begun.elapsed() < BACKEND_TIMEOUT,
        "ready after {:?}",
        begun.elapsed()
    );
    assert!(node.log().contains("backends[0].path"), "{}", node.log());
    s3.put("/kept/here", "here").await.expect(200);
    assert_eq!(s3.get("/kept/here").await.expect(200).text(), "here");
    s3.get("/kept/there").await.expect(503);

    disk.recover();
    wait::until("the backend", PATIENCE, || async {
        let usable = node.metric("s3o_backend_usable").await;
        (usable == Some(2.0)).then_some(()).ok_or(format!("{usable:?}"))
    })
    .await;
    assert_eq!(s3.get("/kept/there").await.expect(200).text(), "there");
    let other = disk.folder("backend");
    node.assert_no_orphans_in(&[node.backend(), other.as_path()])
        .await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_can_use_none_of_its_backends_does_not_start() {
    let mut two = Two::start().await;
    two.node.stop().await;
    let disk = two.node.backend().to_owned();
    fs::rename(&disk, two.aside()).unwrap();
    let second_aside = two.node.folder().join("second-aside");
    fs::rename(&two.second, &second_aside).unwrap();
    two.node.run();
    assert_eq!(two.node.end().await.code(), Some(1));
    assert!(
        two.node.last_words().contains("backends[1].path"),
        "{}",
        two.node.log()
    );

    fs::create_dir(&disk).unwrap();
    two.node.run();
    assert_eq!(two.node.end().await.code(), Some(1));
    let words = two.node.last_words();
    assert!(words.contains("the identity object is missing"), "{words}");
    assert!(everything_in(&disk).is_empty());

    fs::rename(&second_aside, &two.second).unwrap();
    two.node.run();
    two.node.ready().await;
    two.client().put("/kept/three", "3").await.expect(200);
    // What the state has of the other backend is out of sight.
    fs::remove_dir(&disk).unwrap();
    fs::rename(two.aside(), &disk).unwrap();
    two.until_usable(2.0).await;
    two.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_does_not_name_a_backend_which_holds_objects_is_refused() {
    let mut two = Two::start().await;
    let disk = lines_of("disk", two.node.backend());

    // At a reload: nothing of it is taken.
    two.node.configure(&disk, "");
    two.node.reload("").await;
    two.node.until_logged("backend disk holds 2 replicas").await;
    assert_eq!(two.client().get("/kept/one").await.expect(200).text(), "one");
    two.node.stop().await;

    // At a start.
    two.node.run();
    assert_eq!(two.node.end().await.code(), Some(1));
    let words = two.node.last_words();
    assert!(
        words.contains("backend disk holds 2 replicas") && words.contains("add it back"),
        "{words}"
    );

    // With its own file it goes on as if nothing had been.
    let second = lines_of("second", &two.second);
    two.node.configure(&second, &format!("{disk}{second}"));
    two.node.run();
    two.node.ready().await;
    two.until_metric("s3o_config_drift", 0.0).await;
    assert_eq!(two.client().get("/kept/one").await.expect(200).text(), "one");

    // What was removed may go.
    two.node.admin(&["backends", "remove", "second"]).await.unwrap();
    two.node.stop().await;
    two.node.configure(&second, "");
    two.node.run();
    two.node.ready().await;
    assert_eq!(two.client().get("/kept/two").await.expect(200).text(), "two");
    two.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gauges_end_with_their_budget_and_backend() {
    const BUDGET: &str = "    request_limits: [{name: monthly, operations: ['*'], limit: 1000000}]\n";
    let two = Two::start().await;
    let second = lines_of("second", &two.second);
    two.node.configure(&second, &format!("{second}{BUDGET}"));
    two.node.reread().await;
    two.until_series("s3o_usage_budget_ratio", 1).await;

    two.node.configure(BUDGET, "");
    two.node.reread().await;
    two.until_series("s3o_usage_budget_ratio", 0).await;

    two.node.configure(&second, &format!("{second}{BUDGET}"));
    two.node.reread().await;
    two.until_series("s3o_usage_budget_ratio", 1).await;
    two.until_series("s3o_backend_usable", 2).await;
    two.node.admin(&["backends", "remove", "second"]).await.unwrap();
    two.node.configure(&format!("{second}{BUDGET}"), "");
    two.node.reread().await;
    two.until_series("s3o_backend_usable", 1).await;
    two.until_series("s3o_usage_budget_ratio", 0).await;
    two.node.assert_no_orphans().await;
}
