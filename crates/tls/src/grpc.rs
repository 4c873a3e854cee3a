//! Settings that are shared by all gRPC connections.

use std::time::Duration;

use tonic::transport::Endpoint;

use crate::Error;

/// The largest HTTP/2 frame that nodes and their clients accept. With the default of 16 KiB, a
/// large message would need a system call for every 16 KiB.
pub const FRAME_BYTES_MAX: u32 = 256 << 10;

/// Creates a gRPC endpoint for `address`, which consists of a host and a port. `connect_timeout`
/// includes the TLS handshake.
///
/// The caller adds its own timeouts and window sizes, and then connects with
/// [`channel`](crate::Connector::channel) or [`lazy_channel`](crate::Connector::lazy_channel). The
/// connector sets `TCP_NODELAY` and decides whether to use TLS, so the URI always begins with
/// `http://`.
///
/// # Errors
/// Returns [`Error::Invalid`] if `address` is malformed.
pub fn grpc_endpoint(address: &str, connect_timeout: Duration) -> Result<Endpoint, Error> {
    let invalid = || Error::invalid(address, "is not HOST:PORT");
    let (host, port) = address.rsplit_once(':').ok_or_else(invalid)?;
    if host.is_empty() || port.parse::<u16>().is_err() {
        return Err(invalid());
    }
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|_| invalid())?;
    Ok(endpoint.connect_timeout(connect_timeout).max_frame_size(FRAME_BYTES_MAX))
}
