//! A store with its passphrase.

use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::key::Passphrase;
use crate::format::manifest::{Envelope, Manifest};
use crate::objects::Objects;
use crate::progress::Progress;
use crate::store::Store;

/// The backups in a store.
pub struct Repository {
    /// Where they are.
    pub store: Arc<dyn Store>,
    /// With it new backups are encrypted, and only encrypted ones are read.
    pub passphrase: Option<Passphrase>,
    /// That of the operation that is running.
    pub progress: Arc<Progress>,
}

impl Repository {
    /// The backups in `store`, without encryption and without a limit of the rate.
    pub fn new(store: impl Store + 'static) -> Repository {
        Repository { store: Arc::new(store), passphrase: None, progress: Arc::default() }
    }

    pub(crate) fn read_manifest(
        &self,
        cluster_id: &str,
        name: &str,
    ) -> Result<Option<(Manifest, Envelope)>> {
        let path = Manifest::path(cluster_id, name);
        self.store.get(&path)?.map(|json| Manifest::decode(&path, &json)).transpose()
    }

    /// The objects of a backup, to read and write.
    pub(crate) fn open(&self, manifest: &Manifest) -> Result<Objects<'_>> {
        let Manifest { cluster_id, name, id, .. } = manifest;
        let stored = self.read_manifest(cluster_id, name)?.filter(|(stored, _)| stored == manifest);
        let (_, envelope) =
            stored.ok_or_else(|| Error::Refused(format!("the backup {name} was deleted")))?;
        let key = envelope.key(manifest, self.passphrase.as_ref())?;
        Ok(Objects::new(&*self.store, cluster_id, id, key))
    }

    /// The objects of a backup, to list and delete.
    pub(crate) fn without_key(&self, cluster_id: &str, id: &str) -> Objects<'_> {
        Objects::new(&*self.store, cluster_id, id, None)
    }
}
