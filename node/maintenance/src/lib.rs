//! Background work on stored content: garbage collection, the metadata archive, verification, reports
//! of space and moves between stores.

#[cfg(feature = "testing")]
#[doc(hidden)]
#[path = "../../../tests/bench/among.rs"]
pub mod among;
pub mod archive;
pub mod gc;
pub mod space;
pub mod store_move;
pub mod verify;
