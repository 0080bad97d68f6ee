//! The storage layout of CNCF Distribution: adopts its data in place, and exports to it.

pub mod export;
pub mod import;
