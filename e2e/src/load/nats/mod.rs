//! A minimal NATS client. It sends the same requests as the official clients, over a connection
//! with one request in flight.

mod bucket;
mod frame;
mod link;
mod queue;
mod topic;

pub(super) use bucket::Bucket;
pub(super) use queue::Queue;
pub(super) use topic::Topic;
