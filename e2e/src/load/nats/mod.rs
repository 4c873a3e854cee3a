//! A client of NATS, as small as it can be: what the official ones send, over a connection with one
//! request in flight.

mod bucket;
mod frame;
mod link;
mod queue;
mod topic;

pub(super) use bucket::Bucket;
pub(super) use queue::Queue;
pub(super) use topic::Topic;
