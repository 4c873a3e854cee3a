//! Implements MULTI, DISCARD and WATCH, and holds the requests that a connection has queued for
//! EXEC.

use bytes::{Bytes, BytesMut};
use flin_commands::errors;
use flin_resp::Value;

const QUEUED: Value = Value::Simple(std::borrow::Cow::Borrowed("QUEUED"));
const ABORTED: Value =
    errors::static_error("EXECABORT Transaction discarded because of previous errors.");

/// The maximum memory for one transaction's queued requests, which matches the memory that the
/// transaction may use when it runs. The client memory budget does not bound these requests,
/// because a reservation may exceed the budget if it is the only one on the node.
const QUEUED_BYTES_MAX: u64 = 256 << 20;

/// The requests queued since MULTI, and the watched keys.
#[derive(Default)]
pub(super) struct Transaction {
    /// The queued requests, or `None` outside of MULTI.
    requests: Option<Vec<Vec<Bytes>>>,
    /// The reply to EXEC, if the transaction has been aborted.
    error: Option<Value>,
    /// The watched keys, each with its version at the time it was first watched.
    watched: Vec<(Bytes, u64)>,
    /// The memory of the queued requests, which the connection reserves.
    queued_bytes: u64,
}

/// The requests and watched keys that are passed to EXEC.
#[derive(Debug, Default)]
pub(super) struct QueuedRequests {
    pub(super) requests: Vec<Vec<Bytes>>,
    pub(super) watched: Vec<(Bytes, u64)>,
}

impl Transaction {
    pub(super) fn queued_bytes(&self) -> u64 {
        self.queued_bytes
    }

    /// Returns whether the connection is inside MULTI.
    pub(super) fn is_open(&self) -> bool {
        self.requests.is_some()
    }

    /// Returns the number of queued requests, or `None` outside of MULTI.
    pub(super) fn queued(&self) -> Option<usize> {
        self.requests.as_ref().map(Vec::len)
    }

    pub(super) fn requests(&self) -> &[Vec<Bytes>] {
        self.requests.as_deref().unwrap_or_default()
    }

    /// Executes `MULTI`.
    pub(super) fn begin(&mut self) -> Value {
        if self.is_open() {
            return errors::static_error("ERR MULTI calls can not be nested");
        }
        self.requests = Some(Vec::new());
        Value::OK
    }

    /// Executes `DISCARD`.
    pub(super) fn discard(&mut self) -> Value {
        if !self.is_open() {
            return errors::static_error("ERR DISCARD without MULTI");
        }
        self.end();
        Value::OK
    }

    /// Executes `UNWATCH`.
    pub(super) fn unwatch(&mut self) -> Value {
        self.watched.clear();
        Value::OK
    }

    /// Ends the transaction and returns its queued requests and watched keys.
    pub(super) fn end(&mut self) -> QueuedRequests {
        self.error = None;
        self.queued_bytes = 0;
        let requests = self.requests.take().unwrap_or_default();
        QueuedRequests { requests, watched: std::mem::take(&mut self.watched) }
    }

    /// Aborts the transaction after a request was rejected. EXEC will execute nothing, so the
    /// queued requests are freed immediately.
    pub(super) fn abort(&mut self) {
        self.abort_with(ABORTED);
    }

    /// Works like [`Transaction::abort`], but makes EXEC reply with `error`.
    pub(super) fn abort_with(&mut self, error: Value) {
        if let Some(requests) = &mut self.requests {
            *requests = Vec::new();
            self.queued_bytes = 0;
            self.error = Some(error);
        }
    }

    /// Queues a request. As in Redis, an aborted transaction replies `QUEUED` but discards the
    /// request.
    pub(super) fn queue(&mut self, arguments: &[Bytes]) -> Value {
        if self.error.is_some() {
            return QUEUED;
        }

        let bytes =
            arguments.iter().map(|argument| argument.len() + size_of::<Bytes>()).sum::<usize>();
        self.queued_bytes += bytes as u64;
        if self.queued_bytes > QUEUED_BYTES_MAX {
            self.abort();
            return Value::error(format!(
                "ERR the transaction is too large: its commands exceed {} MiB, use smaller \
                 transactions",
                QUEUED_BYTES_MAX >> 20
            ));
        }

        self.requests.get_or_insert_default().push(copy_arguments(arguments));
        QUEUED
    }

    /// Remembers the versions of watched keys.
    pub(super) fn watch(&mut self, versions: Vec<(Bytes, u64)>) {
        for (key, version) in versions {
            if self.watched.iter().all(|(known, _)| *known != key) {
                // Copy the key, because a slice would keep the whole input buffer alive.
                self.watched.push((Bytes::copy_from_slice(&key), version));
            }
        }
    }

    /// Takes the requests for EXEC to execute.
    ///
    /// # Errors
    /// Returns the error reply if no transaction is open or the transaction was aborted.
    pub(super) fn take(&mut self) -> Result<QueuedRequests, Value> {
        if !self.is_open() {
            return Err(errors::static_error("ERR EXEC without MULTI"));
        }
        let error = self.error.take();
        let queued = self.end();
        error.map_or(Ok(queued), Err)
    }
}

/// Copies the arguments into a single allocation of exactly their size. Slices would keep the input
/// buffers alive, and those can be twice as large as the reservation accounts for.
fn copy_arguments(arguments: &[Bytes]) -> Vec<Bytes> {
    let mut buffer = BytesMut::with_capacity(arguments.iter().map(Bytes::len).sum());
    let copy = |argument: &Bytes| {
        buffer.extend_from_slice(argument);
        buffer.split().freeze()
    };
    arguments.iter().map(copy).collect()
}
