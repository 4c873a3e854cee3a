use flin_crds::{Demotion, Phase};
use flin_operator::nodes::AdminCommand::SetDemoted;
use flin_operator::nodes::Role;

use super::schedules::{self, schedule_in};
use super::standbys::following;
use super::*;

async fn demoted() -> TestCluster {
    let test = TestCluster::running().await;
    test.set_demoted(true).await;
    assert_eq!(test.readiness(), "True Demoted");
    test.commands();
    test
}

impl TestCluster {
    async fn set_demoted(&self, is_demoted: bool) {
        self.change_spec(|spec| spec["demoted"] = json!(is_demoted));
        self.passes(3).await;
    }

    async fn replace_demotion_with_standby(&self) {
        self.change_spec(|spec| {
            spec["demoted"] = json!(false);
            spec["standby"] = json!({"store": store()});
        });
        self.passes(3).await;
    }

    fn hand_over(&self) {
        self.change_report(|report| report.successor = Some("west-id".to_owned()));
    }

    /// Returns the demotions and their reversals since the last call, ignoring repeats.
    fn demotions(&self) -> Vec<bool> {
        let mut demotions = Vec::new();
        for command in self.commands() {
            if let SetDemoted(is_demoted) = command {
                demotions.push(is_demoted);
            }
        }
        demotions.dedup();
        demotions
    }
}

#[tokio::test]
async fn demoted_cluster_is_ready_only_once_its_nodes_report_the_demotion() {
    let test = TestCluster::running().await;
    test.change_spec(|spec| spec["demoted"] = json!(true));
    for _ in 0..2 {
        test.passes(1).await;
        assert_eq!(test.readiness(), "False Demoting");
    }

    test.passes(1).await;
    assert_eq!(test.readiness(), "True Demoted");
    assert_eq!(test.condition_summary("Available"), "False Demoted");
    assert_eq!(test.status().phase, Some(Phase::Demoted));
    assert_eq!(test.status().demotion, Some(Demotion::Complete));
    test.assert_idle().await;
}

#[tokio::test]
async fn demotion_is_reverted_before_a_handover_without_ever_being_stalled() {
    let test = demoted().await;
    test.change_spec(|spec| spec["demoted"] = json!(false));
    for readiness in ["False Demoting", "False Demoting", "True Settled"] {
        test.passes(1).await;
        assert_eq!(test.readiness(), readiness);
    }
    assert_eq!((test.demotions(), test.status().phase), (vec![false], Some(Phase::Running)));
}

#[tokio::test]
async fn rollback_after_a_handover_leaves_the_cluster_closed_until_its_spec_agrees() {
    let test = demoted().await;
    test.hand_over();
    test.set_demoted(false).await;
    assert_eq!(test.readiness(), "False Superseded, stalled");
    assert!(test.condition("Stalled").message.contains("west-id"));
    test.assert_idle().await;

    test.set_demoted(true).await;
    assert_eq!(test.readiness(), "True Demoted");

    test.set_demoted(false).await;
    test.replace_demotion_with_standby().await;
    assert_eq!(test.readiness(), "False StandbyLoading");
    test.report_following().await;
    assert_eq!((test.readiness(), test.demotions()), ("True Settled".to_owned(), vec![]));
}

#[tokio::test]
async fn handover_that_overtakes_a_rollback_completes_the_demotion_again() {
    let test = demoted().await;
    *test.nodes.refuse_orders.lock().unwrap() = Some("handed over".to_owned());
    test.set_demoted(false).await;
    assert_eq!(test.status().demotion, Some(Demotion::Partial));

    *test.nodes.refuse_orders.lock().unwrap() = None;
    test.hand_over();
    test.passes(1).await;
    assert_eq!(test.readiness(), "False Superseded, stalled");
    assert_eq!((test.demotions(), test.status().demotion), (vec![true], Some(Demotion::Complete)));
}

#[tokio::test]
async fn superseded_cluster_is_ready_once_a_user_has_forced_it_open() {
    let test = demoted().await;
    test.hand_over();
    test.set_demoted(false).await;

    test.change_report(|report| report.successor = None);
    test.report_role(Role::Primary);
    test.passes(2).await;
    assert_eq!(test.readiness(), "True Settled");
}

#[tokio::test]
async fn demotion_by_someone_else_is_reported_and_never_reverted() {
    let test = TestCluster::running().await;
    test.report_role(Role::Demoted);
    test.passes(3).await;
    assert_eq!(test.readiness(), "False DemotedManually, stalled");
    assert_eq!((test.demotions(), test.status().phase), (vec![], Some(Phase::Demoted)));

    test.set_demoted(true).await;
    assert_eq!(test.readiness(), "True Demoted");
}

#[tokio::test]
async fn cluster_that_someone_has_reopened_is_demoted_again() {
    let test = demoted().await;
    test.report_role(Role::Primary);
    test.passes(1).await;
    assert_eq!(test.readiness(), "False Demoting");

    test.passes(2).await;
    assert_eq!((test.readiness(), test.demotions()), ("True Demoted".to_owned(), vec![true]));
}

#[tokio::test]
async fn new_cluster_with_demoted_is_not_stalled_while_it_forms() {
    let test = TestCluster::with_spec(json!({"storage": {"size": "2Gi"}, "demoted": true}));
    test.passes(2).await;
    test.start_pods();
    test.respond();

    for _ in 0..6 {
        test.passes(1).await;
        assert!(!test.has_condition("Stalled"), "{}", test.readiness());
    }
    assert_eq!(test.readiness(), "True Demoted");
}

#[tokio::test]
async fn old_source_serves_no_client_between_its_demotion_and_its_own_promotion() {
    let test = demoted().await;
    test.replace_demotion_with_standby().await;
    test.report_following().await;
    test.promote("Planned").await;
    test.complete_promotion().await;
    assert_eq!((test.demotions(), test.status().phase), (vec![], Some(Phase::Running)));
}

#[tokio::test]
async fn promoted_cluster_stays_demoted_when_configured_to_follow_again() {
    let test = following().await;
    test.promote("Planned").await;
    test.complete_promotion().await;
    test.set_demoted(true).await;
    assert_eq!(test.readiness(), "True Demoted");

    test.replace_demotion_with_standby().await;
    assert_eq!(test.demotions(), [true]);
    assert_eq!(test.follower_arguments(), json!(["restore", "--follow"]));
}

#[tokio::test]
async fn rollback_from_standby_to_demoted_is_ready_and_promotes_nothing() {
    for standby in [Value::Null, json!({"store": store(), "promote": "Forced"})] {
        let test = demoted().await;
        test.replace_demotion_with_standby().await;
        test.report_following().await;

        test.change_spec(|spec| spec["standby"] = standby);
        test.set_demoted(true).await;
        assert_eq!(test.condition("Ready").status, "True");
        assert_eq!((test.demotions(), test.status().phase), (vec![], Some(Phase::Standby)));
    }
}

#[tokio::test]
async fn schedule_of_an_old_source_takes_a_new_backup_after_the_switch_back() {
    let test = schedule_in(demoted().await, json!({"store": store()})).await;
    assert_eq!(schedules::pass(&test, "01T13:00").await, "Settled");

    test.change_spec(|spec| spec["demoted"] = json!(false));
    test.change_spec(|spec| spec["standby"] = json!({"store": store()}));
    test.report_role(Role::Standby);
    test.passes(1).await;
    assert_eq!(schedules::pass(&test, "01T14:00").await, "Standby");

    test.report_following().await;
    test.promote("Planned").await;
    test.complete_promotion().await;
    assert_eq!(schedules::pass(&test, "01T15:00").await, "WaitingForBackup");
    assert_eq!(schedules::backups(&test), ["nightly-20260301-1500"]);
}
