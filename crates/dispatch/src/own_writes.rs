//! Tells a client that caches keys which changes it has made itself.
//!
//! A node learns about changes from the leaders' change feeds, which do not say who made them
//! (docs/internals/execution.md). To hide a client's own changes, the node counts them: if a feed
//! reports more changes to a key than the client has made, another client has changed the key too.
//!
//! The invariant is that **a count is never too high**, because that would hide another client's
//! change. A count that is too low only causes an unnecessary invalidation.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_data::operation::Reply;
use flin_data::transaction::KeyAccess;
use flin_storage::mutex::lock;

/// The changes that one request has made to a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnWrite {
    /// The key in its stored form.
    pub key: Bytes,
    /// The number of changes.
    pub count: u64,
    /// The number of changes before the request first read the key.
    pub before_read: u64,
}

/// The committed changes of one pipeline. Clones share the same list.
#[derive(Clone, Default)]
pub struct OwnWrites(Arc<Mutex<Vec<OwnWrite>>>);

impl OwnWrite {
    /// Counts the writes to the `declared` keys among one request's `accesses`.
    pub(crate) fn count_all(declared: Vec<Bytes>, accesses: Vec<KeyAccess>) -> Vec<OwnWrite> {
        let unused = |key: Bytes| (key.clone(), (OwnWrite { key, ..OwnWrite::default() }, false));
        let mut keys: BTreeMap<_, _> = declared.into_iter().map(unused).collect();

        for access in accesses {
            let (KeyAccess::Read(key)
            | KeyAccess::LoggedWrite(key)
            | KeyAccess::BufferedWrite(key)) = &access;
            let Some((write, is_read)) = keys.get_mut(key) else { continue };
            match access {
                KeyAccess::Read(_) => *is_read = true,
                KeyAccess::LoggedWrite(_) => {
                    write.count += 1;
                    write.before_read += u64::from(!*is_read);
                }
                // This change may include a write that follows a read.
                KeyAccess::BufferedWrite(_) => write.count += 1,
            }
        }
        keys.into_values().map(|(write, _)| write).filter(|write| write.count > 0).collect()
    }
}

impl OwnWrites {
    pub(crate) fn add(&self, writes: impl IntoIterator<Item = OwnWrite>) {
        lock(&self.0).extend(writes);
    }

    pub(crate) fn take(&self) -> Vec<OwnWrite> {
        std::mem::take(&mut lock(&self.0))
    }

    /// Takes the changes, and encodes them for the node that has forwarded their requests.
    pub(crate) fn take_reply(&self) -> Reply {
        let encode = |OwnWrite { key, count, before_read }| {
            [Reply::Bytes(key), Reply::from_count(count), Reply::from_count(before_read)]
        };
        Reply::Array(self.take().into_iter().flat_map(encode).collect())
    }

    /// Adds the changes in a leader's `reply`.
    pub(crate) fn add_reply(&self, reply: Reply) {
        let decode = |parts: &[Reply]| match parts {
            [Reply::Bytes(key), Reply::Int(count), Reply::Int(before_read)] => Some(OwnWrite {
                key: key.clone(),
                count: count.unsigned_abs(),
                before_read: before_read.unsigned_abs(),
            }),
            _ => None,
        };
        self.add(reply.into_array().unwrap_or_default().chunks(3).filter_map(decode));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_to_declared_keys_are_counted_and_survive_forwarding() {
        let write = |key: &'static str| KeyAccess::LoggedWrite(key.into());
        let read = |key: &'static str| KeyAccess::Read(key.into());
        let accesses = vec![write("a"), read("b"), write("a"), read("a"), write("a"), write("c")];

        let leader = OwnWrites::default();
        leader.add(OwnWrite::count_all(vec!["a".into(), "b".into(), "a".into()], accesses));
        let origin = OwnWrites::default();
        origin.add_reply(leader.take_reply());

        assert_eq!(origin.take(), [OwnWrite { key: "a".into(), count: 3, before_read: 2 }]);
    }
}
