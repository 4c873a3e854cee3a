//! How fresh the replies to reads have to be.

use flin_groups::routing::requests::Route;
use flin_proto::keys::Consistency;
use tonic::Status;

/// The consistency that a request asks for.
pub(super) fn wanted(consistency: i32) -> Result<Consistency, Status> {
    Consistency::try_from(consistency)
        .map_err(|_| Status::invalid_argument(format!("consistency {consistency} is not known")))
}

/// The replicas that may execute the reads.
pub(super) fn route(consistency: Consistency) -> Route {
    match consistency {
        Consistency::BoundedStaleness => Route::NEAREST,
        Consistency::Linearizable => Route::LEADER,
    }
}
