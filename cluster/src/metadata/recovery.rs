//! What makes a deletion or a loss reversible: the trash, and the state that a restore keeps.

pub mod carry;
pub mod deleted;
pub mod review;
pub mod trash;
