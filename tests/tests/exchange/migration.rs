//! Import and export with hand-made trees. The `integrations` and `stores` suites use Distribution.

mod damage;
mod export;
mod finalize;
mod fixture;
mod import;
mod push_time;
mod rollback;
mod startup;
