//! Tests the archived log and point-in-time restores.

use flin_backup::{Archiver, Error, Repository, Selection, Until};
use flin_data::operation::Write;
use flin_storage::ids::PartitionId;

use crate::cluster::Cluster;
use crate::store::MemoryStore;

const OLD_KEY: Option<&str> = Some("the old passphrase");
const NEW_KEY: Option<&str> = Some("the new passphrase");
const YEAR_3000_MS: u64 = 32_503_680_000_000;

fn no_gap(reason: &Error) {
    panic!("{reason}");
}

fn keys_at(repository: &Repository, time_ms: u64) -> String {
    Cluster::restored(repository, Until::Time(time_ms)).existing("abc")
}

#[test]
fn any_point_in_time_is_restorable_across_backups_and_archivers() {
    let source = Cluster::new(1);
    let repository = Repository::new(MemoryStore::default());

    let mut archiver = Archiver::new(&repository, source.at(5));
    archiver.round(|_| {}).unwrap();
    source.at(10).write(Write::set("a", "1"));
    archiver.round(no_gap).unwrap();
    source.at(20).write(Write::set("b", "1"));
    repository.create(source.at(25), None).unwrap();
    source.at(30).write(Write::set("c", "1"));
    archiver.round(no_gap).unwrap();
    source.at(40).write_to(PartitionId(0), Write::Flush);
    Archiver::new(&repository, &source).round(no_gap).unwrap();
    source.at(50).write(Write::set("b", "1"));
    archiver.round(no_gap).unwrap();

    assert_eq!(
        [9, 19, 20, 39, 40].map(|time| keys_at(&repository, time)),
        ["", "a", "ab", "abc", ""]
    );
    assert_eq!(Cluster::restored(&repository, Until::Latest).rows(), source.rows());
}

#[test]
fn full_backup_heals_a_gap_and_uncovered_times_are_rejected() {
    let source = Cluster::new(1);
    let repository = Repository::new(MemoryStore::default());
    repository.create(source.at(10), None).unwrap();
    source.at(20).write(Write::set("a", "1"));
    source.lock().compacted = 1;
    Archiver::new(&repository, source.at(30))
        .round(|reason| assert!(matches!(reason, Error::Gap(..))))
        .unwrap();
    assert_eq!(keys_at(&repository, 30), "a");
    for time in [9, 25, 31] {
        let error = Cluster::new(1).restore_from(&repository, Until::Time(time)).unwrap_err();
        assert!(error.to_string().contains("no backup covers"), "{error}");
    }
}

#[test]
fn archiver_resumes_mid_round_once_the_store_has_free_space() {
    let source = Cluster::new(1);
    let store = MemoryStore::default();
    let repository = Repository::new(store.clone());
    let append = |key: &'static str| {
        source.write(Write::Append { key: key.into(), value: vec![7; 4 << 20].into() })
    };
    append("a");
    repository.create(&source, None).unwrap();

    let objects = store.lock().objects.len();
    store.lock().objects_max = Some(objects + 1);
    let mut archiver = Archiver::new(&repository, source.at(10));
    append("b");
    append("a");

    assert!(archiver.round(no_gap).unwrap_err().is_transient());
    store.lock().objects_max = None;
    archiver.round(no_gap).unwrap();
    assert!(Cluster::restored(&repository, Until::Latest).rows() == source.rows());
}

#[test]
fn backup_that_fills_the_store_leaves_nothing_behind() {
    let store = MemoryStore::default();
    store.lock().objects_max = Some(3);
    assert!(
        Repository::new(store.clone()).create(&Cluster::new(8), None).unwrap_err().is_transient()
    );
    assert!(store.lock().objects.is_empty());
}

#[test]
fn existing_name_returns_the_existing_backup() {
    let source = Cluster::new(1);
    let repository = Repository::new(MemoryStore::default());
    let [first, second] =
        [10, 20].map(|time| repository.create(source.at(time), Some("daily")).unwrap());
    assert_eq!((first.backup, first.existed, second.existed), (second.backup, false, true));
}

#[test]
fn existing_name_with_a_different_key_is_a_permanent_error() {
    let source = Cluster::new(1);
    let store = MemoryStore::default();
    store.open(OLD_KEY).create(&source, Some("daily")).unwrap();
    for key in [NEW_KEY, None] {
        assert!(!store.open(key).create(&source, Some("daily")).unwrap_err().is_transient());
    }
}

#[test]
fn uncovered_whole_second_restores_the_backup_made_during_that_second() {
    let source = Cluster::new(1);
    let repository = Repository::new(MemoryStore::default());
    source.at(5_100).write(Write::set("a", "1"));
    repository.create(source.at(5_999), None).unwrap();
    let restore = |time| Cluster::new(1).restore_from(&repository, Until::Time(time));
    assert_eq!((restore(5_000).unwrap().time_ms, keys_at(&repository, 5_000)), (5_999, "a".into()));
    for time in [4_000, 4_999, 5_001, 6_000] {
        assert!(matches!(restore(time), Err(Error::Refused(_))), "{time}");
    }
}

#[test]
fn whole_second_is_restored_exactly_if_a_log_with_the_given_key_covers_it() {
    for (key, expected) in [(OLD_KEY, ""), (NEW_KEY, "a")] {
        let source = Cluster::new(1);
        let store = MemoryStore::default();
        store.open(OLD_KEY).create(source.at(1_000), None).unwrap();
        source.at(5_100).write(Write::set("a", "1"));
        Archiver::new(&store.open(OLD_KEY), &source).round(no_gap).unwrap();
        store.open(key).create(source.at(5_500), None).unwrap();
        assert_eq!(keys_at(&store.open(key), 5_000), expected);
    }
}

#[test]
fn latest_selects_the_newest_backup_if_a_longer_log_has_a_different_key() {
    for (key, expected_ms) in [(OLD_KEY, 30), (NEW_KEY, 20)] {
        let source = Cluster::new(1);
        let store = MemoryStore::default();
        store.open(OLD_KEY).create(source.at(10), None).unwrap();
        Archiver::new(&store.open(OLD_KEY), source.at(30)).round(no_gap).unwrap();
        store.open(key).create(source.at(20), None).unwrap();
        let restored = Cluster::new(1).restore_from(&store.open(key), Until::Latest);
        assert_eq!(restored.unwrap().time_ms, expected_ms);
    }
}

#[test]
fn archived_time_is_restorable_even_if_the_backup_clock_was_ahead() {
    for ahead_ms in [300, 3_600_000] {
        let source = Cluster::new(1);
        let repository = Repository::new(MemoryStore::default());
        repository.create(source.at(1_001 + ahead_ms), None).unwrap();
        let mut archiver = Archiver::new(&repository, source.at(1_001));
        let time_ms = archiver.round(|_| {}).unwrap();
        assert!(time_ms <= 1_301, "{time_ms}");
        assert_eq!(keys_at(&repository, time_ms), "");
    }
}

#[test]
fn future_dated_backup_is_not_treated_as_the_newest() {
    let source = Cluster::new(1);
    let repository = Repository::new(MemoryStore::default());
    repository.create(source.at(YEAR_3000_MS), Some("future")).unwrap();
    source.at(10).write(Write::set("a", "1"));
    repository.create(&source, Some("present")).unwrap();
    for until in [Until::Backup, Until::Latest] {
        let error = Cluster::new(1).restore_from(&repository, until).unwrap_err();
        assert!(error.to_string().contains("present has later writes"), "{error}");
    }
}

#[test]
fn rounds_with_a_fast_clock_do_not_hide_later_writes() {
    for wrong_ms in [86_400_000, YEAR_3000_MS] {
        let source = Cluster::new(1);
        let repository = Repository::new(MemoryStore::default());
        repository.create(source.at(10), None).unwrap();
        let mut archiver = Archiver::new(&repository, &source);
        for (key, written_ms, round_ms) in
            [("a", 20, wrong_ms), ("b", 30, wrong_ms + 9), ("c", 40, 45)]
        {
            source.at(written_ms).write(Write::set(key, "1"));
            source.at(round_ms);
            archiver.round(no_gap).unwrap();
        }
        assert_eq!([25, 35, 45].map(|time| keys_at(&repository, time)), ["a", "ab", "abc"]);
        assert_eq!(Cluster::restored(&repository, Until::Latest).existing("abc"), "abc");
    }
}

#[test]
fn round_with_a_slow_clock_does_not_lose_archived_writes() {
    let source = Cluster::new(1);
    let repository = Repository::new(MemoryStore::default());
    repository.create(source.at(10), None).unwrap();
    let mut archiver = Archiver::new(&repository, &source);
    for (key, time_ms) in [("a", 250_000), ("b", 500_000), ("c", 750_000)] {
        source.at(time_ms).write(Write::set(key, "1"));
        archiver.round(no_gap).unwrap();
    }
    source.at(20);
    archiver.round(no_gap).unwrap();
    assert_eq!(Cluster::restored(&repository, Until::Latest).existing("abc"), "abc");
}

#[test]
fn future_dated_log_is_not_treated_as_the_latest() {
    let source = Cluster::new(1);
    let repository = Repository::new(MemoryStore::default());
    repository.create(source.at(10), None).unwrap();
    Archiver::new(&repository, source.at(YEAR_3000_MS)).round(no_gap).unwrap();
    source.at(20).write(Write::set("a", "1"));
    repository.create(&source, None).unwrap();
    assert_eq!(Cluster::restored(&repository, Until::Latest).existing("a"), "a");
}

#[test]
fn archiver_fails_on_a_backup_with_a_different_key_and_does_not_supersede_it() {
    for (old, new) in [(OLD_KEY, NEW_KEY), (None, NEW_KEY), (OLD_KEY, None)] {
        let source = Cluster::new(1);
        let store = MemoryStore::default();
        let repository = store.open(old);
        let mut archiver = Archiver::new(&repository, source.at(10));
        archiver.round(|_| {}).unwrap();
        store.open(new).create(source.at(20), Some("new")).unwrap();
        for time in [30, 40] {
            source.at(time);
            assert!(
                matches!(archiver.round(no_gap), Err(Error::KeyChanged(name)) if name == "new")
            );
        }
        assert_eq!(Archiver::new(&store.open(new), &source).round(no_gap).unwrap(), 40);
        assert_eq!(store.open(new).verify(&Selection::default()).unwrap().name, "new");
    }
}

#[test]
fn archiver_detects_a_key_change_even_if_its_own_backup_is_newer() {
    let source = Cluster::new(1);
    let store = MemoryStore::default();
    let repository = store.open(OLD_KEY);
    let mut archiver = Archiver::new(&repository, &source);
    let meanwhile = |_: &Error| {
        store.open(NEW_KEY).create(source.at(10), None).unwrap();
        source.at(20);
    };
    archiver.round(meanwhile).unwrap();
    assert!(matches!(archiver.round(no_gap), Err(Error::KeyChanged(_))));
}

#[test]
fn new_archiver_makes_a_backup_with_its_own_key_even_on_retry() {
    let source = Cluster::new(1);
    let store = MemoryStore::default();
    store.open(OLD_KEY).create(source.at(10), None).unwrap();
    let repository = store.open(NEW_KEY);
    let mut archiver = Archiver::new(&repository, source.at(20));
    let wrong_key = |reason: &Error| assert!(matches!(reason, Error::Key(_)), "{reason}");
    store.lock().objects_max = Some(0);
    assert!(archiver.round(wrong_key).unwrap_err().is_transient());
    store.lock().objects_max = None;
    archiver.round(wrong_key).unwrap();
    archiver.round(no_gap).unwrap();
    assert!(repository.verify(&Selection::default()).unwrap().name.starts_with("gap-"));
}
