//! Everyday commands of third-party clients, with their default settings, against the demo cluster.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, SystemTime};

use cluster_tests::tools::{self, assert_same_tree, find_or_skip, succeed_within};
use cluster_tests::{Disk, Rng};
use tempfile::TempDir;

use crate::demo::{Demo, Ports, ports};

const LIMIT: Duration = Duration::from_secs(600);

/// A shell function that prints the body of a URL.
const FETCH: &str = r#"fetch() { python3 -c 'import sys, urllib.request as r; sys.stdout.buffer.write(r.urlopen(sys.argv[1]).read())' "$1"; }"#;

/// A demo cluster with the buckets `one` and `two`, and a local folder `in`.
struct Desk {
    demo: Demo,
    home: TempDir,
    ports: Ports,
}

impl Desk {
    /// `None` if the client is not installed.
    async fn with(test: &str, client: &str) -> Option<Self> {
        find_or_skip(test, client)?;
        let (home, ports) = (tempfile::tempdir().unwrap(), ports());
        let demo = Demo::start_collecting(home.path(), &ports).await;
        for bucket in ["/one", "/two"] {
            demo.client[0].put(bucket, "").await.expect(200);
        }
        let mut rng = Rng::of_test(test);
        fs::create_dir_all(home.path().join("in/dir")).unwrap();
        // Clients copy the large file in parts.
        for (name, size) in [
            ("small", 1_000),
            ("empty", 0),
            ("dir/a+b ü%20", 10),
            ("large", 17 << 20),
        ] {
            fs::write(home.path().join("in").join(name), rng.bytes(size)).unwrap();
        }
        Some(Self { demo, home, ports })
    }

    /// Runs a shell script in the home folder, with the credentials, `$ADDRESS` and `$ENDPOINTS` in its environment.
    fn run(&self, script: &str) {
        let mut shell = tools::command(Path::new("bash"), self.home.path());
        let address = self.ports[0].address();
        let endpoints = [0, 1, 2].map(|node| format!("http://{}", self.ports[node].address()));
        let path = [
            std::env::var("HOLDFAST_VENV").unwrap_or_default(),
            std::env::var("PATH").unwrap(),
        ]
        .join("/bin:");
        shell
            .env("AWS_ACCESS_KEY_ID", &self.demo.access_key)
            .env("AWS_SECRET_ACCESS_KEY", &self.demo.secret_key)
            .env("PATH", path)
            .env("ADDRESS", address.to_string())
            .env("AWS_ENDPOINT_URL", format!("http://{address}"))
            .env("ENDPOINTS", endpoints.join(" "))
            .env(
                "CLIENTS",
                Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients"),
            )
            .current_dir(self.home.path())
            .args(["-euxo", "pipefail", "-c", &format!("{FETCH}\n{script}")]);
        succeed_within(&mut shell, LIMIT);
    }

    /// Checks that `one` is empty, and that the folder `out` equals `in`.
    async fn assert_moved(self) {
        assert_eq!(self.demo.client[1].list("one").await, [""; 0]);
        assert_same_tree(&self.home.path().join("in"), &self.home.path().join("out"));
        self.end().await;
    }

    async fn end(self) {
        assert!(self.demo.end("INT").await.success());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn aws_cli_moves_syncs_and_presigns() {
    // The pinned aws-cli 1, and Debian's aws-cli 2.
    for aws in ["aws", "/usr/bin/aws"] {
        let Some(desk) = Desk::with("aws_cli_moves_syncs_and_presigns", aws).await else {
            continue;
        };
        desk.run(&format!(
            r#"s3() {{ {aws} --endpoint-url "$AWS_ENDPOINT_URL" s3 "$@"; }}
            s3 sync in s3://one/first
            s3 mv --recursive s3://one/first s3://one/second
            s3 sync s3://one/second s3://two/synced
            s3 mv --recursive s3://one/second s3://two/moved
            s3 sync s3://two/moved out
            s3 sync s3://two/synced synced
            diff -r in synced
            fetch "$(s3 presign 's3://two/moved/dir/a+b ü%20')" | cmp - 'in/dir/a+b ü%20'"#
        ));
        desk.assert_moved().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rclone_syncs_after_a_touch_and_moves() {
    let Some(desk) = Desk::with("rclone_syncs_after_a_touch_and_moves", "rclone").await else {
        return;
    };
    let rclone = r#"export RCLONE_CONFIG=/dev/null RCLONE_RETRIES=1 RCLONE_CONFIG_S3_TYPE=s3 RCLONE_CONFIG_S3_PROVIDER=Other \
        RCLONE_CONFIG_S3_ENV_AUTH=true RCLONE_CONFIG_S3_ENDPOINT=$AWS_ENDPOINT_URL;"#;
    desk.run(&format!("{rclone} rclone sync in s3:one/first"));
    let touched = SystemTime::UNIX_EPOCH + Duration::from_secs(1_600_000_000);
    File::open(desk.home.path().join("in/small"))
        .unwrap()
        .set_modified(touched)
        .unwrap();
    desk.run(&format!(
        "{rclone} rm in/empty
        rclone sync in s3:one/first
        rclone move s3:one/first s3:one/second
        rclone move s3:one/second s3:two
        rclone sync s3:two out"
    ));
    assert_eq!(
        fs::metadata(desk.home.path().join("out/small"))
            .unwrap()
            .modified()
            .unwrap(),
        touched
    );
    desk.assert_moved().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn s3cmd_moves_and_signs_urls() {
    let Some(desk) = Desk::with("s3cmd_moves_and_signs_urls", "s3cmd").await else {
        return;
    };
    desk.run(
        r#"s3() { s3cmd --no-ssl --host "$ADDRESS" --host-bucket "$ADDRESS" --no-progress "$@"; }
        s3 sync in/ s3://one/first/
        s3 mv --recursive s3://one/first/ s3://one/second/
        s3 mv --recursive s3://one/second/ s3://two/
        s3 info s3://two
        s3 sync s3://two/ out/
        fetch "$(s3 signurl 's3://two/dir/a+b ü%20' +60)" | cmp - 'in/dir/a+b ü%20'"#,
    );
    desk.assert_moved().await;
}

/// The interpreter that has the packages of `.ci/requirements/data-clients.txt`.
fn data_python() -> String {
    let venv = std::env::var("HOLDFAST_VENV").unwrap_or_default();
    format!("{venv}-data/bin/python")
}

#[tokio::test(flavor = "multi_thread")]
async fn pyarrow_s3fs_and_boto3_work_with_their_defaults() {
    let test = "pyarrow_s3fs_and_boto3_work_with_their_defaults";
    let python = data_python();
    let Some(desk) = Desk::with(test, &python).await else {
        return;
    };
    desk.run(&format!(
        r#"'{python}' "$CLIENTS/everyday.py" pyarrow s3fs; python3 "$CLIENTS/everyday.py" boto3"#
    ));
    desk.end().await;
}

/// Runs one function of `applications.py`, unless `python` or one of `programs` is not installed.
async fn run_application(test: &str, function: &str, python: &str, programs: &[&str]) {
    if programs.iter().any(|name| find_or_skip(test, name).is_none()) {
        return;
    }
    let Some(desk) = Desk::with(test, python).await else {
        return;
    };
    desk.run(&format!(r#"'{python}' -B "$CLIENTS/applications.py" {function}"#));
    desk.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn opentofu_locks_its_state_under_contention() {
    let test = "opentofu_locks_its_state_under_contention";
    run_application(test, "opentofu", &data_python(), &["tofu"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn aws_provider_plans_no_change_after_apply() {
    let test = "aws_provider_plans_no_change_after_apply";
    let plugins = std::env::var("AWS_PROVIDER_PLUGINS").unwrap_or_default();
    let platform = if cfg!(target_arch = "aarch64") {
        "linux_arm64"
    } else {
        "linux_amd64"
    };
    let provider = format!(
        "{plugins}/registry.terraform.io/hashicorp/aws/6.46.0/{platform}/terraform-provider-aws_v6.46.0"
    );
    run_application(test, "aws_provider", &data_python(), &["tofu", &provider]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restic_backs_up_prunes_and_restores() {
    let test = "restic_backs_up_prunes_and_restores";
    run_application(test, "restic", &data_python(), &["restic"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restic_restores_from_cold_storage() {
    let test = "restic_restores_from_cold_storage";
    run_application(test, "restic_cold_storage", &data_python(), &["restic"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delta_lake_loses_no_commit_of_racing_writers() {
    let test = "delta_lake_loses_no_commit_of_racing_writers";
    run_application(test, "delta_lake", &data_python(), &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn duckdb_writes_and_queries_parquet() {
    let test = "duckdb_writes_and_queries_parquet";
    run_application(test, "duckdb", &data_python(), &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tensorstore_loses_no_write_to_a_shared_chunk() {
    let test = "tensorstore_loses_no_write_to_a_shared_chunk";
    run_application(test, "tensorstore", &data_python(), &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn libcloud_uploads_lists_and_deletes() {
    let test = "libcloud_uploads_lists_and_deletes";
    run_application(test, "libcloud", &data_python(), &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mountpoint_client_reads_archived_objects() {
    let test = "mountpoint_client_reads_archived_objects";
    run_application(test, "mountpoint_client", &data_python(), &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn s3fs_fuse_edits_survive_a_remount() {
    let test = "s3fs_fuse_edits_survive_a_remount";
    // The disk is only a probe for FUSE support.
    if Disk::mount(test).is_none() {
        return;
    }
    run_application(test, "s3fs_fuse", &data_python(), &["s3fs"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn browser_uploads_by_cors_and_by_form() {
    let test = "browser_uploads_by_cors_and_by_form";
    run_application(test, "browser", "python3", &["chromium", "playwright"]).await;
}
