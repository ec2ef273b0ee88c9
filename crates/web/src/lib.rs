//! What the HTTP servers share: the console, the metrics, the schema registry and the HTTP API.

mod body;
mod hosts;

pub use body::{Body, compress};
pub use hosts::{host_name, is_from_own_site, is_known_host};
