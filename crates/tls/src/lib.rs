//! TLS for nodes, clients and the operator, built on rustls with ring. See `docs/operate/tls.md`
//! for the user documentation.
//!
//! A node has a [`NodeTls`], which tracks the files in a directory, and an [`Acceptor`] for each
//! port. Clients and nodes connect with a [`Connector`]. Acceptors and connectors pick up the
//! current certificates on every handshake, so renewing a certificate does not require a restart.
//! Clients that connect by a public name can receive a separate [`PublicCertificate`].
//! An [`Authority`] issues certificates. Every gRPC connection, with or without TLS, is created
//! from [`grpc_endpoint`]. Nodes without certificates authenticate with a [`SharedSecret`].

mod acceptor;
mod authority;
mod configuration;
mod connector;
mod error;
mod files;
mod grpc;
mod identity;
mod mode;
mod node;
mod pem;
mod proof;
mod public;
mod refusal;
mod socket;
mod stream;

pub use acceptor::{Acceptor, is_handshake};
pub use authority::{Authority, valid_for};
pub use configuration::{Certificates, Configuration, Protocol};
pub use connector::{Connector, host_of};
pub use error::Error;
pub use files::{
    CA_FILE, CERTIFICATE_FILE, KEY_FILE, MODE_FILE, PUBLIC_CERTIFICATE_FILE, PUBLIC_KEY_FILE,
};
pub use grpc::{FRAME_BYTES_MAX, grpc_endpoint};
pub use identity::Identity;
pub use mode::Mode;
pub use node::NodeTls;
pub use pem::{CertificateInfo, Pem, inspect, install_provider, read_ca_file};
pub use proof::{PROOF_BYTE, SharedSecret};
pub use public::{PublicCertificate, PublicSettings};
pub use refusal::{Refusal, explain};
pub use stream::Stream;
