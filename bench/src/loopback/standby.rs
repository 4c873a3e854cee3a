//! Measures a standby's lag and memory usage while its source is under load, and how long its
//! promotion takes.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use flin_bench::output;
use flin_bench::report::{Host, Results, Section, Spread, Table, or_dash, publish};
use flin_kit::Process;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::disk::sync_page;
use super::process::memory_kib;
use super::store::Store;
use super::system::System;
use super::{Options, sibling_binary};

/// The subdirectory of the data directory that holds the nodes and the backup store.
const FOLDER: &str = "regions";
const LOAD: &str = "--keys 100000 --reads 0 --value-size 256 --connections 64 --warm-up 0";
/// The data sizes of the standbys that are promoted. The data consists of 4 KiB values.
const PROMOTED_MIB: [u32; 2] = [100, 2_048];
/// The disk counts as idle once a small file has been synced repeatedly for [`IDLE_TIME`] without
/// any sync taking longer than [`IDLE_SYNC`].
const IDLE_TIME: Duration = Duration::from_secs(3);
const IDLE_SYNC: Duration = Duration::from_millis(50);
/// How long to wait for a standby to reach a consistent point in time, or for the disk to become
/// idle.
const TIMEOUT: Duration = Duration::from_secs(600);

/// The complete results of one run, as written to the `--out` JSON file.
#[derive(Debug, Serialize, Deserialize)]
struct Report {
    #[serde(flatten)]
    host: Host,
    flin: String,
    #[serde(flatten)]
    load: UnderLoad,
    promotion_ms: [u64; PROMOTED_MIB.len()],
}

#[derive(Debug, Serialize, Deserialize)]
struct UnderLoad {
    highest_per_second: u64,
    per_second: u64,
    minutes: Vec<Minute>,
    /// The time from the start of the demotion to the end of the promotion.
    switch_ms: u64,
}

#[derive(Debug, Serialize, Deserialize)]
struct Minute {
    /// The minimum and maximum lag.
    lag_ms: [i64; 2],
    /// The peak memory of the source, the standby, the archiver and the follower.
    memory_mib: [u64; 4],
}

/// A source, its standby, and the directory that contains their backup store.
struct Regions {
    source: Store,
    standby: Store,
    folder: PathBuf,
}

/// Runs the benchmark, prints the tables and writes the result files.
///
/// # Errors
/// Fails if a command fails, or if a promoted standby's keys differ from its source's.
pub(crate) fn run(local: &Options) -> Result<()> {
    local.prepare()?;
    ensure!(local.only.is_none(), "this benchmark does not support --only");
    ensure!(local.seconds >= 60, "--seconds must be at least 60");

    let load = under_load(&Regions::start(local)?, local.seconds)?;
    let [small, large] = PROMOTED_MIB.map(|mib| promotion_ms(&Regions::start(local)?, mib));
    let flin = env!("CARGO_PKG_VERSION").to_owned();
    let report = Report { host: Host::read()?, flin, load, promotion_ms: [small?, large?] };
    fs::remove_dir_all(local.data.join(FOLDER))?;
    publish(&report, local.out.as_deref(), &local.page)
}

fn under_load(regions: &Regions, seconds: u32) -> Result<UnderLoad> {
    let Regions { source, standby, .. } = regions;
    let address = format!("127.0.0.1:{}", source.leader_port()?);
    let load = |extra_args: &str| {
        let words = format!("bench -o json {address} {LOAD} {extra_args}");
        let figures = output(Command::new(sibling_binary("flin")?).args(words.split(' ')))?;
        let rate =
            serde_json::from_str::<serde_json::Value>(&figures)?["all"]["perSecond"].as_f64();
        anyhow::Ok(rate.context("`flin bench` did not report its rate")? as u64)
    };
    let highest_per_second = load("--seconds 10")?;
    let programs = regions.follow()?;

    let extra_args = format!("--no-fill --seconds {seconds} --rate {}", highest_per_second / 2);
    let (minutes, per_second) = scope(|scope| {
        let load = scope.spawn(|| load(&extra_args));
        let minutes = (0..seconds / 60).map(|_| watch_a_minute(regions, &programs));
        anyhow::Ok((minutes.collect::<Result<_>>()?, load.join().expect("no panic")?))
    })?;

    let keys = count_keys(source)?;
    let began = Instant::now();
    output(&mut regions.flin("cluster demote", source)?)?;
    output(&mut regions.flin("backup promote", standby)?)?;
    let switch_ms = began.elapsed().as_millis() as u64;
    ensure!(count_keys(standby)? == keys, "the standby's key count differs from the source's");
    Ok(UnderLoad { highest_per_second, per_second, minutes, switch_ms })
}

fn watch_a_minute(regions: &Regions, [archive, follower]: &[Process; 2]) -> Result<Minute> {
    let mut minute = Minute { lag_ms: [i64::MAX, 0], memory_mib: [0; 4] };
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(60) {
        sleep(Duration::from_secs(1));
        let standby_time =
            data_time(&follower.log()).context("the follower's log has no data_time")?;
        let lag_ms = Timestamp::now().as_millisecond() - standby_time.as_millisecond();
        minute.lag_ms = [minute.lag_ms[0].min(lag_ms), minute.lag_ms[1].max(lag_ms)];

        let nodes = [regions.source.leader_process()?, regions.standby.leader_process()?];
        let processes = nodes.into_iter().chain([archive.id(), follower.id()]);
        for (peak, process) in minute.memory_mib.iter_mut().zip(processes) {
            *peak = (*peak).max(memory_kib(process, "RssAnon")? >> 10);
        }
    }
    println!("{minute:?}");
    Ok(minute)
}

fn promotion_ms(regions: &Regions, mib: u32) -> Result<u64> {
    regions.source.fill("key:", mib * 256, 4_096)?;
    drop(regions.follow()?);
    // Rename the store instead of deleting it, and wait for the disk. Deleting gigabytes or writing
    // them back would slow down the promotion's syncs.
    fs::rename(regions.folder.join("store"), regions.folder.join("lost"))?;
    regions.source.await_idle()?;
    regions.standby.await_idle()?;
    await_idle_disk(&regions.folder)?;

    let began = Instant::now();
    output(&mut regions.flin("backup promote --force --skip-store", &regions.standby)?)?;
    let time = began.elapsed();
    ensure!(count_keys(&regions.standby)? == mib * 256, "the standby has the wrong number of keys");
    Ok(time.as_millis() as u64)
}

fn await_idle_disk(folder: &Path) -> Result<()> {
    rustix::fs::sync();
    let probe = File::create(folder.join("probe"))?;
    let mut idle_since = Instant::now();
    let deadline = Instant::now() + TIMEOUT;
    while idle_since.elapsed() < IDLE_TIME {
        let began = Instant::now();
        ensure!(began < deadline, "syncs keep taking over {IDLE_SYNC:?}: stop other disk activity");
        sync_page(&probe)?;
        if began.elapsed() > IDLE_SYNC {
            idle_since = Instant::now();
        }
    }
    Ok(())
}

fn count_keys(store: &Store) -> Result<u32> {
    Ok(redis::cmd("DBSIZE").query(&mut store.connect()?)?)
}

impl Regions {
    fn start(local: &Options) -> Result<Regions> {
        let mut programs = local.programs.clone();
        let folder = local.data.join(FOLDER);
        programs.node_flags = vec!["--memory-bytes=512MiB".into()];
        // Remove any leftovers of an earlier run.
        fs::remove_dir_all(&folder).ok();
        fs::create_dir_all(folder.join("store"))?;
        let start = |name| Store::start(System::FlinOne, &folder.join(name), &programs);
        Ok(Regions { source: start("source")?, standby: start("standby")?, folder })
    }

    fn flin(&self, words: &str, cluster: &Store) -> Result<Command> {
        let mut command = Command::new(sibling_binary("flin")?);
        // The gRPC port is the RESP port plus one.
        let address = format!("127.0.0.1:{}", cluster.leader_port()? + 1);
        command.args(words.split(' ')).args(["-o", "json", "--address", &address]);
        command.env("FLIN_BACKUP_STORE", self.folder.join("store"));
        command.env("FLIN_BACKUP_SCRATCH", &self.folder);
        Ok(command)
    }

    /// Takes a backup and starts the archiver and the follower. Returns both processes once the
    /// standby has reached a consistent point in time.
    fn follow(&self) -> Result<[Process; 2]> {
        let start = |words, cluster, log| {
            let mut command = self.flin(words, cluster)?;
            anyhow::Ok(Process::start(&mut command, &self.folder.join(log))?)
        };
        output(&mut self.flin("backup create", &self.source)?)?;
        let archive = start("backup archive", &self.source, "archive.log")?;
        let mut follower = start("backup restore --follow", &self.standby, "follower.log")?;

        follower.wait_until("load the backup", TIMEOUT, |log| data_time(log).is_some())?;
        Ok([archive, follower])
    }
}

/// Returns the point in time of the standby's data, as last printed in the follower's `log`.
fn data_time(log: &str) -> Option<Timestamp> {
    log.lines().rev().find_map(|line| {
        let status: serde_json::Value = serde_json::from_str(line).ok()?;
        status["data_time"].as_str()?.parse().ok()
    })
}

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --standby";

    fn section(&self) -> Section {
        let Report { host, flin, load, promotion_ms } = self;
        let UnderLoad { highest_per_second, per_second, minutes, switch_ms } = load;
        let mut table = Table::new(&["measurement"], &["result"]);

        let lags = minutes.iter().flat_map(|minute| minute.lag_ms).map(|ms| ms as f64 / 1e3);
        let lag =
            Spread::of(lags).map(|Spread { low, high, .. }| format!("{low:.1} to {high:.1} s"));
        table.row(&["lag"], [or_dash(lag)]);

        for (index, process) in ["source", "standby", "archiver", "follower"].iter().enumerate() {
            let peak = minutes.iter().map(|minute| minute.memory_mib[index]).max();
            let peak = peak.map(|mib| format!("{mib} MiB"));
            table.row(&[&format!("peak memory of the {process}")], [or_dash(peak)]);
        }

        table.row(&["planned switchover"], [format!("{switch_ms} ms")]);
        for (mib, ms) in PROMOTED_MIB.iter().zip(promotion_ms) {
            table.row(&[&format!("forced promotion with {mib} MiB of data")], [format!("{ms} ms")]);
        }

        let mut section = Section::new(host.describe(&format!("Flin {flin}")));
        section.push(format!(
            "The source handled {per_second} writes per second for {} minutes. On its own, it \
     reaches {highest_per_second}.",
            minutes.len()
        ));
        section.push(table);
        section
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_page_shows_the_committed_lags() {
        flin_bench::report::assert_page_shows::<Report>("standby.json");
    }
}
