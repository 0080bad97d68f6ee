//! Starts the benchmark in `among.rs`. That file is a module of the node, whose items are private.

fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    roadstead::among::run()
}
