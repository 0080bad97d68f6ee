//! Sets the linker's options for a prebuilt RocksDB, and for the binary that the tests start.
//!
//! The crates that depend on this one use the script too, because link arguments apply to one package only.

use std::env;

fn main() {
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    println!("cargo::rerun-if-env-changed=ROCKSDB_STATIC");
    if let Ok(directory) = env::var("ROCKSDB_LIB_DIR") {
        println!("cargo::rustc-link-arg=-Wl,-rpath,{directory}");
        if env::var_os("ROCKSDB_STATIC").is_some() {
            // What the archive from conda-forge needs, apart from LZ4, which is a crate.
            for library in ["snappy", "zstd", ":libz.so.1"] {
                println!("cargo::rustc-link-arg=-l{library}");
            }
        }
    }
    // The tests start thousands of processes, and each would apply half a million relocations.
    let is_debug = env::var("PROFILE").is_ok_and(|profile| profile == "debug");
    if is_debug && env::var_os("CARGO_FEATURE_FIXED_ADDRESS").is_some() {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
