//! Tests standbys with archives that continue in another log, have gaps, or are the wrong archive
//! altogether.

use std::path::Path;

use flin_backup::{Archiver, Error, Follower, Round, Selection, Until};
use flin_data::operation::Write;

use super::{Regions, catch_up, follow, follower};
use crate::cluster::Cluster;
use crate::store::MemoryStore;
use crate::transactions::steps;

/// Returns regions whose standby has caught up to 10 ms and contains key `a`.
fn following() -> Regions {
    let regions = Regions::new();
    regions.set_and_archive("a", 10);
    regions.follow();
    regions
}

fn assert_standby_time_unchanged(regions: &Regions, error: &Error, cause: &str) {
    assert!(error.to_string().contains(cause), "{error}");
    assert_eq!((regions.promote(), regions.standby.existing("abc")), (10, "a".into()));
}

fn lose_the_chunk_with_b(regions: &Regions) {
    regions.set_and_archive("b", 20);
    regions.set_and_archive("c", 30);
    regions.store.lock().objects.retain(|name, _| !name.ends_with("-20"));
}

#[test]
fn standby_switches_to_the_log_of_a_new_backup_without_loading_its_snapshots() {
    let regions = following();
    let source = &regions.source;
    let mut follower = regions.follower();
    let mut archiver = Archiver::new(&regions.repository, source);
    archiver.round(|gap| panic!("{gap}")).unwrap();
    source.at(20).write(Write::set("b", "1"));
    regions.repository.create(source.at(25), None).unwrap();
    regions.store.lock().objects.retain(|name, _| !name.contains("/rows/"));
    follow(&mut follower);

    for (key, time_ms) in [("c", 30), ("d", 40)] {
        source.at(time_ms).write(Write::set(key, "1"));
        archiver.round(|gap| panic!("{gap}")).unwrap();
    }
    follow(&mut follower);
    assert_eq!((follower.reloaded_because(), regions.promote()), (None, 40));
    assert_eq!(regions.standby.rows(), source.rows());
}

#[test]
fn gap_leaves_the_standby_unchanged() {
    let regions = following();
    lose_the_chunk_with_b(&regions);
    let mut follower = regions.follower();
    let error = follower.round().unwrap_err();
    assert_eq!(follower.moment().unwrap().time_ms, 10);
    assert_standby_time_unchanged(&regions, &error, "a chunk is missing");
}

#[test]
fn standby_applies_the_checkpoints_before_a_gap() {
    let regions = following();
    regions.set_and_archive("d", 15);
    lose_the_chunk_with_b(&regions);
    catch_up(&mut regions.follower()).unwrap_err();
    assert_eq!(regions.promote_and_compare("before the gap"), 15);
}

#[test]
fn standby_reloads_from_a_newer_backup_after_a_gap_and_reports_it() {
    let regions = following();
    lose_the_chunk_with_b(&regions);
    regions.repository.create(regions.source.at(35), None).unwrap();
    regions.archive_at(36);
    let mut follower = regions.follower();
    follow(&mut follower);
    assert!(follower.reloaded_because().unwrap().contains("a chunk is missing"));

    // A transaction that creates its keys must find the same removal stamps as on the source.
    steps(&regions.source, 1, ["{a}new", "{b}new"]).iter().for_each(|(partition, write)| {
        regions.source.write_to(*partition, write.clone());
    });
    regions.archive_at(40);
    follow(&mut follower);
    assert_eq!(regions.promote_and_compare("begun again"), 40);
}

#[test]
fn standby_does_not_reload_from_a_corrupted_backup_or_for_a_forced_promotion() {
    for is_damaged in [true, false] {
        let regions = following();
        lose_the_chunk_with_b(&regions);
        regions.repository.create(regions.source.at(35), None).unwrap();
        regions.archive_at(36);
        let error = if is_damaged {
            regions.store.lock().objects.retain(|name, _| !name.contains("/rows/0001"));
            regions.follower().round().unwrap_err()
        } else {
            catch_up(&mut regions.follower()).unwrap_err()
        };
        assert_standby_time_unchanged(&regions, &error, "is missing");
    }
}

#[test]
fn standby_reloads_if_retention_or_a_recovery_removed_its_log() {
    for is_recovered in [false, true] {
        let regions = following();
        let [first] =
            regions.repository.list(&Selection::default()).unwrap().backups.try_into().unwrap();
        if is_recovered {
            regions.source.lock().term += 1;
        } else {
            regions.source.write(Write::set("b", "1"));
        }
        regions.repository.create(regions.source.at(20), None).unwrap();
        regions.repository.delete(None, &first.name).unwrap();
        regions.set_and_archive("c", 30);

        let mut follower = regions.follower();
        follow(&mut follower);
        let cause = if is_recovered { "recovered" } else { "retention deleted it" };
        let reason = follower.reloaded_because().unwrap();
        assert!(reason.contains(cause) && !reason.contains("damaged"), "{reason}");
        assert_eq!(regions.promote_and_compare("without its log"), 30);
    }
}

#[test]
fn reload_continues_with_the_same_source_if_the_store_has_other_clusters() {
    let regions = following();
    regions.repository.create(Cluster::new(2).with_id(9).at(50), None).unwrap();
    lose_the_chunk_with_b(&regions);
    regions.repository.create(regions.source.at(35), None).unwrap();
    regions.archive_at(36);

    // The follower that discards the data is not the one that loads the backup.
    assert_eq!(regions.follower().round().unwrap(), Round::Advanced);
    regions.follow();
    assert_eq!((regions.promote(), regions.standby.existing("abc")), (36, "abc".into()));
}

#[test]
fn standby_keeps_its_data_until_a_late_object_of_the_new_backup_arrives() {
    let regions = following();
    lose_the_chunk_with_b(&regions);
    let old = regions.store.lock().objects.clone();
    regions.repository.create(regions.source.at(35), None).unwrap();
    regions.archive_at(36);

    let mut store = regions.store.lock();
    let is_late = |name: &&String| name.contains("/rows/") && !old.contains_key(*name);
    let name = store.objects.keys().find(is_late).unwrap().clone();
    let object = store.objects.remove(&name).unwrap();
    drop(store);

    let mut follower = regions.follower();
    assert!(follower.round().unwrap_err().to_string().contains("it is missing"));
    assert_eq!(follower.moment().unwrap().time_ms, 10);

    regions.store.lock().objects.insert(name, object);
    assert!((0..10_000).any(|_| follower.round().is_ok()), "the backup is never read again");
    follow(&mut follower);
    assert_eq!(regions.promote_and_compare("late object"), 36);
}

#[test]
fn standby_keeps_its_data_if_the_scratch_directory_is_unusable() {
    let regions = following();
    lose_the_chunk_with_b(&regions);
    regions.repository.create(regions.source.at(35), None).unwrap();
    regions.archive_at(36);

    let scratch = Path::new("/dev/null");
    let mut follower = Follower::new(&regions.repository, None, (&regions.standby, None), scratch);
    assert_standby_time_unchanged(&regions, &follower.round().unwrap_err(), "scratch");
}

#[test]
fn backup_that_no_archiver_reaches_is_named_and_loaded_once_it_is_far_ahead() {
    let regions = following();
    let mut follower = regions.follower();
    regions.source.at(20).write(Write::set("b", "1"));
    regions.repository.create(regions.source.at(60_000), Some("soon")).unwrap();
    follow(&mut follower);
    assert_eq!(follower.moment().unwrap().time_ms, 10);
    assert_eq!(follower.newer_backup().unwrap().name, "soon");

    regions.repository.create(regions.source.at(3_600_000), None).unwrap();
    follow(&mut follower);
    assert_eq!(follower.newer_backup(), None);
    assert_eq!((regions.promote(), regions.standby.existing("ab")), (3_600_000, "ab".into()));
}

#[test]
fn wrong_passphrase_for_the_older_log_is_reported_instead_of_the_gap_that_it_leaves() {
    let regions = following();
    regions.set_and_archive("b", 20);
    let encrypted = regions.store.open(Some("the new passphrase"));
    encrypted.create(regions.source.at(25), None).unwrap();
    Archiver::new(&encrypted, regions.source.at(30)).round(|gap| panic!("{gap}")).unwrap();

    let error = catch_up(&mut follower(&encrypted, &regions.standby)).unwrap_err();
    assert!(matches!(error, Error::Key(_)), "{error}");
}

/// Rolls the source back to its state before `a` existed, then writes that key `count` times.
fn roll_back(regions: &mut Regions, count: usize) {
    let partitions = regions.source.lock().partitions.len();
    regions.source = Cluster::new(partitions.try_into().unwrap());
    for _ in 0..count {
        regions.source.at(20).write(Write::set("a", "another history"));
    }
}

#[test]
fn standby_reloads_after_a_source_rollback_regardless_of_the_source_position() {
    // The new backup starts before, at or after the standby's position.
    for (before, after) in [(0, 1), (0, 3), (1, 0), (1, 2), (3, 0)] {
        let mut regions = following();
        roll_back(&mut regions, before);
        regions.repository.create(regions.source.at(25), None).unwrap();
        for _ in 0..after {
            regions.source.at(28).write(Write::Append { key: "a".into(), value: "!".into() });
        }
        regions.archive_at(30);

        let mut follower = regions.follower();
        follow(&mut follower);
        assert!(follower.reloaded_because().is_some(), "{before} {after}");
        assert_eq!(regions.promote(), 30);
        assert_eq!(regions.standby.rows(), regions.source.rows());
    }
}

#[test]
fn archiver_detects_a_rollback_even_if_the_log_reached_the_same_index_again() {
    // The diverging write is newer than the original, older, or from the same millisecond.
    for time_ms in [20, 5, 10] {
        assert_eq!(crate::forks::gaps_after_rollback(time_ms), 1, "{time_ms}");
    }
}

#[test]
fn log_forked_by_two_copies_of_a_cluster_fails_verify_and_restore() {
    let regions = Regions::new();
    let partitions = regions.source.lock().partitions.len();
    let copy = Cluster::new(partitions.try_into().unwrap());
    let mut archivers =
        [&regions.source, &copy].map(|source| Archiver::new(&regions.repository, source));
    for archiver in &mut archivers {
        archiver.round(|gap| panic!("{gap}")).unwrap();
    }

    // The first writer gets further ahead than the second.
    for (archiver, source, times_ms) in [(0, &regions.source, &[10, 11][..]), (1, &copy, &[20])] {
        for time_ms in times_ms {
            source.at(*time_ms).write(Write::set("a", time_ms.to_string()));
        }
        archivers[archiver].round(|gap| panic!("{gap}")).unwrap();
    }

    let verified = regions.repository.verify(&Selection::default()).map(drop);
    let restored = Cluster::new(2).restore_from(&regions.repository, Until::Latest).map(drop);
    for error in [verified.unwrap_err(), restored.unwrap_err()] {
        assert!(error.to_string().contains("two copies of the cluster"), "{error}");
    }
}

#[test]
fn wrong_passphrase_wrong_cluster_and_newer_version_are_reported_and_change_nothing() {
    for cause in ["is not encrypted", "no backup of cluster", "use a newer version"] {
        let regions = following();
        let repository = match cause {
            "is not encrypted" => {
                regions.set_and_archive("b", 20);
                regions.store.open(Some("a wrong passphrase"))
            }
            "no backup of cluster" => {
                let other = MemoryStore::default().open(None);
                other.create(Cluster::new(2).with_id(9).at(50), None).unwrap();
                other
            }
            _ => {
                let mut store = regions.store.lock();
                let manifest = store.objects.keys().find(|name| name.ends_with(".json")).unwrap();
                let newer = manifest.replace(".json", "-newer.json");
                store.objects.insert(newer, r#"{"format": 99}"#.into());
                regions.store.open(None)
            }
        };

        let error = follower(&repository, &regions.standby).round().unwrap_err();
        assert_standby_time_unchanged(&regions, &error, cause);
    }
}

#[test]
fn cluster_with_keys_or_different_partitions_cannot_become_a_standby() {
    let regions = Regions::new();
    regions.standby.write(Write::set("a", "own"));
    assert!(regions.follower().round().unwrap_err().to_string().contains("in use"));
    assert_eq!(regions.standby.write(Write::set("b", "own")), flin_data::operation::Reply::Ok);

    let larger = Cluster::new(3).with_id(9);
    let error = follower(&regions.repository, &larger).round().unwrap_err();
    assert!(error.to_string().contains("needs the same 2 partitions"), "{error}");
}

#[test]
fn long_archive_takes_several_rounds_and_a_lagging_second_archiver_leaves_no_gap() {
    let regions = Regions::new();
    let [mut ahead, mut behind] =
        [(); 2].map(|()| Archiver::new(&regions.repository, &regions.source));
    let archive = |archiver: &mut Archiver<'_>, times: std::ops::Range<u64>| {
        for time_ms in times {
            regions.source.at(time_ms).write(Write::Increment { key: "a".into(), by: 1 });
            archiver.round(|gap| panic!("{gap}")).unwrap();
        }
    };

    archive(&mut behind, 1..2);
    archive(&mut ahead, 2..40);
    let mut follower = regions.follower();
    assert_eq!(
        [(); 3].map(|()| follower.round().unwrap()),
        [Round::Advanced, Round::Advanced, Round::Idle]
    );

    archive(&mut behind, 40..90);
    follow(&mut follower);
    assert_eq!(regions.promote(), 89);
    assert_eq!(regions.standby.rows(), regions.source.rows());
}

#[test]
fn standby_below_the_level_of_its_source_waits_and_then_continues_without_reloading() {
    let source = Cluster::new(2);
    source.set_levels(4, 4);
    let regions = Regions::of(source);
    regions.standby.set_levels(4, 4);
    let mut follower = regions.follower();
    follow(&mut follower);

    // The second backup is the last checkpoint before the source finalizes its upgrade.
    regions.set_and_archive("a", 10);
    let mut archiver = Archiver::new(&regions.repository, &regions.source);
    archiver.round(|gap| panic!("{gap}")).unwrap();
    regions.repository.create(regions.source.at(20), None).unwrap();
    regions.source.set_levels(5, 5);
    regions.source.at(30).write(Write::set("b", "1"));
    archiver.round(|gap| panic!("{gap}")).unwrap();

    let error = catch_up(&mut follower).unwrap_err();
    assert!(error.to_string().contains("feature level 5: upgrade the standby"), "{error}");
    follower.round().unwrap_err();
    assert_eq!(follower.moment().map(|moment| moment.time_ms), Some(20));

    regions.standby.set_levels(5, 5);
    follow(&mut follower);
    assert_eq!(follower.reloaded_because(), None);
    assert_eq!(regions.promote_and_compare("finalized"), 30);
    assert_eq!(regions.standby.existing("ab"), "ab");
}

#[test]
fn standby_keeps_its_data_while_its_leaders_have_not_heard_of_the_finalization() {
    let source = Cluster::new(2);
    source.set_levels(5, 5);
    let regions = Regions::of(source);
    regions.standby.set_levels(5, 5);
    regions.set_and_archive("a", 10);
    let mut follower = regions.follower();
    follow(&mut follower);

    regions.source.set_levels(6, 6);
    regions.set_and_archive("b", 20);
    regions.standby.set_levels(6, 5);
    let error = follower.round().unwrap_err();
    assert!(error.is_transient(), "{error}");

    regions.standby.set_levels(6, 6);
    follow(&mut follower);
    assert_eq!(follower.reloaded_because(), None);
    assert_eq!(regions.promote_and_compare("finalized"), 20);
    assert_eq!(regions.standby.existing("ab"), "ab");
}
