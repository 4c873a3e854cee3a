//! Tests the client against real nodes.

mod cluster;
mod examples;
mod keys;
mod queues;
mod topics;
mod traces;
mod worker;
