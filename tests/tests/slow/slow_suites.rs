//! The suites that `make test` omits, because they take minutes or need root or other servers. Each
//! has its own target in the Makefile.

mod chaos;
mod collection;
mod crash;
mod integrations;
mod moves;
mod pressure;
mod stores;
mod upgrade;
