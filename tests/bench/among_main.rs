//! Starts the benchmark in `among.rs`. That file is a module of `roadstead-maintenance`, whose
//! collector is private.

fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    roadstead_maintenance::among::run()
}
