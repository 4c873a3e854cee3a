//! The result type of gRPC methods on the client and peer ports.

use tonic::{Response, Status};

/// A response containing the message `T`, or an error status.
pub(crate) type GrpcResult<T> = Result<Response<T>, Status>;
