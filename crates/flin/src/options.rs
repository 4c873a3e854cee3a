//! The options of a database.

/// When a write is durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// When it returns: it survives a power failure. Threads that write at the same time share one
    /// `fdatasync`.
    #[default]
    Fsync,
    /// About a second later. It survives the end of the process at once, also by `kill -9`. A power
    /// failure may lose about the last second of writes, but never a write without all later ones.
    Relaxed,
}

/// The options for opening a database.
///
/// ```
/// # fn main() -> flin::Result<()> {
/// # let directory = tempfile::tempdir().expect("a directory");
/// # let path = directory.path();
/// let db = flin::Options::new().durability(flin::Durability::Relaxed).open(path)?;
/// # db.set("a", "1")
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Options {
    pub(crate) durability: Durability,
    pub(crate) cache_bytes: usize,
}

impl Default for Options {
    fn default() -> Self {
        Options { durability: Durability::Fsync, cache_bytes: 128 << 20 }
    }
}

impl Options {
    /// The defaults: [`Durability::Fsync`] and 128 MiB of cache.
    pub fn new() -> Self {
        Options::default()
    }

    /// Sets when a write is durable. It may differ each time the database is opened.
    pub fn durability(self, durability: Durability) -> Self {
        Options { durability, ..self }
    }

    /// Sets the memory for caches. Recent writes take up to 160 MiB more.
    pub fn cache_bytes(self, cache_bytes: usize) -> Self {
        Options { cache_bytes, ..self }
    }
}
