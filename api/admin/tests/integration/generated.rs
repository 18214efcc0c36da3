//! Checks that the generated code of the admin API matches its `.proto` files. `UPDATE_GENERATED=1` rewrites it.
//!
//! A test generates the code instead of a build script, so that builds do not need the generator and changes to its
//! output are visible in review.

use std::fs;
use std::path::{Path, PathBuf};

use tonic_prost_build::Builder;

const ADMIN_PROTO: &str = "proto/admin.proto";
const ADMIN_CODE: &str = "admin/src/wire/holdfast.admin.v1.rs";
/// Generated from all other `.proto` files. They must not import `admin.proto`, whose types would be generated twice.
const TOPICS_CODE: &str = "admin/src/wire/holdfast.admin.v1.topics.rs";
/// The generator names its output after the protobuf package.
const OUTPUT: &str = "holdfast.admin.v1.rs";
/// Messages that contain secrets. They implement `Debug` by hand.
const SECRET: [&str; 12] = [
    "holdfast.admin.v1.BackendEdit",
    "holdfast.admin.v1.SiteInvitation",
    "holdfast.admin.v1.SitePairing",
    "holdfast.admin.v1.AddTargetRequest",
    "holdfast.admin.v1.RedundancyChange",
    "holdfast.admin.v1.SignOnChange",
    "holdfast.admin.v1.ImportedKey",
    "holdfast.admin.v1.Invitation",
    "holdfast.admin.v1.RecoveryKit",
    "holdfast.admin.v1.NewAccessKey",
    "holdfast.admin.v1.ApplySettingsRequest",
    "holdfast.admin.v1.IssuedToken",
];

/// The files that were released with exhaustive messages. All other messages are `#[non_exhaustive]`, so that they can
/// get more fields.
const EXHAUSTIVE: &[&str] = &[
    "buckets.proto",
    "keys.proto",
    "logging.proto",
    "placement.proto",
    "transfers.proto",
    "usage.proto",
    "users.proto",
];

fn in_api(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join(path)
}

fn check_or_update(builder: Builder, protos: &[PathBuf], code: &str) {
    let descriptors = protox::compile(protos, [in_api("proto")]).unwrap();
    let folder = tempfile::tempdir().unwrap();
    builder
        .skip_debug(SECRET)
        .emit_rerun_if_changed(false)
        .out_dir(folder.path())
        .compile_fds(descriptors)
        .unwrap();
    let generated = fs::read_to_string(folder.path().join(OUTPUT)).unwrap();
    if std::env::var_os("UPDATE_GENERATED").is_some() {
        fs::write(in_api(code), generated).unwrap();
        return;
    }
    assert!(
        fs::read_to_string(in_api(code)).unwrap_or_default() == generated,
        "{code} is out of date; run this test with UPDATE_GENERATED=1"
    );
}

#[test]
fn the_code_of_the_admin_interface_is_that_of_its_definition() {
    let builder = tonic_prost_build::configure().bytes(".");
    check_or_update(builder, &[in_api(ADMIN_PROTO)], ADMIN_CODE);
}

#[test]
fn topic_services_are_up_to_date() {
    let mut protos: Vec<PathBuf> = fs::read_dir(in_api("proto"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "proto"))
        .collect();
    protos.sort();
    assert_eq!(protos.len(), api_admin::PROTO_FILES.len());
    // All files share one package, so compiling them together detects duplicate names.
    protox::compile(&protos, [in_api("proto")]).unwrap();
    protos.retain(|path| !path.ends_with(ADMIN_PROTO));
    // With default methods, a public server trait can gain a call.
    let mut builder = tonic_prost_build::configure()
        .generate_default_stubs(true)
        .type_attribute(".", "#[derive(serde::Serialize, serde::Deserialize)]")
        .field_attribute(".holdfast.admin.v1.StatusFinding.backends", "#[serde(skip)]")
        .message_attribute(".", "#[serde(default)]");
    let topics = protox::compile(&protos, [in_api("proto")]).unwrap();
    let extensible = topics
        .file
        .iter()
        .filter(|file| !EXHAUSTIVE.contains(&file.name()));
    for message in extensible.flat_map(|file| &file.message_type) {
        builder = builder.message_attribute(
            format!(".holdfast.admin.v1.{}", message.name()),
            "#[non_exhaustive]",
        );
    }
    check_or_update(builder, &protos, TOPICS_CODE);
}
