//! Starts a node's background tasks.

use flin_groups::membership::form::form;
use flin_groups::membership::rebalance::rebalance;
use flin_groups::transaction::resolve_abandoned;
use flin_meta::RemovalReason;
use flin_storage::ids::FeatureLevel;
use tokio::sync::mpsc;

use super::log_budget::mark_log_end;
use super::{Node, disk_space, leaders};
use crate::panics::essential;
use crate::peer::cluster::{self, AdvertisedMember};
use crate::self_repair::{BadBlockWatch, Scrubber, delete_set_aside, save_marks};

impl Node {
    /// Runs `task` in the background until the node stops. If the task panics, the node stops.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(essential(task)));
    }

    /// Works like [`Node::spawn`] for a task that watches the stop signal itself.
    pub(super) fn spawn_stoppable(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(essential(task));
    }

    /// Starts the tasks that follow the cluster state and report this node's state.
    pub(super) fn spawn_cluster_tasks(&self, removal_reasons: mpsc::Sender<RemovalReason>) {
        let genesis = || self.bootstrap.genesis.clone();
        let cluster_view = || self.cluster_view.clone();
        let stop = || self.stop.clone();
        let peers = || self.peers.clone();
        let cache = self.data.cluster_cache.clone();

        self.spawn_stoppable(cluster::distribute(peers(), cache, removal_reasons, stop()));
        self.spawn(cluster::follow(genesis(), self.network.clone(), peers()));
        let clock = || self.clock.clone();
        let groups = self.groups.clone();
        let level = FeatureLevel::NEWEST;
        let nonce = rand::random::<u64>().max(1);
        let founding = form(genesis(), level, nonce, groups, cluster_view(), clock(), stop());
        self.spawn_stoppable(founding);

        self.spawn(cluster::search_moved_members(self.network.clone(), peers(), clock()));
        let listed = self.bootstrap.own_genesis_member();
        let mut description = AdvertisedMember::of(&self.settings, listed);
        if self.may_be_copy {
            description = description.for_copy(&genesis());
        }
        self.spawn(description.advertise(peers(), self.router.clone(), clock()));

        let metrics = self.metrics.rebalance.clone();
        self.spawn_stoppable(rebalance(
            cluster_view(),
            self.router.clone(),
            clock(),
            metrics,
            stop(),
        ));
        self.spawn_stoppable(resolve_abandoned(self.router.clone(), clock(), stop()));
        let readiness = self.readiness.clone();
        let gauge = self.metrics.leaderless.clone();
        self.spawn(leaders::watch(cluster_view(), peers(), clock(), readiness, gauge));
    }

    /// Starts the tasks that maintain the data volume and its files.
    pub(super) fn spawn_disk_tasks(&self) {
        let cluster_view = || self.cluster_view.clone();
        let data_dir = self.settings.data_dir.clone();
        let reserve = self.settings.disk_reserve_bytes;
        self.spawn(disk_space::watch_disk(data_dir, reserve, cluster_view()));
        self.spawn(disk_space::reclaim_space(self.data.engine.clone(), cluster_view()));
        self.spawn(delete_set_aside(self.data.directory.clone(), cluster_view(), reserve));
        self.spawn(save_marks(self.data.directory.clone(), cluster_view()));
        self.spawn(mark_log_end(self.data.log.clone()));
    }

    pub(super) fn scrubber(&self) -> Scrubber {
        Scrubber {
            engine: self.data.engine.clone(),
            log: self.data.log.clone(),
            bytes_per_second: self.settings.scrub_bytes_per_second,
            cluster_view: self.cluster_view.clone(),
            passes: self.metrics.scrubs.clone(),
            bad_blocks: BadBlockWatch::new(self.data.directory.path()),
        }
    }
}
