//! The options of a database.

/// The point at which a write becomes durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// A write is durable as soon as it returns, so it survives a power failure. Threads that write
    /// concurrently share one `fdatasync`.
    #[default]
    Fsync,
    /// A write becomes durable about a second after it returns. It is immediately safe from a
    /// process exit or crash, even `kill -9`. A power failure may lose roughly the last second of
    /// writes, but it leaves no gaps: if a write is lost, so are all later writes.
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
    /// Returns the default options: [`Durability::Fsync`] and 128 MiB of cache.
    pub fn new() -> Self {
        Options::default()
    }

    /// Sets when writes become durable. You can choose a different setting each time you open the
    /// database.
    pub fn durability(self, durability: Durability) -> Self {
        Options { durability, ..self }
    }

    /// Sets the memory budget for caches. Recent writes use up to 160 MiB in addition.
    pub fn cache_bytes(self, cache_bytes: usize) -> Self {
        Options { cache_bytes, ..self }
    }
}
