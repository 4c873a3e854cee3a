//! The keys that an operation names. Locks and transactions rely on these being all that it
//! touches.

use bytes::Bytes;

use crate::list::operation::ListWrite;
use crate::operation::{DatabaseWrite, Read, Write};

impl Read {
    /// Its keys; none if it reads the whole partition.
    pub fn keys(&self) -> &[Bytes] {
        match self {
            Read::Database(read) => read.keys(),
            Read::Get { key }
            | Read::GetWithTtl { key }
            | Read::Length { key }
            | Read::Bitmap { key, .. }
            | Read::GetRange { key, .. }
            | Read::Ttl { key, .. }
            | Read::Type { key }
            | Read::Mark { key }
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
    /// The keys that `writes` name in order to change them, once for each write; `None` if one
    /// changes the whole partition.
    pub fn written_keys(writes: &[Write]) -> Option<Vec<Bytes>> {
        let mut keys = Vec::new();
        for write in writes {
            match write {
                Write::Ask(_)
                | Write::Database(DatabaseWrite::CountBytes | DatabaseWrite::ResetTime { .. })
                | Write::ExpireDue { .. }
                | Write::IndexTimers
                | Write::Transaction { .. } => {}
                Write::Atomic(writes) | Write::IfUnchanged { writes, .. } => {
                    keys.extend(Write::written_keys(writes)?)
                }
                write => keys.extend(Some(write.keys()).filter(|keys| !keys.is_empty())?),
            }
        }
        Some(keys)
    }

    /// Its keys; none if it is about the whole partition, or a step of a transaction.
    pub fn keys(&self) -> Vec<Bytes> {
        let mut keys = Vec::new();
        self.each_key(&mut |key| keys.push(key.clone()));
        keys
    }

    /// Visits its [keys](Write::keys).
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
            | Write::CompareAndSet { key, .. }
            | Write::Members { key, .. }
            | Write::List { key, .. }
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
            Write::Flush
            | Write::ExpireDue { .. }
            | Write::IndexTimers
            | Write::Transaction { .. }
            | Write::Restore { .. } => {}
        }
    }
}
