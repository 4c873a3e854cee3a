//! The function libraries of the cluster, and a node's cache of them.
//!
//! A call must see every change that was acknowledged before it arrived. So the cache is used only
//! if its version was read after that. One such read serves all calls of a batch.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_data::operation::{MemberPart, MembersRead, Reply};
use flin_resp::Value;
use flin_script::{Function, Library};
use flin_storage::mutex::lock;

use super::system_key::SystemKey;
use crate::{Result, Scheduling, Tx, reply};

/// A hash of the source of each library, by name.
const LIBRARIES: SystemKey = SystemKey("{scripts}libraries");
/// A field of that hash that is no valid name. Each change sets it to new random bytes.
const VERSION: &[u8] = b"#version";
/// The most source text of all libraries. Their dump has to fit into one argument.
const SOURCE_BYTES_MAX: usize = 8 << 20;

/// A set of libraries whose functions have different names.
#[derive(Clone, Default)]
pub(super) struct Catalog {
    /// Empty if nothing is stored.
    version: Bytes,
    libraries: BTreeMap<String, Arc<Library>>,
    /// By name in lower case: the library, and the index in its functions.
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

    /// Adds `library`, unless its name or that of a function is taken.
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

    /// Removes the library called `name`, and returns whether there was one.
    pub(super) fn remove(&mut self, name: &str) -> bool {
        let Some(library) = self.libraries.remove(name) else { return false };
        for function in &library.functions {
            self.functions.remove(function.name.to_ascii_lowercase().as_bytes());
        }
        self.source_bytes -= library.source.len();
        true
    }

    fn with_source(&self, name: &str, source: &Bytes) -> Option<Arc<Library>> {
        self.libraries.get(name).filter(|library| library.source == source).cloned()
    }
}

/// The catalog that was read last and, if it is committed, when that read began, by the monotonic
/// clock in microseconds.
#[derive(Default)]
pub(super) struct Cache(Mutex<(Arc<Catalog>, Option<u64>)>);

/// The catalog with all changes that were acknowledged before the request arrived.
pub(super) fn read(tx: &mut Tx) -> Result<Arc<Catalog>> {
    let environment = tx.environment()?;
    let Cache(cache) = &environment.scripting().catalog;
    let (cached, read_at) = lock(cache).clone();
    let is_committed = !LIBRARIES.is_used(tx)?;
    if is_committed && read_at > Some(environment.received_us()) {
        return Ok(cached);
    }

    // An executor reads uncommitted rows, or a reply that it got some time ago.
    let is_executor = matches!(environment.scheduling(), Scheduling::Executor | Scheduling::Bulk);
    let read_at = (is_committed && !is_executor).then(&environment.scripting().monotonic_us);
    let catalog = match LIBRARIES.read(tx, MembersRead::Get { member: VERSION.into() })? {
        Reply::Bytes(version) if version == cached.version => cached,
        Reply::Bytes(_) => Arc::new(fetch(tx, &cached)?),
        _ => Arc::default(),
    };
    *lock(cache) = (catalog.clone(), read_at);
    Ok(catalog)
}

/// Reads all libraries, and compiles those that are not `known`.
fn fetch(tx: &mut Tx, known: &Catalog) -> Result<Catalog> {
    let mut catalog = Catalog::default();
    let all = LIBRARIES.read(tx, MembersRead::All { part: MemberPart::Both })?;
    let Value::Map(fields) = reply::map(all) else { return Ok(catalog) };
    for field in fields {
        let (Value::Bulk(name), Value::Bulk(value)) = field else { continue };
        match known.with_source(&String::from_utf8_lossy(&name), &value) {
            Some(library) => catalog.insert(library)?,
            None if name == VERSION => catalog.version = Bytes::copy_from_slice(&value),
            None => catalog.insert(Arc::new(flin_script::compile_library(&value)?))?,
        }
    }
    Ok(catalog)
}

/// Stores what `change` makes of the catalog, unless it fails.
pub(super) fn update(
    tx: &mut Tx,
    change: impl FnOnce(&mut Catalog) -> Result<(), Value>,
) -> Result<()> {
    // From here on the key is read in the transaction, which then conflicts with other changes.
    LIBRARIES.call(tx, "hlen", &[])?;
    let old = read(tx)?;
    let mut new = Catalog::clone(&old);
    change(&mut new)?;
    for name in old.libraries.keys().filter(|name| !new.libraries.contains_key(*name)) {
        LIBRARIES.call(tx, "hdel", &[name.as_bytes()])?;
    }
    for library in new.libraries().filter(|it| old.with_source(&it.name, &it.source).is_none()) {
        LIBRARIES.call(tx, "hset", &[library.name.as_bytes(), &library.source])?;
    }
    LIBRARIES.call(tx, "hset", &[VERSION, &rand::random::<[u8; 16]>()]).map(drop)
}

pub(super) fn flush(tx: &mut Tx) -> Result<()> {
    LIBRARIES.call(tx, "del", &[]).map(drop)
}
