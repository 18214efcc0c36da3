//! The code of the admin interface is what its definition says.
//!
//! It is generated here and not by a build script: whoever builds needs neither the generator nor its
//! dependencies, and a change of either is seen in review. `UPDATE_GENERATED=1` writes it.

use std::fs;
use std::path::Path;

const DEFINITION: &str = "proto/admin.proto";
const CODE: &str = "src/admin/wire/holdfast.admin.v1.rs";
/// What holds secrets writes its own `Debug`.
const SECRET: [&str; 2] = [
    "holdfast.admin.v1.ApplySettingsRequest",
    "holdfast.admin.v1.IssuedToken",
];

#[test]
fn the_code_of_the_admin_interface_is_that_of_its_definition() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let definition = protox::compile([here.join(DEFINITION)], [here.join("proto")]).unwrap();
    let folder = tempfile::tempdir().unwrap();
    tonic_prost_build::configure()
        .bytes(".")
        .skip_debug(SECRET)
        .emit_rerun_if_changed(false)
        .out_dir(folder.path())
        .compile_fds(definition)
        .unwrap();
    let file = Path::new(CODE).file_name().unwrap();
    let generated = fs::read_to_string(folder.path().join(file)).unwrap();
    let committed = here.join(CODE);
    if std::env::var_os("UPDATE_GENERATED").is_some() {
        fs::write(&committed, generated).unwrap();
        return;
    }
    assert!(
        fs::read_to_string(&committed).unwrap_or_default() == generated,
        "{CODE} is not what {DEFINITION} says; run this test with UPDATE_GENERATED=1"
    );
}
