//! Tests a node under resource pressure (full or stalled disks, memory, connections, clock skew),
//! and every limit that clients can reach.
//!
//! Run them with `make pressure`. They need root to mount small file systems.

mod clock;
mod connections;
mod disk;
mod exposure;
mod limits;
mod memory;
mod repositories;
mod stall;
mod streams;
mod times;
