//! Combines a store with its passphrase.

use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::key::Passphrase;
use crate::format::manifest::{Envelope, Maker, Manifest};
use crate::objects::Objects;
use crate::progress::Progress;
use crate::store::Store;

/// The backups in a store.
#[derive(Clone)]
pub struct Repository {
    /// The store that holds the backups.
    pub store: Arc<dyn Store>,
    /// The passphrase. If it is set, new backups are encrypted, and only encrypted backups can be
    /// read.
    pub passphrase: Option<Passphrase>,
    /// The job that new backups belong to, and whose backups are pruned.
    pub maker: Option<Maker>,
    /// The progress of the running operation.
    pub progress: Arc<Progress>,
}

impl Repository {
    /// Creates a repository for `store`, without encryption or a rate limit.
    pub fn new(store: impl Store + 'static) -> Repository {
        Repository {
            store: Arc::new(store),
            passphrase: None,
            maker: None,
            progress: Arc::default(),
        }
    }

    pub(crate) fn read_manifest(
        &self,
        cluster_id: &str,
        name: &str,
    ) -> Result<Option<(Manifest, Envelope)>> {
        let path = Manifest::path(cluster_id, name);
        self.store.get(&path)?.map(|json| Manifest::decode(&path, &json)).transpose()
    }

    /// Opens a backup's objects for reading and writing.
    pub(crate) fn open(&self, manifest: &Manifest) -> Result<Objects<'_>> {
        let Manifest { cluster_id, name, id, .. } = manifest;
        let stored = self.read_manifest(cluster_id, name)?.filter(|(stored, _)| stored == manifest);
        let (_, envelope) =
            stored.ok_or_else(|| Error::Refused(format!("the backup {name} was deleted")))?;
        let key = envelope.key(manifest, self.passphrase.as_ref())?;
        Ok(Objects::new(&*self.store, cluster_id, id, key))
    }

    /// Opens a backup's objects without the key, which is enough to list and delete them.
    pub(crate) fn open_without_key(&self, cluster_id: &str, id: &str) -> Objects<'_> {
        Objects::new(&*self.store, cluster_id, id, None)
    }
}
