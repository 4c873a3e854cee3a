//! Tests that a planned switchover leaves at most one cluster that accepts writes.

use flin_backup::{
    Arbiter, Archiver, Follower, Repository, Round, Switchover, force_resume, name_successor,
};
use flin_data::operation::{Reply, Write};
use flin_data::standby::StandbyWrite::{Demote, Resume};
use flin_storage::ids::{ClusterId, PartitionId};

use super::{Regions, apply, catch_up, follow, follower};
use crate::cluster::Cluster;

const BOTH: &[u16] = &[0, 1];

fn id(cluster: &Cluster) -> ClusterId {
    ClusterId(cluster.lock().id)
}

/// Returns whether any partition of `cluster` accepts writes.
fn accepts_writes(cluster: &Cluster) -> bool {
    let accepts = |(partition, key): (u16, &'static str)| {
        cluster.write_to(PartitionId(partition), Write::set(key, "probe")) == Reply::Ok
    };
    [(0, "{b}probe"), (1, "{a}probe")].into_iter().any(accepts)
}

/// Runs one round of the source's archiver process.
fn archive(repository: &Repository, source: &Cluster) {
    Arbiter::new(repository, source).round(&id(source).to_string()).unwrap();
    source.lock().now_ms += 10;
    Archiver::new(repository, source).round(|gap| panic!("{gap}")).unwrap();
}

/// Follows the archive to its end, and asks to take over.
fn request(follower: &mut Follower<'_>) -> flin_backup::Result<Switchover> {
    while follower.round()? == Round::Advanced {}
    follower.request_takeover()
}

/// Returns regions whose source is demoted, and whose standby has asked to take over.
fn requested() -> Regions {
    let regions = Regions::new();
    regions.source.write(Write::set("a", "1"));
    apply(&regions.source, BOTH, &Demote);
    archive(&regions.repository, &regions.source);
    assert_eq!(request(&mut regions.follower()).unwrap(), Switchover::AwaitsConsent);
    regions
}

/// Returns regions whose standby has taken over, and a second standby of the old source.
fn switched() -> (Regions, Cluster) {
    let regions = requested();
    let second = Cluster::new(2).with_id(9);
    follow(&mut follower(&regions.repository, &second));
    archive(&regions.repository, &regions.source);
    assert_eq!(request(&mut regions.follower()).unwrap(), Switchover::Ready);
    regions.promote();
    (regions, second)
}

/// Runs every sequence of three events, after two standbys have asked to take over.
#[test]
fn no_order_of_undos_demotions_and_requests_leaves_two_writable_clusters() {
    const EVENTS: u32 = 5;
    let mut promotions = 0;

    for sequence in 0..EVENTS.pow(3) {
        let regions = requested();
        let Regions { source, repository, standby, .. } = &regions;
        let second = Cluster::new(2).with_id(9);
        request(&mut follower(repository, &second)).unwrap();

        let events: Vec<_> = (0..3).map(|step| sequence / EVENTS.pow(step) % EVENTS).collect();
        for event in &events {
            match event {
                0 => apply(source, BOTH, &Resume),
                1 => apply(source, BOTH, &Demote),
                2 => archive(repository, source),
                _ => {
                    let mut follower =
                        follower(repository, if *event == 3 { standby } else { &second });
                    if matches!(request(&mut follower), Ok(Switchover::Ready)) {
                        follower.promote().unwrap();
                        promotions += 1;
                    }
                }
            }

            let writable = [source, standby, &second].into_iter().filter(|c| accepts_writes(c));
            assert!(writable.count() <= 1, "{events:?}");
        }
    }
    assert!(promotions > 0);
}

#[test]
fn undo_before_the_consent_wins_and_the_old_request_does_not_apply_to_the_next_demotion() {
    let regions = requested();
    apply(&regions.source, BOTH, &Resume);
    regions.source.write(Write::set("b", "1"));
    apply(&regions.source, BOTH, &Demote);
    archive(&regions.repository, &regions.source);

    let mut follower = regions.follower();
    assert_eq!(request(&mut follower).unwrap(), Switchover::AwaitsConsent);
    archive(&regions.repository, &regions.source);
    assert_eq!(request(&mut follower).unwrap(), Switchover::Ready);
    regions.promote_and_compare("second demotion");
    assert_eq!(regions.standby.existing("ab"), "ab");
}

#[test]
fn late_undo_of_one_partition_delays_the_takeover_until_that_partition_is_demoted_again() {
    let regions = requested();
    let mut follower = regions.follower();
    apply(&regions.source, &[1], &Resume);
    regions.source.write(Write::set("{a}late", "1"));
    archive(&regions.repository, &regions.source);
    assert_eq!(request(&mut follower).unwrap(), Switchover::AwaitsDemotion);

    apply(&regions.source, BOTH, &Demote);
    archive(&regions.repository, &regions.source);
    request(&mut follower).unwrap();
    archive(&regions.repository, &regions.source);
    assert_eq!(request(&mut follower).unwrap(), Switchover::Ready);
    regions.promote();
    assert_eq!(regions.standby.rows(), regions.source.rows());
}

#[test]
fn source_that_has_handed_over_reopens_only_by_force() {
    let (regions, _) = switched();
    apply(&regions.source, BOTH, &Resume);
    assert!(!accepts_writes(&regions.source));

    force_resume(&regions.source).unwrap();
    assert!(accepts_writes(&regions.source));
    regions.source.assert_follower_agrees();
}

#[test]
fn plain_follower_finishes_a_takeover_only_if_its_standby_asked_for_it() {
    let regions = requested();
    archive(&regions.repository, &regions.source);
    let mut follower = regions.follower();
    follow(&mut follower);
    assert_eq!(follower.round().unwrap(), Round::Promoted);

    regions.store.lock().objects.retain(|name, _| !name.contains("/takeover/"));
    assert_eq!(follower.round().unwrap(), Round::Idle);
}

#[test]
fn second_attempt_at_a_switchover_succeeds_in_a_store_that_replaces_no_object() {
    let regions = Regions::new();
    regions.store.lock().is_write_once = true;
    let mut follower = regions.follower();
    assert_eq!(request(&mut follower).unwrap(), Switchover::AwaitsDemotion);

    for _ in 0..2 {
        apply(&regions.source, BOTH, &Resume);
        apply(&regions.source, BOTH, &Demote);
        archive(&regions.repository, &regions.source);
        assert_eq!(request(&mut follower).unwrap(), Switchover::AwaitsConsent);
        assert_eq!(follower.request_problem(), None);
    }
    archive(&regions.repository, &regions.source);
    assert_eq!(request(&mut follower).unwrap(), Switchover::Ready);
}

#[test]
fn request_is_also_written_and_granted_in_the_form_of_the_last_release() {
    let regions = requested();
    let only_object = format!("{}/takeover/{}", id(&regions.source), id(&regions.standby));
    let is_kept = |name: &String| !name.contains("/takeover/") || *name == only_object;
    regions.store.lock().objects.retain(|name, _| is_kept(name));

    archive(&regions.repository, &regions.source);
    assert_eq!(request(&mut regions.follower()).unwrap(), Switchover::Ready);
}

#[test]
fn standby_that_cannot_write_says_so_and_takes_over_once_the_source_names_it() {
    let regions = Regions::new();
    regions.store.lock().objects_max = Some(0);
    let mut follower = regions.follower();
    assert_eq!(request(&mut follower).unwrap(), Switchover::AwaitsDemotion);
    let command = format!("flin cluster demote --to {}", id(&regions.standby));
    assert!(follower.request_problem().unwrap().contains(&command));
    regions.store.lock().objects_max = None;

    name_successor(&regions.source, id(&regions.standby)).unwrap_err();
    apply(&regions.source, BOTH, &Demote);
    name_successor(&regions.source, id(&regions.standby)).unwrap();
    let error = name_successor(&regions.source, ClusterId(9)).unwrap_err();
    assert!(error.to_string().contains("already taken over"), "{error}");

    archive(&regions.repository, &regions.source);
    assert_eq!(request(&mut follower).unwrap(), Switchover::Ready);
}

#[test]
fn second_standby_names_the_successor_and_follows_it_once_it_has_a_backup() {
    let (regions, second) = switched();
    let mut follower = follower(&regions.repository, &second);
    let error = request(&mut follower).unwrap_err();
    assert!(error.to_string().contains("back that cluster up"), "{error}");
    assert_eq!(follower.successor(), Some(id(&regions.standby)));
    assert!(follower.moment().is_some());

    regions.standby.at(100).write(Write::set("b", "1"));
    regions.repository.create(&regions.standby, None).unwrap();
    assert_eq!(request(&mut follower).unwrap(), Switchover::AwaitsDemotion);
    assert!(follower.reloaded_because().unwrap().contains("has taken over"));
    follower.promote().unwrap();
    assert_eq!(second.existing("ab"), "ab");
}

#[test]
fn forced_promotion_is_rejected_once_the_successor_has_a_backup() {
    let (regions, second) = switched();
    let mut follower = follower(&regions.repository, &second);
    catch_up(&mut follower).unwrap();
    follower.prepare_forced_takeover().unwrap();

    regions.repository.create(regions.standby.at(100), Some("later")).unwrap();
    let error = follower.prepare_forced_takeover().unwrap_err();
    assert!(error.to_string().contains("its backup later has later data"), "{error}");
}

#[test]
fn forced_promotion_makes_a_demoted_source_hand_over() {
    let regions = Regions::new();
    apply(&regions.source, BOTH, &Demote);
    archive(&regions.repository, &regions.source);
    let mut follower = regions.follower();
    follow(&mut follower);
    follower.prepare_forced_takeover().unwrap();
    follower.promote().unwrap();
    assert!(follower.has_succeeded_demotion().unwrap());

    archive(&regions.repository, &regions.source);
    apply(&regions.source, BOTH, &Resume);
    assert!(!accepts_writes(&regions.source));
}

#[test]
fn old_source_follows_its_successor_rather_than_a_standby_promoted_for_a_rehearsal() {
    let (regions, second) = switched();
    follower(&regions.repository, &second).promote().unwrap();
    regions.standby.write(Write::set("b", "1"));
    regions.repository.create(regions.standby.at(100), None).unwrap();
    regions.repository.create(second.at(200), None).unwrap();

    let mut old = follower(&regions.repository, &regions.source);
    follow(&mut old);
    assert_eq!(old.promote().unwrap().cluster_id, id(&regions.standby).to_string());
    assert_eq!(regions.source.existing("ab"), "ab");
}

#[test]
fn recreated_successor_does_not_take_over_again_with_the_old_data() {
    let (regions, _) = switched();
    regions.repository.create(regions.standby.at(100), None).unwrap();

    let recreated = Cluster::new(2).with_id(id(&regions.standby).0);
    let error = request(&mut follower(&regions.repository, &recreated)).unwrap_err();
    assert!(error.to_string().contains("already taken over"), "{error}");
}

#[test]
fn source_at_level_4_is_only_succeeded_by_force() {
    let source = Cluster::new(2);
    source.set_levels(4, 4);
    let regions = Regions::of(source);
    let second = Cluster::new(2).with_id(9);
    apply(&regions.source, BOTH, &Demote);
    regions.archive_at(10);

    let [mut first, mut late] =
        [&regions.standby, &second].map(|standby| follower(&regions.repository, standby));
    follow(&mut late);
    follow(&mut first);
    assert_eq!(first.request_takeover().unwrap(), Switchover::AwaitsConsent);
    assert!(first.request_problem().unwrap().contains("finalize its upgrade"));

    first.promote().unwrap();
    regions.repository.create(regions.standby.at(20), None).unwrap();
    for error in [late.round().unwrap_err(), late.request_takeover().unwrap_err()] {
        assert!(error.to_string().contains("has taken over"), "{error}");
    }
}
