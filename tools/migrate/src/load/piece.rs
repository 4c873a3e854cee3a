//! Splits a key into pieces of bounded size that are safe to retry after an unknown outcome.
//!
//! | piece | why it is safe to retry |
//! |---|---|
//! | first piece of a key | it replaces the key |
//! | later piece of a set, hash or sorted set | adding an element twice changes nothing |
//! | later piece of a list | it first trims the list back to the earlier pieces |
//! | later piece of a stream | it is a transaction, and ids cannot be added twice |

use bytes::Bytes;
use flin_rdb::commands::{Request, ValueWriter};
use flin_rdb::{Element, Key, request};
use flin_resp::Limits;

use crate::error::Result;

// The target size of a piece, which is also the target size of a pipeline.
pub(super) const TARGET_BYTES: usize = 1 << 20;
pub(super) const TARGET_REQUESTS: usize = 1_000;

pub(super) struct Piece {
    pub(super) key: Key,
    pub(super) requests: Vec<Request>,
    pub(super) bytes: usize,
    pub(super) is_first: bool,
    pub(super) is_last: bool,
    /// The length of the stream after this piece.
    pub(super) entries: usize,
    /// The reason that the key cannot be written, if any.
    pub(super) rejection: Option<String>,
}

type Output<'a> = &'a mut dyn FnMut(Piece) -> Result;

#[derive(Default)]
pub(super) struct Splitter {
    key: Key,
    writer: ValueWriter,
    /// The size of the elements buffered in the writer.
    bytes: usize,
    // The number of pieces, list items and stream entries sent so far.
    pieces: usize,
    items: usize,
    entries: usize,
    rejection: Option<String>,
}

impl Splitter {
    pub(super) fn new(key: Key) -> Self {
        Self { writer: ValueWriter::new(key.name.clone()), key, ..Self::default() }
    }

    pub(super) fn push(&mut self, element: Element, send: Output<'_>) -> Result {
        if self.bytes >= TARGET_BYTES {
            let requests = self.writer.take();
            self.send(requests, false, send)?;
        }
        self.bytes += element.bytes();
        self.writer.push(element);
        Ok(())
    }

    pub(super) fn reject(&mut self, reason: String) {
        self.rejection.get_or_insert(reason);
    }

    /// Sends the remaining pieces. The expiry is set last, so that a key cannot expire between its
    /// pieces.
    pub(super) fn finish(mut self, send: Output<'_>) -> Result {
        let mut requests = self.writer.take();
        requests.extend(self.key.expiry_ms.map(|ms| request!["PEXPIREAT", self.key.name, ms]));
        self.send(requests, true, send)?;
        match self.rejection.take() {
            Some(reason) => send(Piece { rejection: Some(reason), ..self.piece(Vec::new(), true) }),
            None => Ok(()),
        }
    }

    fn send(&mut self, requests: Vec<Request>, ends: bool, send: Output<'_>) -> Result {
        self.bytes = 0;
        if requests.iter().any(|request| exceeds_limits(request)) {
            let mebibytes = Limits::default().bulk_bytes_max >> 20;
            self.reject(format!("it has a string over {mebibytes} MiB, or too large an entry"));
        }

        let mut requests = requests.into_iter();
        while self.rejection.is_none() && requests.len() > 0 {
            let part = self.make_idempotent(requests.by_ref().take(TARGET_REQUESTS).collect());
            send(self.piece(part, ends && requests.len() == 0))?;
            self.pieces += 1;
        }
        Ok(())
    }

    fn make_idempotent(&mut self, mut requests: Vec<Request>) -> Vec<Request> {
        let name = &self.key.name;
        let command = requests[0][0].clone();
        let entries = requests.iter().take_while(|request| request[0] == "XADD").count();
        let items = if command == "RPUSH" { requests[0].len() - 2 } else { 0 };

        if self.pieces == 0 && command != "SET" {
            requests.insert(0, request!["DEL", name]);
        } else if items > 0 {
            requests.insert(0, request!["LTRIM", name, "0", self.items - 1]);
        } else if entries > 0 {
            requests.splice(entries..entries, [request!["EXEC"], request!["XLEN", name]]);
            requests.insert(0, request!["MULTI"]);
        }

        self.items += items;
        self.entries += entries;
        requests
    }

    fn piece(&self, requests: Vec<Request>, is_last: bool) -> Piece {
        Piece {
            key: self.key.clone(),
            bytes: requests.iter().flatten().map(Bytes::len).sum(),
            requests,
            is_first: self.pieces == 0,
            is_last,
            entries: self.entries,
            rejection: None,
        }
    }
}

/// Returns whether this request exceeds a node's limits.
pub(crate) fn exceeds_limits(request: &[Bytes]) -> bool {
    const FRAMING_BYTES: usize = 16;
    let limits = Limits::default();
    let lengths = request.iter().map(Bytes::len);
    let overhead = request.len() * (Limits::ARGUMENT_OVERHEAD_BYTES + FRAMING_BYTES);
    request.len() > limits.arguments_max
        || lengths.clone().any(|length| length > limits.bulk_bytes_max)
        || lengths.sum::<usize>() + overhead > limits.request_bytes_max
}
