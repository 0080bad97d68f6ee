//! The HTTP server and the registry API.
//!
//! [`request::routes`] defines the endpoints, and `response::error` maps every error to its status. The
//! web UI and the JSON API are behind [`Frontend`].

pub mod body;
mod frontend;
pub mod guard;
pub mod limits;
pub mod observed;
pub mod request;
pub mod response;
pub mod server;
mod state;
#[cfg(test)]
mod tests;
pub mod transport;
pub mod v2;

pub use frontend::Frontend;
pub use guard::Guard;
pub use observed::events::EventSource;
pub use response::error::Respond;
pub use server::Server;
pub use server::startup::StartupListener;
pub use state::Shared;
