//! Smoke test: the provider benchmarks run to completion on a debug build. The numbers are meaningless there.

use std::process::Command;

#[test]
#[ignore = "takes minutes; for who changes the benchmark, after `cargo build -p node`"]
fn every_part_over_providers_gives_its_figures() {
    let binary = cluster_tests_kit::build::binary("holdfast-bench").unwrap();
    let build = binary.parent().unwrap();
    let arguments = "suite --holdfast ./holdfast --state-size unused --out bench-smoke --seconds 1 --rounds 1 --objects 100 \
                     --mebibytes 16 --only provider-small,provider-huge,moves,background";
    let mut bench = Command::new(build.join("holdfast-bench"));
    assert!(
        bench
            .current_dir(build)
            .args(arguments.split(' '))
            .status()
            .unwrap()
            .success()
    );
    let report = std::fs::read_to_string(build.join("bench-smoke/report.txt")).unwrap();
    assert_eq!(report.lines().count(), 15, "{report}");
    assert!(!report.contains("NaN"), "{report}");
}

#[test]
#[ignore = "takes minutes, and needs MinIO, rclone with `serve s3` and `cargo build --workspace --bins`"]
fn distant_gives_every_row() {
    let binary = cluster_tests_kit::build::binary("holdfast-bench").unwrap();
    let build = binary.parent().unwrap();
    let arguments = "suite --holdfast ./holdfast --state-size unused --out bench-smoke-distant --objects 100 --only distant";
    let mut bench = Command::new(build.join("holdfast-bench"));
    bench.current_dir(build).args(arguments.split(' '));
    assert!(bench.status().unwrap().success());
    let report = std::fs::read_to_string(build.join("bench-smoke-distant/report.txt")).unwrap();
    assert_eq!(report.matches("| two providers |").count(), 18, "{report}");
    assert_eq!(report.matches("| cache on |").count(), 6 + 2 + 7 + 1, "{report}");
    for job in [
        "| Repair |",
        "| Off-site copy |",
        "| Drain |",
        "| Off-site copy beside",
    ] {
        assert!(report.contains(job), "{report}");
    }
    assert!(!report.contains("NaN"), "{report}");
}

#[test]
#[ignore = "needs GNU time and `cargo build --workspace --bins`"]
fn restore_drill_uses_listings() {
    let binary = cluster_tests_kit::build::binary("holdfast-bench").unwrap();
    let build = binary.parent().unwrap();
    let arguments = "suite --holdfast ./holdfast --state-size ./raft-state-size --out bench-smoke-restore \
                     --objects 2500 --only restore-drill";
    let mut bench = Command::new(build.join("holdfast-bench"));
    bench.current_dir(build).args(arguments.split(' '));
    assert!(bench.status().unwrap().success());
    let report = std::fs::read_to_string(build.join("bench-smoke-restore/report.txt")).unwrap();
    assert!(report.contains("ListObjectsV2"), "{report}");
    assert!(!report.contains("MISSED"), "{report}");
}

#[test]
#[ignore = "takes a minute, after `cargo build --workspace --bins`"]
fn init_cluster_parts_give_their_figures() {
    let binary = cluster_tests_kit::build::binary("holdfast-bench").unwrap();
    let build = binary.parent().unwrap();
    let arguments = "suite --holdfast ./holdfast --state-size unused --out bench-smoke-init --rounds 1 --objects 300 \
                     --buckets 20 --servers holdfast --rows put-4k --only peers,small-objects,buckets";
    let mut bench = Command::new(build.join("holdfast-bench"));
    bench.current_dir(build).args(arguments.split(' '));
    assert!(bench.status().unwrap().success());
    let report = std::fs::read_to_string(build.join("bench-smoke-init/report.txt")).unwrap();
    for expected in [
        "| PUT 4 KiB, 32 clients |",
        "repair of a lost disk",
        "last 10 of 20",
    ] {
        assert!(report.contains(expected), "{report}");
    }
    assert!(!report.contains("NaN"), "{report}");
}

#[test]
#[ignore = "needs rclone and `cargo build --workspace --bins`"]
fn bucket_comparisons_give_their_figures() {
    let binary = cluster_tests_kit::build::binary("holdfast-bench").unwrap();
    let build = binary.parent().unwrap();
    let arguments = "suite --holdfast ./holdfast --state-size unused --out bench-smoke-history --seconds 1 --rounds 1 \
                     --objects 12000 --mebibytes 16 --only history,sites,kms";
    let mut bench = Command::new(build.join("holdfast-bench"));
    bench.current_dir(build).args(arguments.split(' '));
    assert!(bench.status().unwrap().success());
    let report = std::fs::read_to_string(build.join("bench-smoke-history/report.txt")).unwrap();
    assert_eq!(report.lines().count(), 14 + 10 + 8, "{report}");
    assert!(!report.contains("NaN"), "{report}");
}

#[test]
#[ignore = "takes minutes, and needs MinIO and `cargo build --workspace --bins`"]
fn features_times_every_interface() {
    let binary = cluster_tests_kit::build::binary("holdfast-bench").unwrap();
    let build = binary.parent().unwrap();
    let arguments = "suite --holdfast ./holdfast --state-size unused --out bench-smoke-features --objects 200 --only features";
    let mut bench = Command::new(build.join("holdfast-bench"));
    bench.current_dir(build).args(arguments.split(' '));
    assert!(bench.status().unwrap().success());
    let report = std::fs::read_to_string(build.join("bench-smoke-features/report.txt")).unwrap();
    for expected in [
        "| Holdfast, disks | Holdfast, providers | MinIO |",
        "| S3: CopyObject, other bucket | 12 MB |",
        "| CLI: undelete | 50 keys |",
        "| Console: page overview | 100 keys |",
        "| Console: download as ZIP, repeated | 12 MB |",
        "| CLI: keys rotate-master |",
    ] {
        assert!(report.contains(expected), "{report}");
    }
    assert!(!report.contains("failed"), "{report}");
}

#[test]
#[ignore = "needs MinIO, user namespaces and `cargo build --workspace --bins`"]
fn speed_runs_over_tls() {
    let binary = cluster_tests_kit::build::binary("holdfast-bench").unwrap();
    let build = binary.parent().unwrap();
    let arguments = "suite --holdfast ./holdfast --state-size unused --out bench-smoke-tls --seconds 1 --rounds 1 \
                     --only speed --tls --rows get-1m-first,put-8m";
    let mut bench = Command::new(build.join("holdfast-bench"));
    bench.current_dir(build).args(arguments.split(' '));
    assert!(bench.status().unwrap().success());
    let report = std::fs::read_to_string(build.join("bench-smoke-tls/report.txt")).unwrap();
    for row in ["GET 1 MiB, 8 clients, first read", "PUT 8 MiB, 8 clients"] {
        assert!(report.contains(&format!("{row}, TLS, of MinIO")), "{report}");
    }
    assert!(!report.contains("NaN"), "{report}");
}
