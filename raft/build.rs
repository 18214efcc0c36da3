//! Lets binaries and tests find a prebuilt shared RocksDB at run time.
//!
//! Linker arguments do not pass to dependents, so every package that links RocksDB names this build script.

fn main() {
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    println!("cargo::rerun-if-env-changed=ROCKSDB_STATIC");
    if let (Ok(directory), None) = (
        std::env::var("ROCKSDB_LIB_DIR"),
        std::env::var_os("ROCKSDB_STATIC"),
    ) {
        println!("cargo::rustc-link-arg=-Wl,-rpath,{directory}");
    }
}
