//! Limits how much freed memory glibc retains for the process.
//!
//! After glibc frees a large buffer, it keeps buffers of that size, up to 32 MiB, in every arena,
//! so a node would retain the memory of a burst of large manifests. jemalloc returns memory only
//! while the process keeps allocating, and is another library to build. The fixed thresholds
//! override `MALLOC_MMAP_THRESHOLD_` and `MALLOC_TRIM_THRESHOLD_`.
//!
//! This crate is not an allocator: Rust and RocksDB still use the system allocator. Its only unsafe
//! code is the call to `mallopt`. The only other unsafe code in the project is in `proto/sha256`.

/// Makes glibc map allocations of `large_bytes` or more directly and unmap them when they are
/// freed. Of other freed memory, each arena retains up to `kept_bytes` at its end.
///
/// Call this before starting other threads. It does nothing on platforms that do not use glibc.
#[cfg_attr(
    target_env = "gnu",
    allow(unsafe_code, reason = "glibc has no safe interface for it")
)]
pub fn limit_retained_memory(large_bytes: i32, kept_bytes: i32) {
    #[cfg(target_env = "gnu")]
    // SAFETY: `mallopt` takes only integers and retains no pointers.
    unsafe {
        // A call fails only if the value is out of range, which leaves the setting unchanged.
        libc::mallopt(libc::M_MMAP_THRESHOLD, large_bytes);
        libc::mallopt(libc::M_TRIM_THRESHOLD, kept_bytes);
        // Every large allocation first merges the fast bins, which costs more than they save.
        libc::mallopt(libc::M_MXFAST, 0);
    }
    #[cfg(not(target_env = "gnu"))]
    let _ = (large_bytes, kept_bytes);
}
