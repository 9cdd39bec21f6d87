//! The HTTP port, as far as a message passes it: connections, the admission of requests, and the routes of producers and
//! consumers ([`queue`]).
//!
//! The crate `web` starts the port, and passes all other routes in ([`PortOptions`]). Everyday builds optimize only this crate
//! of the two.

mod admission;
mod answers;
pub mod asking;
pub mod basic;
pub mod browser;
mod connection;
pub mod cookie;
pub mod error;
pub mod limits;
mod meaning;
pub mod queue;
mod request_room;
mod running_edge;
mod serving;
pub mod session;
mod session_gate;
mod start;

pub use admission::Admission;
pub use answers::Uncounted;
pub use meaning::json::Exact;
pub use request_room::RequestRoom;
pub use running_edge::RunningEdge;
pub use start::{HttpServer, PortOptions, serve};

/// The path of the API.
pub const ROOT: &str = "/api/v1";
/// Path of the live updates. They do not extend the session: pages reconnect every few minutes, and browsers cannot add
/// a header to these requests.
pub const EVENTS: &str = "/events";
/// Path of the OpenAPI document.
pub const OPENAPI: &str = "/openapi.json";
