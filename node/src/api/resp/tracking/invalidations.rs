//! The pending invalidations for one connection.

use std::collections::BTreeSet;
use std::sync::Mutex;

use bytes::Bytes;
use flin_resp::{Protocol, Value};
use flin_storage::mutex::lock;
use tokio::sync::Notify;

/// A client that falls this many bytes behind is told to flush its cache instead.
const BYTES_MAX: usize = 256 << 10;

/// The keys that a client must drop from its cache.
#[derive(Default)]
pub(crate) struct Invalidations {
    pending: Mutex<Pending>,
    filled: Notify,
}

#[derive(Default)]
struct Pending {
    keys: BTreeSet<Bytes>,
    /// The size of `keys`. A value above [`BYTES_MAX`] means that all keys are invalidated.
    bytes: usize,
    /// The id of the connection that invalidations were redirected to, if it has closed.
    broken_redirect: Option<u64>,
}

impl Invalidations {
    pub(super) fn push(&self, key: &Bytes) {
        let mut pending = lock(&self.pending);
        if pending.bytes <= BYTES_MAX && pending.keys.insert(key.clone()) {
            pending.bytes += size_of::<Bytes>() + key.len();
            self.filled.notify_one();
        }
    }

    pub(super) fn push_flush(&self) {
        lock(&self.pending).bytes = usize::MAX;
        self.filled.notify_one();
    }

    pub(super) fn push_broken_redirect(&self, id: u64) {
        lock(&self.pending).broken_redirect = Some(id);
        self.filled.notify_one();
    }

    /// Waits until invalidations may be available.
    pub(crate) async fn filled(&self) {
        self.filled.notified().await;
    }

    /// Takes all pending invalidations as messages. In RESP2, they are formatted as channel
    /// messages. If the client may no longer see one of the keys, it is told to flush its cache
    /// instead.
    pub(crate) fn take<F: Fn(&Bytes) -> bool>(
        &self,
        protocol: Protocol,
        is_visible: F,
    ) -> impl Iterator<Item = Value> + use<F> {
        let Pending { keys, bytes, broken_redirect } = std::mem::take(&mut *lock(&self.pending));
        let keys = match bytes {
            0 => None,
            1..=BYTES_MAX if keys.iter().all(is_visible) => {
                Some(Value::Array(keys.into_iter().map(Value::Bulk).collect()))
            }
            _ => Some(Value::Null),
        };

        let invalidation = keys.map(|keys| match protocol {
            Protocol::Resp3 => vec![Value::text("invalidate"), keys],
            Protocol::Resp2 => {
                vec![Value::text("message"), Value::text("__redis__:invalidate"), keys]
            }
        });

        let broken = broken_redirect.filter(|_| protocol == Protocol::Resp3);
        let broken = broken
            .map(|id| vec![Value::text("tracking-redir-broken"), Value::Integer(id.cast_signed())]);
        invalidation.into_iter().chain(broken).map(Value::Push)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_that_is_far_behind_is_told_to_flush() {
        let invalidations = Invalidations::default();
        (0..9).for_each(|byte| invalidations.push(&vec![byte; BYTES_MAX / 2].into()));
        assert_eq!(lock(&invalidations.pending).keys.len(), 2);
        let flush = Value::Push(vec![Value::text("invalidate"), Value::Null]);
        assert_eq!(invalidations.take(Protocol::Resp3, |_| true).collect::<Vec<_>>(), [flush]);
    }
}
