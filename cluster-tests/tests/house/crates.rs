//! Which crates may depend on each other, and on which libraries.

use std::collections::{BTreeMap, BTreeSet};

use cargo_metadata::{DependencyKind, Metadata};

use super::{metadata, root};

/// It has no code, and is exempt from the rules on imports.
const UNIFY: &str = "cluster-tests-unify";

/// Every crate may import the test kit, as a dev-dependency or through its `testing` feature.
const KIT: &str = "cluster-tests-kit";

/// It makes keys predictable, so no binary that a user runs may link it.
const INTERPOSE: &str = "cluster-tests-interpose";

/// For each crate of the workspace, the crates of the workspace that it may import.
const MAY_IMPORT: &[(&str, &[&str])] = &[
    ("raft-types", &[]),
    ("raft-time", &["raft-types"]),
    ("raft-trace", &[]),
    ("raft-machine", &["raft-types"]),
    ("raft", &["raft-time", "raft-trace", "raft-types", "raft-machine"]),
    ("api-s3", &["raft-time", "raft-trace", "raft-types"]),
    ("api-admin", &["raft-types"]),
    ("node-crypto", &["raft-types"]),
    ("node-backend", &["raft-time", "raft-trace", "raft-types"]),
    ("node-planner", &["raft-types", "raft-machine"]),
    (
        "node-proxy",
        &[
            "raft-time",
            "raft-trace",
            "api-s3",
            "node-backend",
            "node-common",
            "node-crypto",
        ],
    ),
    (
        "node-common",
        &["raft-time", "raft-types", "node-backend", "node-planner"],
    ),
    (
        "node-config",
        &[
            "raft-time",
            "raft-types",
            "api-s3",
            "node-backend",
            "node-common",
            "node-crypto",
            "node-planner",
        ],
    ),
    (
        "node-server",
        &[
            "api-admin",
            "raft",
            "raft-time",
            "raft-trace",
            "raft-types",
            "api-s3",
            "node-common",
            "node-config",
            "node-crypto",
        ],
    ),
    (
        "node-storage",
        &[
            "raft",
            "raft-time",
            "raft-trace",
            "raft-types",
            "raft-machine",
            "api-s3",
            "node-backend",
            "node-common",
            "node-crypto",
            "node-planner",
        ],
    ),
    (
        "cluster-tests",
        &[
            "api-s3",
            "raft-types",
            KIT,
            "cluster-tests-powercut",
            "cluster-tests-provider",
        ],
    ),
    (KIT, &[]),
    (
        "cluster-tests-fuzz",
        &["api-s3", "node-crypto", "raft-types", KIT],
    ),
    (INTERPOSE, &[]),
    ("cluster-tests-powercut", &[KIT]),
    ("cluster-tests-provider", &[]),
    (
        "cluster-tests-bench",
        &[KIT, "api-s3", "cluster-tests-powercut", "cluster-tests-provider"],
    ),
];

/// The crates of the upper layer, and which of each other they may import. Each may also import all of [`LOWER`].
const UPPER: &[(&str, &[&str])] = &[
    ("node-identity", &[]),
    ("node-cluster", &["node-identity"]),
    ("node-recovery", &["node-identity", "node-cluster"]),
    ("node-admin", &["node-identity", "node-cluster"]),
    ("node-console", &["node-identity", "node-cluster", "node-admin"]),
    ("node-cli", &["node-identity", "node-cluster"]),
    (
        "node",
        &[
            "node-identity",
            "node-cluster",
            "node-recovery",
            "node-admin",
            "node-console",
            "node-cli",
            "node-proxy",
        ],
    ),
];

const LOWER: &[&str] = &[
    "api-admin",
    "api-s3",
    "raft",
    "raft-machine",
    "raft-time",
    "raft-trace",
    "raft-types",
    "node-backend",
    "node-common",
    "node-config",
    "node-crypto",
    "node-planner",
    "node-server",
    "node-storage",
];

/// What tests may import beyond that, and why.
const MAY_IMPORT_FOR_TESTS: &[(&str, &str, &str)] = &[
    (
        "node",
        "cluster-tests",
        "the simulator uses the linearizability checker",
    ),
    ("node", INTERPOSE, "the combined test is a simulation"),
    (
        "node",
        "cluster-tests-provider",
        "migrations are tested against providers with quirks",
    ),
    (
        "node-backend",
        "cluster-tests-provider",
        "the conformance suite runs against a server that others wrote",
    ),
    (
        "node-config",
        "node-server",
        "tests of the cluster section issue real certificates",
    ),
];

/// Libraries that only the named crates may use, and why.
const RESERVED: &[(&str, &[&str], &str)] = &[
    (
        "openraft",
        &["raft"],
        "no openraft type may appear in a public signature, on disk or on the wire",
    ),
    ("rocksdb", &["raft"], "one crate owns the data directory"),
    (
        "aws-sdk-s3",
        &["node-backend", "cluster-tests"],
        "providers are reached through the Backend port",
    ),
    (
        "figment",
        &["node-config"],
        "configuration is read once, by the process",
    ),
    (
        "fuser",
        &["cluster-tests-powercut"],
        "the power-cut layer is a tool of the tests",
    ),
];

/// Crates that must stay free of an async runtime and of the network.
const WITHOUT_RUNTIME: &[&str] = &["raft-types", "raft-machine", "node-crypto", "node-planner"];

#[test]
fn every_crate_imports_only_what_the_architecture_allows() {
    let mut allowed: BTreeMap<&str, BTreeSet<&str>> = MAY_IMPORT
        .iter()
        .map(|(name, imports)| (*name, imports.iter().copied().collect()))
        .collect();
    for (name, imports) in UPPER {
        allowed.insert(name, imports.iter().chain(LOWER).copied().collect());
    }
    let metadata = without_unify();
    let members: BTreeSet<String> = metadata.packages.iter().map(|p| p.name.to_string()).collect();
    let mut broken = Vec::new();
    for package in &metadata.packages {
        let Some(may) = allowed.get(package.name.as_str()) else {
            broken.push(format!("{} has no row in MAY_IMPORT", package.name));
            continue;
        };
        for dependency in &package.dependencies {
            if !members.contains(&dependency.name) || may.contains(dependency.name.as_str()) {
                continue;
            }
            let names = (package.name.as_str(), dependency.name.as_str());
            let allowed_for_tests = dependency.name == KIT
                || MAY_IMPORT_FOR_TESTS
                    .iter()
                    .any(|(importer, imported, _)| (*importer, *imported) == names);
            let testing = package.features.get("testing");
            let only_for_tests = dependency.kind == DependencyKind::Development
                || testing.is_some_and(|enables| enables.contains(&format!("dep:{}", dependency.name)));
            if !(allowed_for_tests && only_for_tests) {
                broken.push(format!("{} may not import {}", package.name, dependency.name));
            }
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn what_is_for_tests_is_compiled_for_tests_only() {
    let mut broken = Vec::new();
    for package in &without_unify().packages {
        for dependency in &package.dependencies {
            let is_for_tests = dependency.kind == DependencyKind::Development;
            if dependency.features.iter().any(|feature| feature == "testing") && !is_for_tests {
                broken.push(format!(
                    "{} ships the doubles of {}",
                    package.name, dependency.name
                ));
            }
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn only_the_tests_of_node_link_seeded_randomness() {
    for package in &metadata().packages {
        for dependency in package
            .dependencies
            .iter()
            .filter(|dependency| dependency.name == INTERPOSE)
        {
            assert_eq!(package.name.as_str(), "node");
            assert_eq!(dependency.kind, DependencyKind::Development);
        }
    }
}

#[test]
fn a_package_is_named_after_its_path() {
    for package in &without_unify().packages {
        let folder = package
            .manifest_path
            .parent()
            .expect("a manifest has a parent directory");
        let path = folder
            .strip_prefix(root().to_str().expect("a readable path"))
            .expect("inside the workspace");
        assert_eq!(
            package.name.as_str(),
            path.as_str().replace('/', "-"),
            "the package in {path}"
        );
    }
}

#[test]
fn reserved_libraries_have_only_their_owners_as_users() {
    let mut broken = Vec::new();
    for package in &without_unify().packages {
        for dependency in &package.dependencies {
            let Some((library, owners, why)) = RESERVED.iter().find(|(name, ..)| *name == dependency.name)
            else {
                continue;
            };
            if !owners.contains(&package.name.as_str()) {
                broken.push(format!("{} uses {library}: {why}", package.name));
            }
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn pure_crates_know_no_runtime_and_no_network() {
    let mut broken = Vec::new();
    for package in metadata()
        .packages
        .iter()
        .filter(|p| WITHOUT_RUNTIME.contains(&p.name.as_str()))
    {
        for dependency in package
            .dependencies
            .iter()
            .filter(|d| d.kind == DependencyKind::Normal)
        {
            if ["tokio", "hyper", "tonic", "reqwest"].contains(&dependency.name.as_str()) {
                broken.push(format!("{} depends on {}", package.name, dependency.name));
            }
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

fn without_unify() -> Metadata {
    let mut metadata = metadata();
    metadata.packages.retain(|package| package.name.as_str() != UNIFY);
    metadata
}

#[test]
fn dependency_features_are_unified() {
    let packages = metadata().packages;
    let unify = packages
        .iter()
        .find(|package| package.name.as_str() == UNIFY)
        .unwrap();
    for package in without_unify().packages {
        let on_unify = package
            .dependencies
            .iter()
            .filter(|dependency| dependency.name == UNIFY);
        let kinds: Vec<_> = on_unify.map(|dependency| dependency.kind).collect();
        assert_eq!(
            kinds,
            [DependencyKind::Development],
            "{} needs the dev-dependency {UNIFY}",
            package.name
        );
        for needed in package
            .dependencies
            .iter()
            .filter(|dependency| dependency.path.is_none() && !dependency.optional)
        {
            let is_listed = unify.dependencies.iter().any(|listed| {
                listed.name == needed.name
                    && needed
                        .features
                        .iter()
                        .all(|feature| listed.features.contains(feature))
            });
            assert!(
                is_listed,
                "add {} with {:?} to {UNIFY}",
                needed.name, needed.features
            );
        }
    }
}
