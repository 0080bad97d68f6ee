//! Whether an image can be trusted: signatures, vulnerability scans and the pull gate.
//!
//! Registry clients get manifests only through `manifest_pull`, which applies the gate.

pub(crate) mod gate;
pub(crate) mod manifest_pull;
pub(crate) mod scan_queue;
pub(crate) mod scan_worker;
pub(crate) mod signatures;
pub(crate) mod vulnerabilities;
