//! The clusters involved in a planned switch to a standby, as stored by a released version.
//!
//! Starting with format 4, `format-N-standby.tar.zst` contains these directories:
//!
//! | directory | content |
//! |---|---|
//! | `demoted` | the source, which wrote in three phases and was then demoted |
//! | `archive` | the source's backup after the first phase, and its log up to the demotion |
//! | `standby` | the standby, with the first phase applied and the second staged and decided |
//! | `standby-killed` | the same standby after `kill -9`, with these steps only in its log |
//! | `promoted` | the same standby after it followed the archive to the end and was promoted |
//!
//! All the clusters use the same ports, so they run one at a time.

use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use flin_backup::{
    Archiver, Error, Follower, Position, Positions, Result, Round, Source, StandbyTarget,
    Switchover, Target, User,
};
use flin_data::operation::{Reply, Write};
use flin_data::restore::RestoreWrite;
use flin_data::standby::StandbyWrite;
use flin_proto::admin::SetDemotedRequest;
use flin_proto::admin::backup_client::BackupClient;
use flin_storage::ids::PartitionId;
use redis::{Value, cmd};
use tempfile::TempDir;
use tokio::task::block_in_place;

use super::backup::{command, encrypted};
use super::content::{query, send};
use super::dev_cluster::DevCluster;
use super::{fifo_groups, stored_data, stored_formats, tar, timers};

/// The first format that has this sample.
const FIRST_FORMAT: u32 = 4;
/// The directories in a sample.
pub const DIRECTORIES: [&str; 5] = ["demoted", "archive", "standby", "standby-killed", "promoted"];

/// The phases in which the source writes. Each phase appends its name to a list.
const PHASES: [&str; 3] = ["loaded", "staged", "archived"];
/// The database for the FIFO groups that reach the standby in its staged round.
const STAGED_DATABASE: u8 = 1;

/// Writes the [`DIRECTORIES`] into `directory`, with timers that are due after `timer_delay_ms`.
pub async fn write(directory: &Path, timer_delay_ms: u64) {
    // The standby only runs after its source has stopped, so it follows copies of the archive that
    // were taken in earlier phases.
    let copies = TempDir::new().expect("a temporary directory");
    write_source(directory, copies.path(), timer_delay_ms).await;

    let standby = DevCluster::start_small(&directory.join("standby")).await;
    follow(&standby, &copies.path().join("loaded"));
    stage_round(&standby, &copies.path().join("staged"));
    standby.kill();
    copy(&directory.join("standby"), &directory.join("standby-killed"));
    start_and_assert_rejects(&directory.join("standby"), "standby").await.stop();

    copy(&directory.join("standby"), &directory.join("promoted"));
    let promoted = DevCluster::start_small(&directory.join("promoted")).await;
    follow(&promoted, &directory.join("archive"));
    promote(&promoted);
    promoted.stop();
}

/// Writes the source and its archive, and saves a copy of the archive in `copies` after each of the
/// first two phases.
async fn write_source(directory: &Path, copies: &Path, timer_delay_ms: u64) {
    let cluster = DevCluster::start_small(&directory.join("demoted")).await;
    let mut redis = cluster.redis().await;
    let source = cluster.remote();
    let archive = directory.join("archive");
    let repository = encrypted(&archive);
    let mut archiver = Archiver::new(&repository, &source);

    send(&mut redis, "RPUSH phases loaded").await;
    fifo_groups::write(&mut redis).await;
    timers::write(&mut redis, timer_delay_ms).await;
    block_in_place(|| repository.create(&source, Some("sample"))).expect("a backup");
    copy(&archive, &copies.join("loaded"));

    send(&mut redis, "RPUSH phases staged").await;
    send(&mut redis, "ACL SETUSER shop on >sample-password allkeys +lrange").await;
    send(&mut redis, &format!("SELECT {STAGED_DATABASE}")).await;
    fifo_groups::write(&mut redis).await;
    block_in_place(|| archiver.round(|gap| panic!("{gap}"))).expect("the log is archived");
    copy(&archive, &copies.join("staged"));

    send(&mut redis, "SELECT 0").await;
    send(&mut redis, "RPUSH phases archived").await;
    set_demoted(&cluster, true).await;
    block_in_place(|| archiver.round(|gap| panic!("{gap}"))).expect("the log is archived");
    cluster.stop();
}

/// Checks that each cluster in `directory` has kept its role and its data, and can change its role.
async fn check(directory: &Path) {
    let archive = directory.join("archive");
    let new_archive = directory.join("new-archive");
    copy(&directory.join("demoted"), &directory.join("resumed"));
    copy(&directory.join("standby"), &directory.join("following"));

    for name in ["standby", "standby-killed"] {
        println!("{name}: a promotion completes the staged round without the archive");
        let cluster = start_and_assert_rejects(&directory.join(name), "standby").await;
        promote(&cluster);
        assert_serves(cluster, &PHASES[..2]).await;
    }

    println!("standby: it continues from its cursor");
    let cluster = start_and_assert_rejects(&directory.join("following"), "standby").await;
    assert!(follow(&cluster, &archive), "the standby has not reached the demotion");
    promote(&cluster);
    assert_serves(cluster, &PHASES).await;

    println!("demoted: the demotion can be undone");
    let cluster = start_and_assert_rejects(&directory.join("resumed"), "demoted").await;
    set_demoted(&cluster, false).await;
    assert_serves(cluster, &PHASES).await;

    println!("promoted: it serves clients");
    let cluster = DevCluster::start_small(&directory.join("promoted")).await;
    block_in_place(|| encrypted(&new_archive).create(&cluster.remote(), None)).expect("a backup");
    assert_serves(cluster, &PHASES).await;

    // The demoted cluster only discards its data if both clusters still have the tokens from its
    // demotion.
    println!("demoted: it becomes the standby of its successor");
    let cluster = start_and_assert_rejects(&directory.join("demoted"), "demoted").await;
    follow(&cluster, &new_archive);
    promote(&cluster);
    assert_serves(cluster, &PHASES).await;
}

/// Starts a cluster, and checks that it rejects reads and writes because of its `role`.
async fn start_and_assert_rejects(data: &Path, role: &str) -> DevCluster {
    let cluster = DevCluster::start_small(data).await;
    for request in ["LRANGE phases 0 -1", "RPUSH phases rejected", "MSET a 1 b 2 c 3 d 4"] {
        let mut redis = cluster.redis().await;
        let error = command(request).exec_async(&mut redis).await.expect_err(request);
        assert!(error.to_string().contains(role), "{request}: {error}");
    }
    assert_eq!(cluster.overview().await.role, role);
    cluster
}

/// Asserts that a cluster accepts writes and contains the data that the source wrote in exactly the
/// given `phases`.
async fn assert_serves(cluster: DevCluster, phases: &[&str]) {
    let mut redis = cluster.redis().await;
    timers::assert_all_fire(&mut redis).await;
    for database in [STAGED_DATABASE, 0] {
        send(&mut redis, &format!("SELECT {database}")).await;
        fifo_groups::check(&mut redis).await;
    }

    assert_eq!(send(&mut redis, "AUTH shop sample-password").await, Value::Okay);
    let found: Vec<String> = query(&mut redis, cmd("LRANGE").arg(&["phases", "0", "-1"])).await;
    assert_eq!(found, phases);
    cluster.stop();
}

/// Follows an archive to its end, and returns whether the archive ends with the source's demotion.
fn follow(cluster: &DevCluster, archive: &Path) -> bool {
    let scratch = TempDir::new().expect("a temporary directory");
    let repository = encrypted(archive);
    let target = cluster.remote();
    let mut follower = Follower::new(&repository, None, (&target, None), scratch.path());

    block_in_place(|| {
        while follower.round().expect("a round") == Round::Advanced {}
        assert_eq!(follower.reloaded_because(), None);
        follower.switchover().expect("the standby replies") != Switchover::AwaitsDemotion
    })
}

/// Stages and decides the next round of an archive without applying any of it.
fn stage_round(cluster: &DevCluster, archive: &Path) {
    let scratch = TempDir::new().expect("a temporary directory");
    let repository = encrypted(archive);
    let target = CutOffAfterDecision { standby: &cluster.remote(), has_decided: false.into() };
    let mut follower = Follower::new(&repository, None, (&target, None), scratch.path());

    let error = block_in_place(|| follower.round()).expect_err("the round is interrupted");
    assert!(target.has_decided.load(Ordering::SeqCst), "{error}");
}

/// Promotes a standby without access to any archive.
fn promote(cluster: &DevCluster) {
    let scratch = TempDir::new().expect("a temporary directory");
    let repository = encrypted(&scratch.path().join("absent"));
    let target = cluster.remote();
    let mut follower = Follower::new(&repository, None, (&target, None), scratch.path());

    block_in_place(|| follower.promote()).expect("the standby is promoted");
}

async fn set_demoted(cluster: &DevCluster, demoted: bool) {
    let mut node = BackupClient::new(cluster.channel());
    node.set_demoted(SetDemotedRequest { demoted }).await.expect("the role changes");
}

fn copy(from: &Path, to: &Path) {
    let status = Command::new("cp").arg("-R").arg(from).arg(to).status().expect("cp starts");
    assert!(status.success(), "cp failed with {}", from.display());
}

/// A standby that becomes unreachable for its follower as soon as a round has been decided.
struct CutOffAfterDecision<'a> {
    standby: &'a dyn StandbyTarget,
    has_decided: AtomicBool,
}

impl StandbyTarget for CutOffAfterDecision<'_> {
    fn restore_in(&self, partition: PartitionId, write: Write) -> Result<Reply> {
        if self.has_decided.load(Ordering::SeqCst) {
            return Err(Error::Unavailable("the follower is cut off".into()));
        }

        let is_decision = matches!(
            write,
            Write::Restore { write: RestoreWrite::Standby(StandbyWrite::Decide { .. }), .. }
        );
        let reply = self.standby.restore_in(partition, write)?;
        self.has_decided.fetch_or(is_decision, Ordering::SeqCst);
        Ok(reply)
    }

    fn adopt_key_families(&self, families: &flin_settings::KeyFamilies) -> Result<()> {
        self.standby.adopt_key_families(families)
    }

    fn delete_user(&self, name: &str) -> Result<()> {
        self.standby.delete_user(name)
    }
}

impl Source for CutOffAfterDecision<'_> {
    fn positions(&self) -> Result<Positions> {
        self.standby.positions()
    }

    fn snapshot(
        &self,
        partition: PartitionId,
        take: &mut dyn FnMut(Bytes) -> Result<()>,
    ) -> Result<()> {
        self.standby.snapshot(partition, take)
    }

    fn log(
        &self,
        partition: PartitionId,
        after: Position,
        until: u64,
    ) -> Result<(Vec<Bytes>, u64)> {
        self.standby.log(partition, after, until)
    }

    fn users(&self) -> Result<Option<Vec<User>>> {
        self.standby.users()
    }
}

impl Target for CutOffAfterDecision<'_> {
    fn restore(&self, write: Write) -> Result<Vec<Reply>> {
        self.standby.restore(write)
    }

    fn put_user(&self, user: &User) -> Result<()> {
        self.standby.put_user(user)
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn stored_standbys_and_their_sources_keep_their_roles_and_data() {
    for format in stored_formats().into_iter().filter(|format| *format >= FIRST_FORMAT) {
        let archive = stored_data().join(format!("format-{format}-standby.tar.zst"));
        println!("{}", archive.display());
        let directory = TempDir::new().expect("a temporary directory");
        tar(&["--extract"], &archive, directory.path(), &[]);
        check(directory.path()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn new_standby_has_the_same_content_as_stored_ones() {
    let directory = TempDir::new().expect("a temporary directory");
    write(directory.path(), timers::SHORT_DELAY_MS).await;
    check(directory.path()).await;
}
