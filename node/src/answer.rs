//! The result of a gRPC method, on the ports for clients and for peers.

use tonic::{Response, Status};

/// A response with the message `T`, or why there is none.
pub(crate) type Answer<T> = Result<Response<T>, Status>;
