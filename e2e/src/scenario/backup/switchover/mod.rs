//! Switches between two regions and back, using only `helm upgrade --wait --rollback-on-failure`,
//! while the source scales and a [`Checker`] writes to both clusters. Both switchovers are then
//! repeated with a rollback at each step.

mod checker;
mod region;

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::try_join;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::settings::create_secret;
use crate::harness::{Kubernetes, S3Server, TestNamespace, with_namespace};
use checker::Checker;
use region::Region;
use region::Role::{Demoted, LargerPrimary, Primary, Promoted, Standby};

/// The scenario's time limit, which is less than the lifetime of the S3 server.
pub(in crate::scenario) const TIME_MAX: Duration = Duration::from_secs(1_500);

const S3_SECRET: &str = "s3-keys";
/// How long Helm waits for a promotion that is rolled back, and then for the rollback.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(60);
/// How long Helm waits for a source that may be unable to serve clients again.
const DEMOTION_TIMEOUT: Duration = Duration::from_secs(15);

pub(in crate::scenario) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    let s3 = S3Server::new(kubernetes).await?;
    let scenario = async |namespace: &TestNamespace| {
        create_secret(namespace, S3_SECRET, s3.replace_keys().await?).await?;
        let store = json!({"s3": s3.store(S3_SECRET), "path": "shop"});
        let east = Region::new(namespace, "east", 3, &store);
        let west = Region::new(namespace, "west", 1, &store);
        try_join!(east.deploy(Primary), west.deploy(Standby))?;

        let checker = Checker::default();
        let writers =
            async { try_join!(checker.write_to(&east.cluster), checker.write_to(&west.cluster)) };
        tokio::select! {
            result = writers => match result? {},
            result = switch_back_and_forth(&checker, &east, &west) => result?,
        }

        Ok(format!(
            "four switchovers, two of them with rollbacks: the clusters never both accepted \
             writes, and lost none of {}",
            checker.total()
        ))
    };

    let result = with_namespace(kubernetes, "e2e-switchover", scenario).await;
    let removed = s3.remove().await;
    result.and_then(|summary| removed.map(|()| summary))
}

async fn switch_back_and_forth(checker: &Checker, east: &Region, west: &Region) -> Result<()> {
    for has_rollbacks in [false, true] {
        for (source, standby) in [(east, west), (west, east)] {
            let start = Instant::now();
            let switchover = Switchover { checker, source, standby };
            match has_rollbacks {
                false => switchover.run().await?,
                true => switchover.run_with_rollbacks().await?,
            }

            // Print progress, because `cargo xtask test` kills a process that is silent for ten
            // minutes.
            let how = if has_rollbacks { "with" } else { "without" };
            println!("    to {}, {how} rollbacks: {:.0?}", standby.cluster.name, start.elapsed());
        }
    }
    Ok(())
}

/// A planned switchover, after which the source follows its former standby.
struct Switchover<'a> {
    checker: &'a Checker,
    source: &'a Region,
    standby: &'a Region,
}

impl Switchover<'_> {
    async fn run(&self) -> Result<()> {
        let Self { checker, source, standby } = *self;
        source.deploy(LargerPrimary).await?;
        checker.await_writes(&source.cluster).await?;

        // The demotion also removes the extra node, so the source scales while it hands over.
        try_join!(source.deploy(Demoted), standby.deploy(Promoted))?;
        checker.await_writes(&standby.cluster).await?;
        self.check_standby_never_reloaded().await?;

        standby.deploy(Primary).await?;
        source.deploy(Standby).await
    }

    async fn run_with_rollbacks(&self) -> Result<()> {
        let Self { checker, source, standby } = *self;

        // Before a promotion, every step can be undone.
        for role in [LargerPrimary, Demoted] {
            source.deploy_and_roll_back(role).await?;
            checker.await_writes(&source.cluster).await?;
        }

        // The rollback of the demotion races with the handover, so the source either serves clients
        // again or stays closed. The rollback of the promotion normally comes too late to stop it.
        let demotion = async {
            self.await_pending_promotion().await?;
            source.interrupt(Demoted, DEMOTION_TIMEOUT).await?;
            source.deploy(Demoted).await
        };
        try_join!(demotion, standby.interrupt(Promoted, PROMOTION_TIMEOUT))?;
        standby.deploy(Promoted).await?;
        checker.await_writes(&standby.cluster).await?;
        self.check_standby_never_reloaded().await?;

        // However the race ended, the source must now stay closed if its demotion is reverted.
        let was_ready = source.interrupt(Primary, DEMOTION_TIMEOUT).await?;
        ensure!(!was_ready, "{} was ready as a second primary", source.cluster.name);

        for (region, role) in [(standby, Primary), (source, Standby)] {
            region.deploy_and_roll_back(role).await?;
            region.deploy(role).await?;
        }
        checker.await_writes(&standby.cluster).await
    }

    /// Waits until the standby's pod is waiting for the demotion.
    async fn await_pending_promotion(&self) -> Result<()> {
        let is_pending = |object: &Value| {
            let standby = &object["status"]["standby"];
            let message = standby["message"].as_str().unwrap_or_default();
            standby["phase"] == "Promoting" && !message.contains("Deployment")
        };

        let cluster = &self.standby.cluster;
        cluster.await_status("it waits for the demotion", PROMOTION_TIMEOUT, is_pending).await?;
        Ok(())
    }

    async fn check_standby_never_reloaded(&self) -> Result<()> {
        let object = self.standby.cluster.get().await?.data;
        let standby = &object["status"]["standby"];
        ensure!(standby["reloadedBecause"].is_null(), "the standby has reloaded: {standby}");
        Ok(())
    }
}
