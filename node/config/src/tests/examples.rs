//! Checks that shipped and documented example configurations are valid.

use std::fs;

use serde_json::json;

use super::*;
use crate::protection::Protection;

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Checks a configuration as it would be installed: its files exist, its variables are set.
fn check(yaml: &str) {
    let folder = tempfile::tempdir().unwrap();
    let key = key_file(folder.path());
    let issued = rcgen::generate_simple_self_signed(vec!["s3.example.com".to_owned()]).unwrap();
    let (cert_file, tls_key_file) = (folder.path().join("cert.pem"), folder.path().join("key.pem"));
    fs::write(&cert_file, issued.cert.pem()).unwrap();
    fs::copy(&key, &tls_key_file).unwrap();
    fs::write(&tls_key_file, issued.signing_key.serialize_pem()).unwrap();
    let installed = yaml
        .replace("/etc/holdfast/keys/master.key", key.to_str().unwrap())
        .replace("/etc/holdfast/keys/s3.crt", cert_file.to_str().unwrap())
        .replace("/etc/holdfast/keys/s3.key", tls_key_file.to_str().unwrap());
    let variable = |name: &str| Some(format!("value-of-{}", name.to_ascii_lowercase()));
    let loaded = Loader::new()
        .environment(variable)
        .text("example", &installed)
        .load();
    let loaded = loaded.unwrap_or_else(|problems| panic!("{problems}\n{yaml}"));
    assert_eq!(loaded.warnings, [], "{yaml}");
    assert_eq!(loaded.config.cluster.encryption.mode, EncryptionMode::On);
}

#[test]
fn every_example_configuration_is_whole_and_without_warnings() {
    let mut checked = 0;
    for entry in fs::read_dir(repository().join("deploy/examples")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "yaml") {
            check(&fs::read_to_string(&path).unwrap());
            checked += 1;
        }
    }
    assert!(checked >= 2, "the examples were not found");
}

fn read(path: &str) -> String {
    fs::read_to_string(repository().join(path)).unwrap()
}

fn manual_sample() -> String {
    let guide = read("docs/guides/manual-setup.md");
    let (_, section) = guide
        .split_once("## Write your own configuration file\n")
        .unwrap();
    let (_, rest) = section.split_once("```yaml\n").unwrap();
    let (yaml, _) = rest.split_once("```").unwrap();
    yaml.to_owned()
}

#[test]
fn the_configuration_of_the_manual_is_whole() {
    check(&manual_sample());
}

fn keys_in(yaml: &str) -> serde_json::Value {
    yaml_serde::from_str(yaml).unwrap()
}

/// The configuration that the chart renders from its example values.
fn manifest_sample() -> String {
    let manifest = read("deploy/kubernetes/cluster.yaml");
    let (_, rest) = manifest.split_once("holdfast.yaml: |\n").unwrap();
    let (yaml, _) = rest.split_once("---").unwrap();
    yaml.to_owned()
}

/// A job's configuration with the manual's variables, and without the lines that Nomad fills in.
fn nomad_sample(path: &str) -> String {
    let job = read(path);
    let (_, rest) = job.split_once("<<EOT\n").unwrap();
    let (template, _) = rest.split_once("\nEOT").unwrap();
    let lines: Vec<_> = template.lines().filter(|line| !line.contains("{{")).collect();
    lines
        .join("\n")
        .replace("${var.history_window}", "24h")
        .replace("${var.restore_window}", "24h")
        .replace("${var.scrubber_period}", "720h")
}

#[test]
fn samples_have_the_protection_of_init() {
    let mut samples = vec![
        manual_sample(),
        manifest_sample(),
        read("deploy/container/protected.yaml"),
        read("deploy/three-nodes/node-1.yaml"),
        nomad_sample("deploy/nomad/holdfast.nomad.hcl"),
        nomad_sample("deploy/nomad/holdfast-vault.nomad.hcl"),
    ];
    for entry in fs::read_dir(repository().join("deploy/examples")).unwrap() {
        samples.push(fs::read_to_string(entry.unwrap().path()).unwrap());
    }
    for yaml in samples {
        let sample = keys_in(&yaml);
        let mut expected = sample.clone();
        crate::merge(&mut expected, &Protection::recommended().into_file());
        if let Some(named) = sample["backup"]["backends"].as_array() {
            expected["backup"]["copies"] = json!(named.len());
        }
        let backends = sample["backends"].as_array().unwrap();
        let has_provider = backends.iter().any(|backend| backend["path"].is_null());
        if has_provider {
            expected["integrity"]["scrubber_mode"] = json!("sample");
        }
        assert_eq!(sample, expected, "{yaml}");
    }
}

#[test]
fn shipped_files_keep_metrics_off_the_s3_port() {
    let mut samples = vec![
        manifest_sample(),
        read("deploy/container/holdfast.yaml"),
        read("deploy/package/config.yaml"),
        read("deploy/three-nodes/node-1.yaml"),
        nomad_sample("deploy/nomad/holdfast.nomad.hcl"),
        nomad_sample("deploy/nomad/holdfast-vault.nomad.hcl"),
    ];
    for entry in fs::read_dir(repository().join("deploy/examples")).unwrap() {
        samples.push(fs::read_to_string(entry.unwrap().path()).unwrap());
    }
    for yaml in samples {
        assert!(keys_in(&yaml)["metrics"]["address"].is_string(), "{yaml}");
    }
}

#[test]
fn compose_configurations_differ_only_in_protection() {
    let mut expected = keys_in(&read("deploy/container/holdfast.yaml"));
    crate::merge(&mut expected, &Protection::recommended().into_file());
    assert_eq!(keys_in(&read("deploy/container/protected.yaml")), expected);
}

fn sets_history(path: &str) -> bool {
    let text = fs::read_to_string(repository().join("deploy").join(path)).unwrap();
    text.lines().any(|line| line.trim() == "window: 24h")
}

/// Below feature level 7, a node does not start with `history.window`.
#[test]
fn files_that_an_upgrade_replaces_do_not_set_history() {
    for path in [
        "container/holdfast.yaml",
        "helm/holdfast/values.yaml",
        "package/config.yaml",
    ] {
        assert!(!sets_history(path), "{path}");
    }
}
