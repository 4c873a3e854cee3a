//! Tests of the state machines from outside, on a store that is nothing but a sorted map.

mod codec;
mod costs;
mod data_size;
mod envelope;
mod field_expiry;
mod flush;
mod formats;
mod golden;
mod inspection;
mod kept;
mod limits;
mod members;
mod model;
mod partition;
mod properties;
mod queue_life;
mod queues;
mod removed;
mod replies;
mod sorted_sets;
mod strategies;
mod stream_writes;
mod streams;
mod topics;
mod transactions;
mod watch;
