//! The cluster's function libraries, and each node's cache of them.
//!
//! A call must see every change that was acknowledged before the call arrived. The cache is
//! therefore only used if its version was read after the call's arrival. One such read serves all
//! calls in a shared commit.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_data::operation::{MemberPart, MembersRead, Reply};
use flin_resp::Value;
use flin_script::{Function, Library};
use flin_storage::mutex::lock;

use super::system_key::SystemKey;
use crate::{Result, Scheduling, Tx, reply};

/// A hash that maps each library's name to its source code.
const LIBRARIES: SystemKey = SystemKey("{scripts}libraries");
/// The field in `LIBRARIES` that stores the catalog's version. It is not a valid library name.
/// Every change sets it to new random bytes.
const VERSION: &[u8] = b"#version";
/// The maximum total size of all libraries' source code. A dump of all libraries has to fit into
/// one argument.
const SOURCE_BYTES_MAX: usize = 8 << 20;

/// A set of libraries in which all function names are unique.
#[derive(Clone, Default)]
pub(super) struct Catalog {
    /// The catalog's version, which is empty if nothing is stored.
    version: Bytes,
    libraries: BTreeMap<String, Arc<Library>>,
    /// A map from each function's lowercase name to its library and its index in that library.
    functions: HashMap<Vec<u8>, (Arc<Library>, usize)>,
    source_bytes: usize,
}

impl Catalog {
    pub(super) fn libraries(&self) -> impl ExactSizeIterator<Item = &Library> {
        self.libraries.values().map(Arc::as_ref)
    }

    pub(super) fn function(&self, name: &[u8]) -> Option<(&Library, &Function)> {
        let (library, index) = self.functions.get(&name.to_ascii_lowercase())?;
        Some((library, &library.functions[*index]))
    }

    /// Returns whether the catalog has a library with the same name and source as `library`.
    pub(super) fn contains(&self, library: &Library) -> bool {
        self.libraries.get(&library.name).is_some_and(|stored| stored.source == library.source)
    }

    /// Adds `library`. Fails if the name of the library or of one of its functions is taken, or if
    /// the size limit would be exceeded.
    pub(super) fn insert(&mut self, library: Arc<Library>) -> Result<(), Value> {
        if self.libraries.contains_key(&library.name) {
            return Err(Value::error(format!("ERR Library '{}' already exists", library.name)));
        }
        let is_taken = |function: &&Function| self.function(function.name.as_bytes()).is_some();
        if let Some(taken) = library.functions.iter().find(is_taken) {
            return Err(Value::error(format!("ERR Function {} already exists", taken.name)));
        }
        if self.source_bytes + library.source.len() > SOURCE_BYTES_MAX {
            return Err(Value::error(format!(
                "ERR all libraries together may have at most {} MiB",
                SOURCE_BYTES_MAX >> 20
            )));
        }

        for (index, function) in library.functions.iter().enumerate() {
            self.functions
                .insert(function.name.to_ascii_lowercase().into(), (library.clone(), index));
        }
        self.source_bytes += library.source.len();
        self.libraries.insert(library.name.clone(), library);
        Ok(())
    }

    /// Removes the library called `name`, and returns whether it existed.
    pub(super) fn remove(&mut self, name: &str) -> bool {
        let Some(library) = self.libraries.remove(name) else { return false };
        for function in &library.functions {
            self.functions.remove(function.name.to_ascii_lowercase().as_bytes());
        }
        self.source_bytes -= library.source.len();
        true
    }

    fn find_unchanged_library(&self, name: &str, source: &Bytes) -> Option<Arc<Library>> {
        self.libraries.get(name).filter(|library| library.source == source).cloned()
    }
}

/// The most recently read catalog. If that read returned committed data, the cache also stores the
/// time at which the read started, in microseconds on the monotonic clock.
#[derive(Default)]
pub(super) struct Cache(Mutex<(Arc<Catalog>, Option<u64>)>);

/// Returns a catalog that includes every change that was acknowledged before the request arrived.
pub(super) fn read(tx: &mut Tx) -> Result<Arc<Catalog>> {
    let environment = tx.environment()?;
    let Cache(cache) = &environment.scripting().catalog;
    let (cached, read_at) = lock(cache).clone();
    let is_committed = !LIBRARIES.is_used(tx)?;
    if is_committed && read_at > Some(environment.received_us()) {
        return Ok(cached);
    }

    // Do not record a read time in an executor, because it may read uncommitted rows or reuse a
    // reply that it received some time ago.
    let is_executor = matches!(environment.scheduling(), Scheduling::Executor | Scheduling::Bulk);
    let read_at = (is_committed && !is_executor).then(&environment.scripting().clocks.monotonic_us);
    let catalog = match LIBRARIES.read(tx, MembersRead::Get { member: VERSION.into() })? {
        Reply::Bytes(version) if version == cached.version => cached,
        Reply::Bytes(_) => Arc::new(fetch(tx, &cached)?),
        _ => Arc::default(),
    };

    *lock(cache) = (catalog.clone(), read_at);
    Ok(catalog)
}

/// Reads all libraries, and compiles the ones that are not already in `known`.
fn fetch(tx: &mut Tx, known: &Catalog) -> Result<Catalog> {
    let mut catalog = Catalog::default();
    let all = LIBRARIES.read(tx, MembersRead::All { part: MemberPart::Both })?;
    let Value::Map(fields) = reply::map(all) else { return Ok(catalog) };
    for field in fields {
        let (Value::Bulk(name), Value::Bulk(value)) = field else { continue };
        match known.find_unchanged_library(&String::from_utf8_lossy(&name), &value) {
            Some(library) => catalog.insert(library)?,
            None if name == VERSION => catalog.version = Bytes::copy_from_slice(&value),
            None => catalog.insert(Arc::new(flin_script::compile_library(&value)?))?,
        }
    }
    Ok(catalog)
}

/// Applies `change` to the catalog and stores the result. Stores nothing if `change` fails.
pub(super) fn update(
    tx: &mut Tx,
    change: impl FnOnce(&mut Catalog) -> Result<(), Value>,
) -> Result<()> {
    // Read the key inside the transaction, so that the transaction conflicts with concurrent
    // changes.
    LIBRARIES.call(tx, "hlen", &[])?;
    let old = read(tx)?;
    let mut new = Catalog::clone(&old);
    change(&mut new)?;

    // Write only the differences, and then a new version.
    for name in old.libraries.keys().filter(|name| !new.libraries.contains_key(*name)) {
        LIBRARIES.call(tx, "hdel", &[name.as_bytes()])?;
    }
    for library in new
        .libraries()
        .filter(|entry| old.find_unchanged_library(&entry.name, &entry.source).is_none())
    {
        LIBRARIES.call(tx, "hset", &[library.name.as_bytes(), &library.source])?;
    }
    LIBRARIES.call(tx, "hset", &[VERSION, &rand::random::<[u8; 16]>()]).map(drop)
}

pub(super) fn flush(tx: &mut Tx) -> Result<()> {
    LIBRARIES.call(tx, "del", &[]).map(drop)
}
