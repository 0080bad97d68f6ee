//! Judges an image by each kind of rule, and remembers the rules that it has passed.

pub(crate) mod age;
pub(crate) mod exemptions;
pub(crate) mod image;
pub(crate) mod results;
pub(crate) mod rulings;
pub(crate) mod vulnerabilities;
