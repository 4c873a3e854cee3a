//! Manages TLS for a cluster. The nodes load their files from the `<name>-internal` Secret and pick
//! up changes to it. The operator changes the files in steps, so that nodes that are one step apart
//! can always connect to each other:
//!
//! ```text
//! mode   Off <-> Optional <-> Internal <-> Required
//! CA     trust the old and the new one -> use the new one -> trust only the new one
//! ```
//!
//! The operator takes the next step only once every node reports that it has loaded the previous
//! one (see docs/internals/operator-design.md). `Optional` and `Required` can connect to each other
//! too, so `Internal` is used only if the spec asks for it and all nodes know it.

mod certificate;
mod client_pod;
mod mode;
mod plan;
mod public;
mod state;

pub use certificate::{given_certificate, host_names};
pub use client_pod::connect_pod;
pub use mode::{NodeVersions, target_mode};
pub use plan::{Input, advance, lagging_node};
pub use public::StoredPublicCertificate;
pub use state::{InternalSecret, TlsState};
