//! Tests standby promotion with transactions in flight, with killed followers, and in a planned
//! switchover.

use flin_backup::{Error, Follower, Round, Switchover, Until};
use flin_data::keys::PartitionState;
use flin_data::operation::{Read, Refusal, Reply, Write};
use flin_data::standby::StandbyWrite;
use flin_storage::ids::PartitionId;

use super::{Regions, apply, follow, follower};
use crate::cluster::{Cluster, RESTRICTING_RULES, put_field, restricted_default, user};
use crate::transactions::{
    alternating_steps, cluster_to_flush, flush_steps, rename_steps, run_step, steps,
};

#[test]
fn transaction_is_atomic_at_any_cut_even_if_clock_skew_delays_it_for_rounds() {
    for steps_before_cut in (0..4).flat_map(|first| (0..4).map(move |second| [first, second])) {
        let regions = Regions::new();
        for (number, step) in steps(&regions.source, 1, ["a", "b"]).iter().enumerate() {
            run_step(
                regions.source.at(if number / 2 < steps_before_cut[number % 2] { 10 } else { 30 }),
                step,
            );
        }
        for time_ms in [20, 21] {
            regions.archive_at(time_ms);
            regions.follow();
        }
        assert_eq!(regions.promote_and_compare(&format!("{steps_before_cut:?}")), 21);
        assert_eq!(
            regions.standby.existing("ab"),
            if steps_before_cut.contains(&0) { "" } else { "ab" }
        );
    }
}

#[test]
fn flush_is_atomic_at_any_snapshot_and_cut_position() {
    for (in_snapshots, cut) in [(0, 1), (0, 2), (0, 3), (1, 5), (3, 4), (3, 8)] {
        let source = cluster_to_flush();
        let steps = flush_steps(2);
        steps[..in_snapshots].iter().for_each(|step| run_step(&source, step));
        let regions = Regions::of(source);
        regions.follow();
        steps[in_snapshots..cut].iter().for_each(|step| run_step(&regions.source, step));
        regions.archive_at(10);
        regions.follow();
        regions.promote_and_compare(&format!("{in_snapshots} and {cut} steps"));
        assert_eq!(regions.standby.rows().len(), if cut == 1 { 2_002 } else { 2 });
    }
}

#[test]
fn paged_rename_leaves_no_staged_elements() {
    for (in_snapshots, cut) in [(0, 3), (3, 5), (5, 8), (5, 12)] {
        let source = Cluster::new(2);
        ["1", "2"].into_iter().for_each(|field| drop(source.write(put_field("a", field))));
        alternating_steps(0, Vec::new()).iter().for_each(|step| run_step(&source, step));
        let (steps, committed) = rename_steps(&source);
        steps[..in_snapshots].iter().for_each(|step| run_step(&source, step));
        let regions = Regions::of(source);

        steps[in_snapshots..cut].iter().for_each(|step| run_step(&regions.source, step));
        regions.archive_at(10);
        regions.follow();
        regions.promote_and_compare(&format!("{in_snapshots} and {cut} steps"));
        assert_eq!(regions.standby.existing("ab"), if cut < committed { "a" } else { "b" });
    }
}

/// Writes and archives a value that spans several pieces of the staged log, a transaction that has
/// committed in only one partition, and a user.
fn write_and_archive(regions: &Regions) {
    regions.source.at(10).write(Write::set("{a}long", vec![7; 600_000]));
    regions.source.write(Write::Increment { key: "c".into(), by: 1 });
    steps(&regions.source, 1, ["a", "b"])[..3]
        .iter()
        .for_each(|step| run_step(&regions.source, step));
    regions.source.lock().users = Some(vec![user("shop", "+get")]);
    regions.archive_at(20);
}

#[test]
fn follower_and_promotion_survive_a_kill_at_every_step() {
    let mut moments = Vec::new();
    for steps_left in 0.. {
        let regions = Regions::new();
        regions.follow();
        write_and_archive(&regions);

        regions.standby.lock().restore_writes_left = Some(steps_left);
        let mut follower = regions.follower();
        let result = follower.round().and_then(|_| follower.promote());
        regions.standby.lock().restore_writes_left = None;

        let time_ms = regions.promote_and_compare(&format!("killed after {steps_left} steps"));
        assert_eq!(regions.standby.lock().users.is_some(), time_ms == 20);
        moments.push(time_ms);
        match result {
            Ok(_) => break,
            Err(error) => assert!(matches!(error, Error::Cancelled), "{error}"),
        }
    }
    assert!(moments.is_sorted() && moments[0] == 0 && moments.ends_with(&[20; 9]), "{moments:?}");
}

#[test]
fn follower_resumes_after_a_kill_at_every_step_of_its_load_and_first_round() {
    for steps_left in 0.. {
        let source = Cluster::new(2);
        ["a", "b"].into_iter().for_each(|key| drop(source.write(put_field(key, "old"))));
        let regions = Regions::of(source);
        write_and_archive(&regions);

        regions.standby.lock().restore_writes_left = Some(steps_left);
        let result = regions.follower().round();
        regions.standby.lock().restore_writes_left = None;
        regions.follow();
        assert_eq!(regions.promote_and_compare(&format!("killed after {steps_left} steps")), 20);
        if result.is_ok() {
            break;
        }
    }
}

#[test]
fn stale_follower_changes_nothing_after_another_follower_or_a_promotion() {
    let regions = Regions::new();
    let [mut late, mut last] = [(); 2].map(|()| regions.follower());
    follow(&mut late);
    write_and_archive(&regions);
    follow(&mut last);
    regions.set_and_archive("d", 30);
    while !matches!(late.round(), Ok(Round::Idle)) {}
    assert_eq!(regions.promote_and_compare("two followers"), 30);

    regions.set_and_archive("e", 40);
    assert_eq!(last.round().unwrap(), Round::Promoted);
    assert_eq!(regions.standby.existing("de"), "d");
}

#[test]
fn standby_rejects_clients_and_restores_until_it_is_promoted() {
    let regions = Regions::new();
    regions.set_and_archive("a", 10);
    assert!(regions.follower().promote().unwrap_err().to_string().contains("not a standby"));
    regions.follow();

    let standby = &regions.standby;
    let refusal = Reply::from(Refusal::Standby);
    assert_eq!(standby.read(Read::Get { key: "a".into() }), refusal);
    assert_eq!(standby.write(Write::set("a", "2")), refusal);
    assert_eq!(standby.write_to(PartitionId(1), Write::Flush), refusal);
    standby.restore_from(&regions.repository, Until::Backup).unwrap_err();
    regions.repository.create(standby, None).unwrap_err();

    regions.promote_and_compare("refusals");
    let version = |cluster: &Cluster| cluster.rows()[0].1.clone();
    regions.source.write(Write::set("a", "1"));
    assert_eq!(standby.write(Write::set("a", "1")), Reply::Ok);
    assert!(version(standby) != version(&regions.source));
}

#[test]
fn planned_switch_keeps_prepared_transactions_and_old_source_follows_the_new_one() {
    let regions = Regions::new();
    let source = &regions.source;
    let mut new = regions.follower();
    source.write(Write::Delete { keys: vec!["c".into()] });
    steps(source, 1, ["a", "b"])[..2].iter().for_each(|step| run_step(source, step));
    for (partition, time_ms) in [(0, 10), (1, 20)] {
        assert_eq!(new.switchover().unwrap(), Switchover::AwaitsDemotion);
        apply(source, &[partition], &StandbyWrite::Demote);
        regions.archive_at(time_ms);
        follow(&mut new);
    }
    assert_eq!(source.write(Write::set("d", "1")), Refusal::Demoted.into());
    assert_eq!(new.switchover().unwrap(), Switchover::AwaitsConsent);
    regions.promote_and_compare("planned");

    // Both clusters use the same store, each under its own cluster id.
    let mut old = follower(&regions.repository, source);
    assert!(old.round().unwrap_err().to_string().contains("no backup"));
    regions.standby.at(30).write(Write::set("e", "1"));
    regions.repository.create(&regions.standby, None).unwrap();
    follow(&mut old);
    old.promote().unwrap();
    assert_eq!(source.existing("abde"), "abe");
    source.assert_follower_agrees();
}

#[test]
fn cluster_does_not_follow_a_source_that_lacks_some_of_its_data() {
    let regions = Regions::new();
    apply(&regions.source, &[0, 1], &StandbyWrite::Demote);
    regions.archive_at(10);
    regions.follow();
    regions.promote();
    regions.repository.create(&regions.standby, None).unwrap();

    apply(&regions.source, &[0, 1], &StandbyWrite::Resume);
    regions.source.write(Write::set("a", "1"));
    let round = || follower(&regions.repository, &regions.source).round().unwrap_err().to_string();
    assert!(round().contains("in use"));
    apply(&regions.source, &[0, 1], &StandbyWrite::Demote);
    assert!(round().contains("keeps its data"));
    apply(&regions.source, &[0, 1], &StandbyWrite::Resume);
    assert_eq!(regions.source.existing("a"), "a");
}

#[test]
fn standby_mirrors_source_users_except_default_managed_users_and_its_own_login() {
    let regions = Regions::new();
    let managed = flin_backup::User { managed_by: "FlinUser".into(), ..user("managed", "+set") };
    regions.standby.lock().users = Some(vec![user("own", "+@all"), managed]);
    let names = ["default", "managed", "gone", "shop"];
    regions.source.lock().users = Some(names.map(|name| user(name, "+get")).into());
    regions.archive_at(10);
    regions.follow();
    regions.source.lock().users = Some(vec![user("odd", "+unknown"), user("shop", "+ping")]);
    regions.archive_at(20);

    let mut follower = regions.follower();
    follow(&mut follower);
    let users = regions.standby.lock().users.clone().unwrap();
    let rules: Vec<_> =
        users.iter().map(|user| format!("{} {}", user.name, user.rules[0])).collect();
    assert_eq!(rules, ["own +@all", "managed +set", "shop +ping"]);
    assert_eq!(follower.refused_users()[0].0, "odd");
}

/// Returns regions whose standby has followed a source with a restricted `default` user.
fn regions_with_restricted_default() -> Regions {
    let regions = Regions::new();
    regions.source.lock().users = Some(vec![restricted_default()]);
    regions.archive_at(10);
    regions.follow();
    regions
}

#[test]
fn default_is_restricted_before_the_standby_opens() {
    for writes in 0.. {
        let regions = regions_with_restricted_default();
        regions.standby.lock().restore_writes_left = Some(writes);
        let is_promoted = regions.follower().promote().is_ok();

        let is_open = |(state, _): &(PartitionState, _)| state.role.refusal().is_none();
        let has_opened = regions.standby.lock().partitions.iter().any(is_open);
        if has_opened || is_promoted {
            assert_eq!(regions.standby.default_rules().as_deref(), Some(RESTRICTING_RULES));
            break;
        }
    }
}

#[test]
fn promotion_that_logs_in_as_default_restricts_it_last_even_after_an_interruption() {
    for attempts in [1, 2] {
        let regions = regions_with_restricted_default();
        regions.standby.lock().is_client_default = true;
        let scratch = std::env::temp_dir();
        for attempt in 1..=attempts {
            let mut follower =
                Follower::new(&regions.repository, None, (&regions.standby, None), &scratch);
            follower.promote().unwrap();
            if attempt == attempts {
                follower.finish_promotion().unwrap();
            }
        }
        assert_eq!(regions.standby.default_rules().as_deref(), Some(RESTRICTING_RULES));
    }
}

#[test]
fn repeated_promotion_keeps_a_later_change_to_default() {
    let regions = regions_with_restricted_default();
    regions.promote();
    regions.standby.lock().users = Some(vec![user("default", "+set")]);
    regions.promote();
    assert_eq!(regions.standby.default_rules().as_deref(), Some("+set"));
}
