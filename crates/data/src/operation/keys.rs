//! Lists the keys that an operation names. Locks and transactions rely on an operation touching no
//! other keys.

use bytes::Bytes;

use crate::list::operation::ListWrite;
use crate::operation::{DatabaseWrite, Read, Write};

impl Read {
    /// Returns the keys that this read names, or an empty slice if it reads the whole partition.
    pub fn keys(&self) -> &[Bytes] {
        match self {
            Read::Database(read) => read.keys(),
            Read::Get { key }
            | Read::GetWithTtl { key }
            | Read::Length { key }
            | Read::Bitmap { key, .. }
            | Read::GetRange { key, .. }
            | Read::Ttl { key, .. }
            | Read::Json { key }
            | Read::Type { key }
            | Read::Version { key }
            | Read::VersionSince { key, .. }
            | Read::Members { key, .. }
            | Read::Queue { key, .. }
            | Read::Await { key, .. }
            | Read::List { key, .. }
            | Read::SortedSet { key, .. }
            | Read::Stream { key, .. }
            | Read::Topic { key, .. } => std::slice::from_ref(key),
            Read::GetMany { keys } | Read::Exists { keys } => keys,
            Read::Waiter(request) => std::slice::from_ref(&request.key),
            Read::Transaction(read) => read.keys(),
            Read::Count | Read::Changes(_) | Read::ScanByHash { .. } | Read::ScanRange { .. } => {
                &[]
            }
        }
    }
}

impl Write {
    /// Returns the keys that `writes` modify, with a key repeated for each write that names it.
    /// Returns `None` if any write modifies the whole partition.
    pub fn written_keys(writes: &[Write]) -> Option<Vec<Bytes>> {
        let mut keys = Vec::new();
        for write in writes {
            match write {
                Write::Ask(_)
                | Write::Database(DatabaseWrite::CountBytes | DatabaseWrite::ResetTime { .. })
                | Write::ExpireDue { .. }
                | Write::IndexTimers
                | Write::Receipt { .. }
                | Write::Transaction { .. } => {}
                Write::Atomic(writes) | Write::IfUnchanged { writes, .. } => {
                    keys.extend(Write::written_keys(writes)?)
                }
                write => keys.extend(Some(write.keys()).filter(|keys| !keys.is_empty())?),
            }
        }
        Some(keys)
    }

    /// Returns the keys that this write names. The list is empty if the write applies to the whole
    /// partition or is a step of a transaction.
    pub fn keys(&self) -> Vec<Bytes> {
        let mut keys = Vec::new();
        self.each_key(&mut |key| keys.push(key.clone()));
        keys
    }

    /// Calls `visit` with each of the write's [keys](Write::keys).
    pub fn each_key(&self, visit: &mut dyn FnMut(&Bytes)) {
        match self {
            Write::Database(write) => write.keys().iter().for_each(visit),
            Write::List { key, write: ListWrite::Move { to, .. } } | Write::Rename { key, to } => {
                [key, to].into_iter().for_each(visit)
            }
            Write::Set { key, .. }
            | Write::GetDel { key }
            | Write::GetEx { key, .. }
            | Write::Increment { key, .. }
            | Write::Append { key, .. }
            | Write::String { key, .. }
            | Write::SetRange { key, .. }
            | Write::Expire { key, .. }
            | Write::Persist { key }
            | Write::PutRecord { key, .. }
            | Write::CompareAndSet { key, .. }
            | Write::Members { key, .. }
            | Write::List { key, .. }
            | Write::Json { key, .. }
            | Write::Queue { key, .. }
            | Write::SortedSet { key, .. }
            | Write::Stream { key, .. }
            | Write::Topic { key, .. } => visit(key),
            Write::SetMany { pairs } => pairs.iter().for_each(|(key, _)| visit(key)),
            Write::Delete { keys } => keys.iter().for_each(visit),
            Write::Atomic(writes) => writes.iter().for_each(|write| write.each_key(visit)),
            Write::IfUnchanged { marks, writes } => {
                marks.iter().for_each(|(key, _)| visit(key));
                writes.iter().for_each(|write| write.each_key(visit));
            }
            Write::Ask(read) => read.keys().iter().for_each(visit),
            Write::Receipt { ticket, .. } => visit(&ticket.key),
            Write::Flush
            | Write::ExpireDue { .. }
            | Write::IndexTimers
            | Write::Transaction { .. }
            | Write::Restore { .. } => {}
        }
    }
}
