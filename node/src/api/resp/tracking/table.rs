//! Tracks which of a port's clients may have cached which keys. As in Redis, a key name covers that
//! key in all databases.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use crate::api::resp::clients::ConnectionInfo;

/// The maximum size of the table. Above this size, the client with the most tracked data is told to
/// flush its cache.
const BYTES_MAX: usize = 64 << 20;
/// The approximate memory usage of a tracked key, excluding its name.
const KEY_OVERHEAD_BYTES: usize = 160;

/// The tracking clients, by connection id.
#[derive(Default)]
pub(super) struct TrackingTable {
    clients: BTreeMap<u64, Client>,
    /// Pairs of a key and the id of a client that has read it.
    readers: BTreeSet<(Bytes, u64)>,
    prefixes: BTreeMap<u64, BTreeSet<Bytes>>,
    bytes: usize,
}

struct Client {
    connection: Arc<ConnectionInfo>,
    /// The connection that receives this client's invalidations.
    receiver: Arc<ConnectionInfo>,
    keys: BTreeSet<Bytes>,
    bytes: usize,
    /// The keys whose invalidations are [held back](TrackingTable::hold), each with its number of
    /// changes so far.
    held: BTreeMap<Bytes, u64>,
}

/// What to do with a key whose invalidations were held back.
pub(super) struct HeldKey {
    /// The number of changes that the client is not notified of. If there were more changes, the
    /// client is notified once.
    pub(super) hidden_changes: u64,
    /// Whether the key is still tracked after the notification.
    pub(super) stays_tracked: bool,
}

impl TrackingTable {
    pub(super) fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    pub(super) fn key_count(&self) -> usize {
        self.readers.len()
    }

    /// Adds a client, or changes its receiver and prefixes.
    pub(super) fn insert(
        &mut self,
        connection: Arc<ConnectionInfo>,
        receiver: Arc<ConnectionInfo>,
        prefixes: &BTreeSet<Bytes>,
    ) {
        let id = connection.id;
        let (keys, bytes, held) = Default::default();
        let new = Client { connection, receiver: receiver.clone(), keys, bytes, held };
        self.clients.entry(id).or_insert(new).receiver = receiver;
        if !prefixes.is_empty() {
            self.prefixes.insert(id, prefixes.clone());
        }
    }

    pub(super) fn remove(&mut self, id: u64) {
        self.forget_keys(id);
        self.clients.remove(&id);
        self.prefixes.remove(&id);
    }

    /// Records that a client is about to read a key. Returns false if the key is already tracked.
    pub(super) fn track(&mut self, id: u64, key: &[u8]) -> bool {
        let Some(client) = self.clients.get_mut(&id).filter(|client| !client.keys.contains(key))
        else {
            return false;
        };

        // Copy the key, because a slice would keep the whole input buffer alive.
        let bytes = KEY_OVERHEAD_BYTES + key.len();
        let key = Bytes::copy_from_slice(key);
        client.keys.insert(key.clone());
        client.bytes += bytes;
        self.readers.insert((key, id));
        self.bytes += bytes;

        if self.bytes > BYTES_MAX
            && let Some((largest, _)) = self.clients.iter().max_by_key(|(_, client)| client.bytes)
        {
            self.flush(*largest);
        }
        true
    }

    /// Holds back a client's invalidations for `keys` until they are
    /// [released](TrackingTable::release).
    pub(super) fn hold(&mut self, id: u64, keys: impl IntoIterator<Item = Bytes>) {
        if let Some(client) = self.clients.get_mut(&id) {
            client.held = keys.into_iter().map(|key| (key, 0)).collect();
        }
    }

    /// Delivers the invalidations that were held back, as far as `decide` does not hide them.
    pub(super) fn release(&mut self, id: u64, decide: impl Fn(&Bytes) -> HeldKey) {
        let Some(client) = self.clients.get_mut(&id) else { return };
        for (key, changes) in std::mem::take(&mut client.held) {
            let HeldKey { hidden_changes, stays_tracked } = decide(&key);
            if changes > hidden_changes {
                self.notify(id, &Bytes::copy_from_slice(&key), stays_tracked);
            }
        }
    }

    /// Notifies clients of one write to `key`.
    pub(super) fn invalidate(&mut self, key: &[u8]) {
        let key = Bytes::copy_from_slice(key);
        for id in self.interested_in(&key) {
            match self.clients.get_mut(&id).and_then(|client| client.held.get_mut(&key)) {
                Some(changes) => *changes += 1,
                None => self.notify(id, &key, false),
            }
        }
    }

    fn notify(&mut self, id: u64, key: &Bytes, stays_tracked: bool) {
        let Some(client) = self.clients.get_mut(&id) else { return };
        client.receiver.invalidations.push(key);
        client.report_broken_redirect();

        if !stays_tracked && client.keys.remove(key) {
            self.readers.remove(&(key.clone(), id));
            client.bytes -= KEY_OVERHEAD_BYTES + key.len();
            self.bytes -= KEY_OVERHEAD_BYTES + key.len();
        }
    }

    /// Tells a client to flush its cache, unless it has nothing cached.
    pub(super) fn flush(&mut self, id: u64) {
        if let Some(client) = self.clients.get(&id)
            && (client.bytes > 0 || self.prefixes.contains_key(&id))
        {
            client.receiver.invalidations.push_flush();
            client.report_broken_redirect();
            self.forget_keys(id);
        }
    }

    pub(super) fn flush_all(&mut self) {
        self.clients.keys().copied().collect::<Vec<_>>().into_iter().for_each(|id| self.flush(id));
    }

    fn interested_in(&self, key: &Bytes) -> Vec<u64> {
        let readers = self.readers.range((key.clone(), 0)..=(key.clone(), u64::MAX));
        // A client's prefixes do not overlap, so only the last prefix that sorts at or before the
        // key can match.
        let by_prefix = self.prefixes.iter().filter(|(_, prefixes)| {
            prefixes
                .range::<Bytes, _>(..=key)
                .next_back()
                .is_some_and(|prefix| key.starts_with(prefix))
        });
        readers.map(|(_, id)| *id).chain(by_prefix.map(|(id, _)| *id)).collect()
    }

    fn forget_keys(&mut self, id: u64) {
        let Some(client) = self.clients.get_mut(&id) else { return };
        self.bytes -= std::mem::take(&mut client.bytes);
        for key in std::mem::take(&mut client.keys) {
            self.readers.remove(&(key, id));
        }
    }
}

impl Client {
    fn report_broken_redirect(&self) {
        if self.receiver.id != self.connection.id && self.receiver.close.is_cancelled() {
            self.connection.invalidations.push_broken_redirect(self.receiver.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use flin_resp::Protocol;
    use tokio_util::sync::CancellationToken;

    use super::*;

    /// Adds a client that has read `k`. The returned closure checks whether the client has received
    /// an invalidation.
    fn reader(table: &mut TrackingTable, id: u64) -> impl Fn() -> bool + use<> {
        let address = ([127, 0, 0, 1], 0).into();
        let info = Arc::new(ConnectionInfo::new(id, address, address, CancellationToken::new()));
        table.insert(info.clone(), info.clone(), &BTreeSet::new());
        table.track(id, b"k");
        move || info.invalidations.take(Protocol::Resp3, |_| true).next().is_some()
    }

    #[test]
    fn full_table_flushes_its_largest_client() {
        let mut table = TrackingTable::default();
        let clients = [1, 2].map(|id| reader(&mut table, id));
        table.track(1, &vec![0; BYTES_MAX]);
        assert_eq!(clients.map(|is_told| is_told()), [true, false]);
        table.remove(2);
        assert_eq!((table.bytes, table.readers.len()), (0, 0));
    }

    #[test]
    fn client_is_notified_once_of_writes_other_than_its_own() {
        for (changes, expected) in [(1, false), (2, false), (3, true), (4, true)] {
            let mut table = TrackingTable::default();
            let is_told = reader(&mut table, 1);

            table.hold(1, ["k".into()]);
            (0..changes).for_each(|_| table.invalidate(b"k"));
            assert!(!is_told());
            table.release(1, |_| HeldKey { hidden_changes: 2, stays_tracked: false });
            assert_eq!(is_told(), expected, "{changes}");

            table.invalidate(b"k");
            assert_eq!(is_told(), !expected, "{changes}");
        }
    }
}
