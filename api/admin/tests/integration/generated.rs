//! Checks that the generated code of the admin API matches its `.proto` files. `UPDATE_GENERATED=1` rewrites it.
//!
//! A test generates the code instead of a build script, so that builds do not need the generator and changes to its
//! output are visible in review.

use std::fs;
use std::path::{Path, PathBuf};

use protox::prost_reflect::prost_types::field_descriptor_proto::Type;

/// The prefix of every full name. All files share one package.
const PACKAGE: &str = ".holdfast.admin.v1.";
/// The generator names its output after the protobuf package.
const OUTPUT: &str = "holdfast.admin.v1.rs";
/// Messages that contain secrets. They implement `Debug` by hand.
const SECRET: [&str; 13] = [
    "holdfast.admin.v1.BackendEdit",
    "holdfast.admin.v1.SiteInvitation",
    "holdfast.admin.v1.SitePairing",
    "holdfast.admin.v1.AddTargetRequest",
    "holdfast.admin.v1.SetAlertsRequest",
    "holdfast.admin.v1.RedundancyChange",
    "holdfast.admin.v1.SignOnChange",
    "holdfast.admin.v1.ImportedKey",
    "holdfast.admin.v1.Invitation",
    "holdfast.admin.v1.RecoveryKit",
    "holdfast.admin.v1.NewAccessKey",
    "holdfast.admin.v1.ApplySettingsRequest",
    "holdfast.admin.v1.IssuedToken",
];

fn in_api(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join(path)
}

fn generate() -> String {
    let mut protos: Vec<PathBuf> = fs::read_dir(in_api("proto"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "proto"))
        .collect();
    protos.sort();
    assert_eq!(protos.len(), api_admin::PROTO_FILES.len());
    let descriptors = protox::compile(&protos, [in_api("proto")]).unwrap();

    let mut builder = tonic_prost_build::configure()
        .type_attribute(".", "#[derive(serde::Serialize, serde::Deserialize)]")
        .message_attribute(".", "#[serde(default)]")
        .message_attribute(format!("{PACKAGE}Loss"), "#[derive(PartialOrd, Ord)]")
        .field_attribute(format!("{PACKAGE}StatusFinding.backends"), "#[serde(skip)]")
        .enum_attribute(".", r#"#[serde(rename_all = "snake_case")]"#);
    // `--json` shows the value of an enum field by its name.
    for message in descriptors.file.iter().flat_map(|file| &file.message_type) {
        for field in message.field.iter().filter(|field| field.r#type() == Type::Enum) {
            let name = field.type_name().strip_prefix(PACKAGE).unwrap();
            builder = builder.field_attribute(
                format!("{PACKAGE}{}.{}", message.name(), field.name()),
                format!(r#"#[serde(with = "ByName::<{name}>")]"#),
            );
        }
    }

    let folder = tempfile::tempdir().unwrap();
    builder
        .skip_debug(SECRET)
        .emit_rerun_if_changed(false)
        .out_dir(folder.path())
        .compile_fds(descriptors)
        .unwrap();
    fs::read_to_string(folder.path().join(OUTPUT)).unwrap()
}

#[test]
fn generated_code_is_up_to_date() {
    let generated = generate();
    let path = in_api("admin/src/wire").join(OUTPUT);
    if std::env::var_os("UPDATE_GENERATED").is_some() {
        fs::write(path, generated).unwrap();
        return;
    }
    assert!(
        fs::read_to_string(path).unwrap_or_default() == generated,
        "{OUTPUT} is out of date; run this test with UPDATE_GENERATED=1"
    );
}
