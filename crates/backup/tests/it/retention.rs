//! Tests which backups pruning deletes and which it must always keep.

use bytes::Bytes;
use flin_backup::{Archiver, Created, Maker, Repository, Retention, Selection, Store};
use flin_data::operation::Write;
use flin_storage::ids::PartitionId;

use crate::cluster::Cluster;
use crate::store::MemoryStore;

const DAY_MS: u64 = 24 * 3_600_000;
const WEEK_MS: u64 = 7 * DAY_MS;
const KEEP_ONE: Retention = Retention { count: 1, window_ms: None, now_ms: WEEK_MS };
const KEY: Option<&str> = Some("the right passphrase");
const OTHER_KEY: Option<&str> = Some("another passphrase");

fn series(name: &str) -> Maker {
    Maker { series: Some(name.to_owned()), ..Maker::default() }
}

/// A cluster that contains one key, together with its backup store.
struct Fixture {
    source: Cluster,
    store: MemoryStore,
}

impl Fixture {
    fn new() -> Self {
        let source = Cluster::new(1);
        source.write(Write::set("a", "1"));
        Fixture { source, store: MemoryStore::default() }
    }

    /// Creates a fixture with one backup for each of the given encryption keys. The backups' names
    /// and times are 1, 2 and so on.
    fn with_backups(keys: &[Option<&str>]) -> Self {
        let fixture = Fixture::new();
        for (time_ms, key) in (1..).zip(keys) {
            fixture.create(time_ms, *key);
        }
        fixture
    }

    /// Opens the store for the job `nightly`.
    fn open(&self, key: Option<&str>) -> Repository {
        Repository { maker: Some(series("nightly")), ..self.store.open(key) }
    }

    /// Creates a backup that is named after its time.
    fn create(&self, time_ms: u64, key: Option<&str>) -> Created {
        self.open(key).create(self.source.at(time_ms), Some(&time_ms.to_string())).unwrap()
    }

    fn prune(&self, key: Option<&str>) -> Vec<String> {
        self.open(key).prune(None, KEEP_ONE).unwrap()
    }

    /// Corrupts the backup taken at `time_ms` by emptying the objects in `dir`, or by deleting
    /// them if `removes` is set.
    fn damage(&self, time_ms: u64, dir: &str, removes: bool) {
        let objects = &mut self.store.lock().objects;
        objects.retain(|name, object| {
            let is_hit = name.contains(&format!("/data/{time_ms}-")) && name.contains(dir);
            if is_hit {
                object.clear();
            }
            !(is_hit && removes)
        });
    }
}

#[test]
fn pruning_spares_other_clusters_and_backups_that_may_be_running() {
    let fixture = Fixture::new();
    let store = &fixture.store;
    let repository = fixture.open(None);
    let other = fixture.create(1, None).backup.cluster_id;
    fixture.source.lock().id = 1;
    let [id, ..] = [2, 3, WEEK_MS].map(|time| fixture.create(time, None).backup.cluster_id);
    for begun in [4, WEEK_MS - 1] {
        store.put(&format!("{id}/data/{begun}-00/rows/part"), Bytes::new()).unwrap();
    }

    let retention = Retention { count: 2, ..KEEP_ONE };
    assert!(
        repository.prune(None, retention).unwrap_err().to_string().contains("several clusters")
    );
    assert_eq!(repository.prune(Some(id.clone()), retention).unwrap(), ["2"]);

    let dirs = store.list(&format!("{id}/data")).unwrap();
    let begun: Vec<u64> =
        dirs.iter().map(|id| id.split_once('-').unwrap().0.parse().unwrap()).collect();
    assert_eq!(begun, [3, WEEK_MS - 1, WEEK_MS]);
    repository.verify(&Selection::for_cluster(&other)).unwrap();
}

#[test]
fn cluster_with_unreadable_manifests_still_counts_as_another_cluster() {
    let fixture = Fixture::with_backups(&[None; 2]);
    fixture.source.lock().id = 1;
    let id = fixture.create(3, None).backup.cluster_id;
    fixture.store.put(&format!("{id}/3.json"), r#"{"format": 2}"#.into()).unwrap();
    let error = fixture.open(None).prune(None, KEEP_ONE).unwrap_err();
    assert!(error.to_string().contains("several clusters"), "{error}");
}

#[test]
fn new_backup_prunes_only_its_cluster_and_existing_backup_prunes_nothing() {
    let fixture = Fixture::with_backups(&[None; 2]);
    fixture.source.lock().id = 1;
    let [_, new, again] = [3, 4, 4].map(|time| fixture.create(time, None));
    let prune = |created| fixture.open(None).prune_after(created, KEEP_ONE).unwrap();
    assert_eq!([prune(&again), prune(&new)], [vec![], vec!["3"]]);
}

#[test]
fn corrupted_backups_do_not_displace_the_last_intact_one() {
    for (written, given) in [(None, None), (KEY, KEY), (KEY, None)] {
        for dir in ["/rows/", "/log/", "/users/"] {
            for removes in [false, true] {
                let fixture = Fixture::new();
                fixture.source.lock().users = Some(Vec::new());
                (1..=4).for_each(|time| drop(fixture.create(time, written)));
                (3..=4).for_each(|time| fixture.damage(time, dir, removes));
                assert_eq!(fixture.prune(given), ["1", "3"], "{given:?} {dir} {removes}");
            }
        }
    }
}

#[test]
fn pruning_keeps_the_last_backup_that_the_given_key_can_decrypt() {
    for (given, other) in [(KEY, OTHER_KEY), (KEY, None), (None, KEY)] {
        let fixture = Fixture::with_backups(&[given, given, other, other]);
        assert_eq!(fixture.prune(given), ["1", "3"], "{given:?} {other:?}");
    }
}

#[test]
fn nothing_is_deleted_if_no_backup_can_be_restored() {
    let damaged = Fixture::with_backups(&[KEY; 2]);
    let locked = Fixture::with_backups(&[OTHER_KEY; 2]);
    (1..=2).for_each(|time| damaged.damage(time, "/rows/", true));
    for fixture in [damaged, locked] {
        let store = &fixture.store;
        let before = store.lock().objects.clone();
        assert!(!fixture.open(KEY).prune(None, KEEP_ONE).unwrap_err().is_transient());
        assert!(store.lock().objects == before);
    }
}

#[test]
fn pruning_keeps_the_last_intact_non_empty_backup() {
    let fixture = Fixture::with_backups(&[None; 3]);
    fixture.damage(3, "/rows/", true);
    fixture.source.write_to(PartitionId(0), Write::Flush);
    let [_, created] = [4, 5].map(|time| fixture.create(time, None));
    let repository = fixture.open(None);
    assert_eq!(repository.prune_after(&created, KEEP_ONE).unwrap(), ["1", "3", "4"]);
    fixture.source.write(Write::set("a", "1"));
    assert_eq!(repository.prune_after(&fixture.create(6, None), KEEP_ONE).unwrap(), ["2", "5"]);
}

#[test]
fn future_dated_backup_does_not_cause_valid_or_running_backups_to_be_pruned() {
    let fixture = Fixture::with_backups(&[None; 3]);
    let id = fixture.create(9 * WEEK_MS, None).backup.cluster_id;
    let running = format!("{id}/data/4-00/rows/part");
    fixture.store.put(&running, Bytes::new()).unwrap();
    let deleted = fixture.open(None).prune(None, Retention { count: 2, ..KEEP_ONE });
    assert_eq!(deleted.unwrap(), ["1"]);
    assert!(fixture.store.get(&running).unwrap().is_some());
}

#[test]
fn backup_with_the_latest_writes_is_kept_even_if_its_clock_was_behind() {
    let fixture = Fixture::new();
    for time in [20, 30, 10] {
        fixture.source.write(Write::set("a", "1"));
        fixture.create(time, None);
    }
    assert_eq!(fixture.prune(None), ["20"]);
}

#[test]
fn new_backup_is_kept_and_the_retention_window_holds_despite_clock_skew() {
    let fixture = Fixture::new();
    let [.., created] = [20, 30, 10].map(|time| fixture.create(time, None));
    let repository = fixture.open(None);
    let window = Retention { count: 0, window_ms: Some(DAY_MS), now_ms: WEEK_MS };
    assert_eq!(repository.prune_after(&created, window).unwrap(), [""; 0]);
    assert_eq!(repository.prune_after(&created, KEEP_ONE).unwrap(), ["20"]);
}

#[test]
fn backup_of_an_empty_cluster_is_kept_if_its_log_has_the_only_copy_of_the_data() {
    let fixture = Fixture { source: Cluster::new(1), store: MemoryStore::default() };
    let source = &fixture.source;
    let repository = fixture.open(None);
    for (time_ms, keys) in [(10, &["a", "b"][..]), (20, &[]), (30, &[])] {
        fixture.create(time_ms, None);
        keys.iter().for_each(|key| _ = source.write(Write::set(*key, "1")));
        source.at(time_ms + 1).write_to(PartitionId(0), Write::Flush);
        Archiver::new(&repository, source).round(|gap| panic!("{gap}")).unwrap();
    }
    assert_eq!(fixture.prune(None), ["20"]);
}

#[test]
fn job_prunes_only_its_own_backups_and_those_of_the_archiver() {
    const UNNAMED: &str = "20260301-030000-0a0b0c";
    const GAP: &str = "gap-20260301-040000-0a0b0c";
    let keeping = |count| Some(Maker { count: Some(count), ..Maker::default() });

    for (job, expected) in [
        (Some(series("nightly")), vec![GAP, "nightly"]),
        (Some(Maker { count: Some(9), ..series("weekly") }), vec![GAP, "weekly"]),
        (keeping(1), vec![GAP, "keep-1"]),
        (keeping(2), vec![GAP]),
        (None, vec![UNNAMED, GAP, "keep-1", "keep-30"]),
    ] {
        let fixture = Fixture::new();
        let open = |maker| Repository { maker, ..fixture.store.open(None) };
        let earlier = [
            (UNNAMED, None),
            (GAP, None),
            ("before-migration", None),
            ("gap-analysis", None),
            ("nightly", Some(series("nightly"))),
            ("weekly", Some(series("weekly"))),
            ("keep-1", keeping(1)),
            ("keep-30", keeping(30)),
        ];
        for (time_ms, (name, maker)) in (1..).zip(earlier) {
            open(maker).create(fixture.source.at(time_ms), Some(name)).unwrap();
        }

        let repository = open(job.clone());
        repository.create(fixture.source.at(20), None).unwrap();
        assert_eq!(repository.prune(None, KEEP_ONE).unwrap(), expected, "{job:?}");
    }
}

#[test]
fn log_is_kept_while_it_is_in_the_window_of_another_job() {
    let fixture = Fixture::new();
    let maker = Some(Maker { window_ms: Some(2 * DAY_MS), ..series("weekly") });
    let weekly = Repository { maker, ..fixture.store.open(None) };
    for day in [1, 4, 6] {
        fixture.create(day * DAY_MS, None);
        let source = fixture.source.at((day + 1) * DAY_MS + 1);
        Archiver::new(&fixture.store.open(None), source).round(|gap| panic!("{gap}")).unwrap();
    }
    weekly.create(fixture.source.at(WEEK_MS), None).unwrap();
    assert_eq!(fixture.prune(None), [DAY_MS.to_string()]);

    let later = Retention { now_ms: 2 * WEEK_MS, ..KEEP_ONE };
    assert_eq!(fixture.open(None).prune(None, later).unwrap(), [(4 * DAY_MS).to_string()]);
}

#[test]
fn pruning_deletes_only_old_takeover_requests() {
    let fixture = Fixture::new();
    let id = fixture.create(WEEK_MS, None).backup.cluster_id;
    let names = [DAY_MS, WEEK_MS].map(|time_ms| format!("{id}.{time_ms}.5"));
    for name in &names {
        fixture.store.put(&format!("{id}/takeover/{name}"), Bytes::new()).unwrap();
    }
    fixture.prune(None);
    assert_eq!(fixture.store.list(&format!("{id}/takeover")).unwrap(), names[1..]);
}
