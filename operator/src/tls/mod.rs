//! TLS of a cluster. The nodes follow files from the Secret `<name>-internal`. The operator changes
//! them in steps, so that nodes which are one step apart can always connect to each other:
//!
//! ```text
//! mode   Off <-> Optional <-> Required
//! CA     trust the old and the new one -> use the new one -> trust only the new one
//! ```
//!
//! A step is taken once every node reports that it has loaded the one before (ADR 41).

mod certificate;
mod client_pod;
mod plan;
mod state;

pub use certificate::{given_certificate, host_names};
pub use client_pod::connect_pod;
pub use plan::{Input, advance, lagging_node};
pub use state::{InternalSecret, TlsState};
