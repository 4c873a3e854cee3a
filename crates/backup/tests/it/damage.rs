//! Tests corrupted objects and wrong keys.

use bytes::Bytes;
use flin_backup::{Archiver, Error, Selection, Store, Until};
use flin_data::operation::Write;

use crate::cluster::{Cluster, user};
use crate::store::MemoryStore;

const KEY: Option<&str> = Some("the right passphrase");
const VALUE: &str = "confidential";

/// Returns a store with one backup and two archive rounds.
fn stored(key: Option<&str>) -> MemoryStore {
    let source = Cluster::new(1);
    let store = MemoryStore::default();
    for time in [10, 20, 30] {
        source.at(time).write(Write::set("a", VALUE));
        source.lock().users = Some(vec![user(&format!("user-{time}"), VALUE)]);
        Archiver::new(&store.open(key), &source).round(|_| {}).unwrap();
    }
    store
}

fn failure(store: &MemoryStore, key: Option<&str>) -> Error {
    store.open(key).verify(&Selection::default()).unwrap_err()
}

#[test]
fn modified_truncated_and_swapped_objects_are_detected() {
    for key in [None, KEY] {
        let store = stored(key);
        let objects = store.lock().objects.clone();
        for (name, object) in &objects {
            let places = (0..object.len()).step_by(7);
            let flip = |at: usize| {
                Bytes::from([&object[..at], &[object[at] ^ 1], &object[at + 1..]].concat())
            };
            let others = objects.values().filter(|other| *other != object).cloned();
            for damaged in places.flat_map(|at| [flip(at), object.slice(..at)]).chain(others) {
                store.put(name, damaged).unwrap();
                let error = failure(&store, key);
                assert!(
                    !error.is_transient() && error.to_string().contains(name),
                    "{name}: {error}"
                );
            }
            store.put(name, object.clone()).unwrap();
        }
        store.open(key).verify(&Selection::default()).unwrap();
    }
}

#[test]
fn missing_part_or_chunk_fails_the_restore() {
    for missing in ["/rows/", "/users/", "/log/0000000001"] {
        let store = stored(None);
        store.lock().objects.retain(|name, _| !name.contains(missing));
        let restored = Cluster::new(1).restore_from(&store.open(None), Until::Latest);
        assert!(matches!(restored, Err(Error::Damaged { .. })), "{missing}: {restored:?}");
        assert!(matches!(failure(&store, None), Error::Damaged { .. }), "{missing}");
    }
}

#[test]
fn encrypted_backup_hides_values_and_needs_its_key() {
    let shows_value = |store: &MemoryStore| {
        store.lock().objects.values().any(|object| String::from_utf8_lossy(object).contains(VALUE))
    };
    let plain = stored(None);
    let encrypted = stored(KEY);
    assert!(shows_value(&plain) && !shows_value(&encrypted));
    assert!(failure(&encrypted, None).to_string().contains("give its key"));
    assert!(failure(&encrypted, Some("a wrong passphrase")).to_string().contains("another key"));
    assert!(failure(&plain, KEY).to_string().contains("not encrypted"));
    let from_a_file = encrypted.open(Some("\u{feff}the right passphrase\r\n"));
    assert_eq!(Cluster::restored(&from_a_file, Until::Latest).existing("a"), "a");
}

#[test]
fn newer_format_is_reported_without_falling_back_to_an_older_backup() {
    let store = stored(None);
    let cluster = store.list("").unwrap().remove(0);
    store.put(&format!("{cluster}/next.json"), r#"{"format": 2}"#.into()).unwrap();
    assert!(failure(&store, None).to_string().contains("has format 2: use a newer version"));
    assert!(failure(&store, None).to_string().contains("name the backup that you mean"));
}
