use flin_crds::Phase;

use crate::fake_api_server::Fault;
use crate::test_cluster::{SECRET, TestCluster};

/// An upper bound on the number of writes that bootstrapping a cluster needs.
const WRITES_MAX: usize = 16;

/// Bootstraps a cluster while one write fails, and restarts the operator after the failure. Checks
/// that there is only ever one cluster id and one Secret, and that the cluster ends up running.
async fn bootstraps_despite(fault: Fault) {
    let mut test = TestCluster::new();
    test.api.fail(Some(fault));
    let mut ids = Vec::new();
    let mut secrets = Vec::new();

    for pass in 0..12 {
        if test.pass().await.is_err() {
            test.restart_operator();
        }
        ids.extend(
            test.demo()
                .status
                .and_then(|status| status.bootstrap)
                .map(|bootstrap| bootstrap.cluster_id),
        );
        secrets.extend(test.api.get(SECRET).map(|secret| secret["data"].clone()));
        if pass >= 2 && test.api.get(crate::test_cluster::STATEFULSET).is_some() {
            test.start_pods();
            if test.nodes.report.lock().expect("not poisoned").is_none() {
                test.respond();
            }
        }
    }

    ids.dedup();
    secrets.dedup();
    assert_eq!((ids.len(), secrets.len()), (1, 1), "{fault:?}");
    assert_eq!(test.status().phase, Some(Phase::Running), "{fault:?}");
    assert_eq!(test.published_phase(), "Formed", "{fault:?}");
    assert!(!test.nodes.confirmed.lock().expect("not poisoned").is_empty());
}

#[tokio::test]
async fn operator_killed_at_any_write_bootstraps_one_cluster() {
    for after_writes in 0..WRITES_MAX {
        for takes_effect in [false, true] {
            bootstraps_despite(Fault { after_writes, takes_effect }).await;
        }
    }
}

#[tokio::test]
async fn pass_with_a_stale_object_does_not_bootstrap_again() {
    let test = TestCluster::new();
    let stale = test.demo();
    test.passes(1).await;
    let id = test.cluster_id();
    test.api.writes();
    test.reconcile_object(stale).await.expect_err("the object is stale");
    assert_eq!(test.cluster_id(), id);
}
