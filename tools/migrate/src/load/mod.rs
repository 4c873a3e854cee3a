//! Writes events to a server, using pipelines over several connections.
//!
//! Each key is split into pieces that are safe to send twice, so that a lost connection or a leader
//! change does no harm. All pieces of a key are sent in order over the same connection.

mod piece;
mod worker;

pub(crate) use piece::exceeds_limits;

use std::collections::HashMap;
use std::mem;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

use bytes::Bytes;
use flin_rdb::{Event, Key, request};
use flin_resp::Value;

use crate::client::Client;
use crate::endpoint::Endpoint;
use crate::error::{Error, Result};
use crate::monitor::{Monitor, key_name};
use crate::source::scan::{Emit, read_libraries};
use crate::threads::{join, root_cause};
use piece::{Piece, Splitter, TARGET_BYTES, TARGET_REQUESTS};
use worker::Worker;

const CONNECTIONS: usize = 8;
const SLOTS: usize = 16_384;

/// The server that receives the data.
#[derive(Clone)]
pub struct Target {
    /// The server's address and credentials.
    pub endpoint: Endpoint,
    /// Whether the target may already contain selected keys. Keys with the same name as a copied
    /// key are overwritten.
    pub replace: bool,
    /// Whether to compare the target with the source at the end.
    pub compare: bool,
}

impl Target {
    /// Checks that the target can be written to.
    pub(crate) fn check(&self) -> Result {
        let Endpoint { address, selection, .. } = &self.endpoint;
        let mut client = Client::connect(&self.endpoint)?.require_standalone()?;
        client.require_databases()?;
        if self.replace {
            return Ok(());
        }

        if selection.is_everything() && !client.databases()?.is_empty() {
            return Err(Error::NotEmpty(address.clone()));
        }
        if !selection.is_everything()
            && let Some(key) = client.any_key()?
        {
            let key = key_name(selection.target_of(key.database), &key.name);
            return Err(Error::SelectionNotEmpty { address: address.clone(), key });
        }
        Ok(())
    }

    /// Checks that no library emitted by `source` would replace a different library of the same
    /// name in the target, unless replacing is allowed. A selection never replaces a library,
    /// because another application may be using it.
    pub(crate) fn check_libraries(&self, source: impl FnOnce(Emit<'_>) -> Result) -> Result {
        let mut existing = HashMap::new();
        if self.endpoint.selection.is_everything() && !self.replace {
            existing = libraries_by_name(&mut Client::lazy(&self.endpoint))?;
        }

        source(&mut |event| {
            let Event::Library(code) = event else { return Ok(()) };
            let name = library_name(&code);
            if existing.get(&name).is_some_and(|other| *other != code) {
                return Err(Error::OtherLibrary { address: self.endpoint.address.clone(), name });
            }
            Ok(())
        })
    }
}

fn libraries_by_name(client: &mut Client) -> Result<HashMap<String, Bytes>> {
    let mut libraries = HashMap::new();
    read_libraries(client, &mut |event| {
        if let Event::Library(code) = event {
            libraries.insert(library_name(&code), code);
        }
        Ok(())
    })?;
    Ok(libraries)
}

/// Returns the first line of a library, such as `#!lua name=greetings`.
fn shebang(code: &[u8]) -> String {
    code.split(|byte| *byte == b'\n').next().unwrap_or_default().escape_ascii().to_string()
}

fn library_name(code: &[u8]) -> String {
    let shebang = shebang(code);
    let rest = shebang.to_ascii_lowercase().find("name=").map_or("", |at| &shebang[at + 5..]);
    let mut words = rest.split(|sign: char| !sign.is_ascii_alphanumeric() && sign != '_');
    words.find(|word| !word.is_empty()).unwrap_or_default().to_owned()
}

/// Writes everything that `source` emits, and returns once all of it has been acknowledged. A key
/// that cannot be written is deleted, reported to the monitor and passed to `on_omitted`.
pub(crate) fn load(
    target: &Endpoint,
    monitor: &Monitor,
    on_omitted: &(dyn Fn(&Key) + Sync),
    source: impl FnOnce(Emit<'_>) -> Result,
) -> Result {
    thread::scope(|scope| {
        let start_worker = |_| {
            let (sender, batches) = sync_channel(1);
            let worker = scope.spawn(move || Worker::new(target, monitor, on_omitted).run(batches));
            (Batcher { sender, pieces: Vec::new(), requests: 0, bytes: 0 }, worker)
        };
        let (batchers, workers): (_, Vec<_>) = (0..CONNECTIONS).map(start_worker).unzip();

        let mut loader = Loader { client: Client::lazy(target), monitor, batchers, current: None };
        let emitted = source(&mut |event| loader.write(event));
        let result = emitted.and_then(|()| loader.batchers.iter_mut().try_for_each(Batcher::flush));
        drop(loader);
        root_cause(workers.into_iter().map(join).chain([result])).map(drop)
    })
}

struct Loader<'a> {
    client: Client,
    monitor: &'a Monitor,
    batchers: Vec<Batcher>,
    current: Option<Splitter>,
}

impl Loader<'_> {
    fn write(&mut self, event: Event) -> Result {
        self.monitor.check_aborted()?;
        let mut send = |piece: Piece| self.batchers[connection_for_key(&piece.key)].push(piece);
        match (event, &mut self.current) {
            (Event::Key(key), current) => *current = Some(Splitter::new(key)),
            (Event::Element(element), Some(key)) => key.push(element, &mut send)?,
            (Event::Unsupported(reason), Some(key)) => key.reject(reason),
            (Event::Unsupported(what), None) => self.monitor.omit(what),
            (Event::EndOfKey, current) => {
                current.take().map_or(Ok(()), |key| key.finish(&mut send))?
            }
            (Event::Library(code), _) => self.load_library(&code)?,
            (Event::Property(..) | Event::Element(_), _) => {}
        }
        Ok(())
    }

    fn load_library(&mut self, code: &Bytes) -> Result {
        let request = match self.client.endpoint.selection.is_everything() {
            true => request!["FUNCTION", "LOAD", "REPLACE", code],
            false => request!["FUNCTION", "LOAD", code],
        };

        match self.client.call(0, request)? {
            Value::Error(reason) if reason.ends_with("' already exists") => {
                let name = library_name(code);
                if libraries_by_name(&mut self.client)?.get(&name) != Some(code) {
                    let problem = "the target has a different one with this name";
                    self.monitor.omit(format!("library {name}: {problem}"));
                }
            }
            Value::Error(reason) => {
                self.monitor.omit(format!("library \"{}\": {reason}", shebang(code)));
            }
            _ => self.monitor.update(|progress| progress.libraries += 1),
        }
        Ok(())
    }
}

/// Returns the connection for a key. Each connection gets a contiguous range of slots, so that its
/// pipelines turn into a few large log entries.
fn connection_for_key(key: &Key) -> usize {
    usize::from(crc16::State::<crc16::XMODEM>::calculate(&key.name)) % SLOTS * CONNECTIONS / SLOTS
}

/// A buffer for a connection's next pipeline, which holds pieces of different keys from one
/// database.
struct Batcher {
    sender: SyncSender<Vec<Piece>>,
    pieces: Vec<Piece>,
    requests: usize,
    bytes: usize,
}

impl Batcher {
    fn push(&mut self, piece: Piece) -> Result {
        if self.pieces.first().is_some_and(|first| first.key.database != piece.key.database) {
            self.flush()?;
        }
        let is_whole_key = piece.is_first && piece.is_last;
        self.requests += piece.requests.len().max(1);
        self.bytes += piece.bytes;
        self.pieces.push(piece);
        if !is_whole_key || self.requests >= TARGET_REQUESTS || self.bytes >= TARGET_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result {
        self.requests = 0;
        self.bytes = 0;
        self.sender.send(mem::take(&mut self.pieces)).map_err(|_| Error::Aborted)
    }
}
