//! Records the location of a prebuilt RocksDB in the binaries that link it.
//!
//! The crates that depend on this one use the script too, because link arguments apply to one package only.

fn main() {
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    if let Ok(directory) = std::env::var("ROCKSDB_LIB_DIR") {
        println!("cargo::rustc-link-arg=-Wl,-rpath,{directory}");
    }
}
