//! Checks that the generated peer protocol code matches its definition.
//!
//! The code is generated here instead of in a build script, so that builds need neither the generator nor its
//! dependencies, and changes show up in review. `UPDATE_GENERATED=1` rewrites it.
//!
//! A build script's dependencies would also share Cargo features with those of the RocksDB bindings, so a change among
//! them would recompile RocksDB. `protox` parses the definition, so `protoc` is not needed.

use std::fs;
use std::path::Path;

const DEFINITION: &str = "proto/peer.proto";
const CODE: &str = "src/network/wire/holdfast.peer.v1.rs";

#[test]
fn the_code_of_the_peer_protocol_is_that_of_its_definition() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let definition = protox::compile([here.join(DEFINITION)], [here.join("proto")]).unwrap();
    let folder = tempfile::tempdir().unwrap();
    tonic_prost_build::configure()
        .bytes(".")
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
