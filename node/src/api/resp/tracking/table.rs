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
    /// For each key, the number of upcoming writes that the client is not notified of, regardless
    /// of who makes them. If other clients also write the key, the count runs out early and the
    /// client is notified of the last write.
    ignored_writes: BTreeMap<Bytes, usize>,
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
        let (keys, bytes, ignored_writes) = Default::default();
        let new = Client { connection, receiver: receiver.clone(), keys, bytes, ignored_writes };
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

    /// Records that a client is about to read a key.
    pub(super) fn track(&mut self, id: u64, key: &[u8]) {
        let Some(client) = self.clients.get_mut(&id).filter(|client| !client.keys.contains(key))
        else {
            return;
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
    }

    /// Replaces the set of writes that a client is not notified of.
    pub(super) fn ignore_writes(&mut self, id: u64, keys: impl IntoIterator<Item = Bytes>) {
        let Some(client) = self.clients.get_mut(&id) else { return };
        client.ignored_writes.clear();
        keys.into_iter().for_each(|key| *client.ignored_writes.entry(key).or_default() += 1);
    }

    /// Notifies clients of one write to `key`.
    pub(super) fn invalidate(&mut self, key: &[u8]) {
        let key = Bytes::copy_from_slice(key);
        for id in self.interested_in(&key) {
            let Some(client) = self.clients.get_mut(&id) else { continue };
            if let Some(count @ 1..) = client.ignored_writes.get_mut(&key) {
                *count -= 1;
                continue;
            }

            client.receiver.invalidations.push(&key);
            client.report_broken_redirect();
            if client.keys.remove(&key) {
                self.readers.remove(&(key.clone(), id));
                client.bytes -= KEY_OVERHEAD_BYTES + key.len();
                self.bytes -= KEY_OVERHEAD_BYTES + key.len();
            }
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
        let mut table = TrackingTable::default();
        let is_told = reader(&mut table, 1);
        table.ignore_writes(1, ["k".into()]);
        for expected in [false, true, false] {
            table.invalidate(b"k");
            assert_eq!(is_told(), expected);
        }
    }
}
