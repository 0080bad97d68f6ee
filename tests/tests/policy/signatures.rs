//! Signature policies. `tests/clients/supply-chain` repeats the main cases with the real tools.

mod attachments;
mod document;
mod enforcement;
pub(crate) mod fixture;
mod junk;
mod keyless;
mod notation;
mod read_back;
