//! Makes a write wait for the messages of the earlier transactions in its partition.
//!
//! A transaction sends its messages once it has committed, and they travel apart from its writes.
//! Suppose that a transaction publishes `A` and releases a lock. The lock's next holder then
//! publishes `B` on another node, and `B` could reach a subscriber first.
//!
//! The leader therefore remembers the latest [`Delivery`] of each partition, and holds the reply to
//! a later write until that delivery has ended. The next holder cannot learn that it has the lock
//! before all nodes have `A`. A node's messages arrive in order, so the latest delivery stands for
//! the earlier ones too.

use std::sync::Mutex;

use flin_storage::mutex::lock;
use futures::future::{BoxFuture, Shared};

/// A future that resolves once all responsive nodes have received a transaction's messages.
pub type Delivery = Shared<BoxFuture<'static, ()>>;

/// The latest delivery of the transactions that have used one partition.
#[derive(Default)]
pub(crate) struct LatestDelivery(Mutex<Option<Delivery>>);

impl LatestDelivery {
    pub(crate) fn set(&self, delivery: Delivery) {
        *lock(&self.0) = Some(delivery);
    }

    /// Returns the delivery, unless it is known to have ended.
    pub(crate) fn pending(&self) -> Option<Delivery> {
        let mut latest = lock(&self.0);
        latest.take_if(|delivery| delivery.peek().is_some());
        latest.clone()
    }
}
