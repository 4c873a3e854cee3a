//! An in-memory backup store that can be made to run out of space.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use flin_backup::{Error, Passphrase, Repository, Result, Store};

#[derive(Clone, Default)]
pub struct MemoryStore(Arc<Mutex<Content>>);

#[derive(Default)]
pub struct Content {
    pub objects: BTreeMap<String, Bytes>,
    pub objects_max: Option<usize>,
    /// Whether the store refuses to replace an object, like a bucket with a retention policy.
    pub is_write_once: bool,
}

impl MemoryStore {
    pub fn lock(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap()
    }

    pub fn open(&self, key: Option<&str>) -> Repository {
        let passphrase = key.map(|key| Passphrase::new(key).unwrap().without_stretching());
        Repository { passphrase, ..Repository::new(self.clone()) }
    }
}

impl Store for MemoryStore {
    fn put(&self, name: &str, object: Bytes) -> Result<()> {
        let mut content = self.lock();
        if content.objects_max.is_some_and(|max| content.objects.len() >= max) {
            return Err(Error::Storage { act: "write".into(), reason: "full".into() });
        }
        if content.is_write_once && content.objects.contains_key(name) {
            return Err(Error::Denied("the object exists".into()));
        }
        content.objects.insert(name.into(), object);
        Ok(())
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>> {
        Ok(self.lock().objects.get(name).cloned())
    }

    fn list(&self, dir: &str) -> Result<Vec<String>> {
        let child = |name: &String| {
            name.strip_prefix(dir)?.trim_start_matches('/').split('/').next().map(str::to_owned)
        };
        Ok(self
            .lock()
            .objects
            .keys()
            .filter_map(child)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect::<Vec<_>>())
    }

    fn delete(&self, name: &str) -> Result<()> {
        self.lock().objects.remove(name);
        Ok(())
    }

    fn delete_dir(&self, dir: &str) -> Result<()> {
        self.lock().objects.retain(|name, _| !name.starts_with(dir));
        Ok(())
    }
}
