//! Tests for a database on a real file system that fills up.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use flin_engine::disk::RealDisk;
use flin_engine::log::{LogOptions, SharedLog};
use flin_engine::space::Volume;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use rustix::fs::{FallocateFlags, fallocate};
use tempfile::TempDir;

use super::MIB;
use super::program::{Program, START_MS};
use crate::Durability::{Fsync, Relaxed};
use crate::{Batch, Error, Options};

const DAY_MS: u64 = 86_400_000;

struct SmallDisk(TempDir);

impl SmallDisk {
    fn mount(mebibytes: u64) -> SmallDisk {
        let disk = SmallDisk(tempfile::tempdir().unwrap());
        disk.run_mount(&format!("size={mebibytes}m"));
        disk
    }

    fn run_mount(&self, options: &str) {
        let mut mount = Command::new("mount");
        let mounted = mount.args(["-t", "tmpfs", "-o", options, "tmpfs"]).arg(self.path()).output();
        let is_mounted = mounted.is_ok_and(|output| output.status.success());
        assert!(is_mounted, "only root may mount a disk");
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    /// Fills the disk with an unrelated file until only `free_bytes` are left, and returns the
    /// file's path.
    fn fill_up_to(&self, free_bytes: u64) -> PathBuf {
        let path = self.path().join("other");
        let bytes = Volume::measure(self.path()).unwrap().free_bytes - free_bytes;
        fallocate(File::create(&path).unwrap(), FallocateFlags::empty(), 0, bytes).unwrap();
        path
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg(self.path()).status();
    }
}

/// Runs a write that adds data. Returns `false` if the disk is full.
#[track_caller]
fn try_write(program: &mut Program, command: &str) -> bool {
    match program.try_run(command) {
        Ok(_) => true,
        Err(error) if error.starts_with("TryLater: the disk is nearly full") => false,
        Err(error) => panic!("`{command}` failed: {error}"),
    }
}

/// Retries a write until the disk has enough free space for it.
#[track_caller]
fn write_eventually(program: &mut Program, command: &str) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !try_write(program, command) {
        assert!(Instant::now() < deadline, "no space left for `{command}`");
        thread::sleep(Duration::from_millis(10));
    }
}

#[test]
#[ignore = "needs root"]
fn deleting_part_of_each_file_frees_space() {
    let disk = SmallDisk::mount(400);
    let mut program = Program::open(disk.path(), Relaxed);
    let set = |number: usize| format!("set {number} {number}x20000");
    let count = (0..).take_while(|number| try_write(&mut program, &set(*number))).count();
    assert!(count > 10_000, "only {count} values fit");

    for number in (0..count).step_by(5) {
        assert_eq!(program.run(&format!("delete {number}")), "true");
    }
    write_eventually(&mut program, &set(count));

    program.run("close");
    let mut program = Program::open(disk.path(), Relaxed);
    for number in 0..=count {
        let is_deleted = number < count && number % 5 == 0;
        let expected = if is_deleted { String::new() } else { format!("{number}x20000") };
        assert_eq!(program.run(&format!("get {number}")), expected);
    }
}

#[test]
#[ignore = "needs root"]
fn blob_file_that_is_mostly_garbage_is_collected_although_a_full_copy_would_not_fit() {
    let disk = SmallDisk::mount(64);
    let path = disk.path().join("db");
    let mut program = Program::open(&path, Relaxed);
    for number in 0..60 {
        program.run(&format!("add {number}x100000"));
    }
    program.run("close");

    // The blob file has 6 MB, so the reserve is about 10 MiB.
    let mut program = Program::open(&path, Relaxed);
    disk.fill_up_to(8 * MIB);
    assert!(!try_write(&mut program, "set new 1x1200000"));

    program.run("trim 2");
    write_eventually(&mut program, "set new 1x1200000");
    assert_eq!(program.run("entries"), "58x100000 59x100000");
}

#[test]
#[ignore = "needs root"]
fn deleting_many_small_keys_does_not_use_up_the_reserve() {
    let disk = SmallDisk::mount(16);
    let db = Options::new().durability(Relaxed).open(disk.path()).unwrap();
    let set_thousand = |thousand: u32| {
        let mut batch = Batch::new();
        for number in thousand * 1_000..(thousand + 1) * 1_000 {
            batch.set(number.to_be_bytes(), "");
        }
        db.write(batch)
    };
    let count = (0..).take_while(|thousand| set_thousand(*thousand).is_ok()).count() as u32 * 1_000;
    assert!(count > 200_000, "only {count} keys fit");

    // Together, the log entries for these deletions are several times the size of the disk.
    for number in 0..count {
        assert!(db.delete(number.to_be_bytes()).unwrap());
    }

    let deadline = Instant::now() + Duration::from_secs(120);
    while let Err(error) = set_thousand(0) {
        assert!(matches!(error, Error::TryLater(_)) && Instant::now() < deadline, "{error}");
    }
}

#[test]
#[ignore = "needs root"]
fn deletions_outlast_a_brief_use_of_the_whole_reserve() {
    let disk = SmallDisk::mount(16);
    let db = Options::new().durability(Relaxed).open(disk.path().join("db")).unwrap();
    let key = |number: u32| [&number.to_be_bytes()[..], &[0; 1_000]].concat();
    let count = (0..).take_while(|number| db.set(key(*number), "").is_ok()).count() as u32;

    // The other file stands in for the output of a compaction.
    let other = disk.fill_up_to(0);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            std::thread::sleep(Duration::from_millis(500));
            fs::remove_file(other).unwrap();
        });
        (0..count).for_each(|number| assert!(db.delete(key(number)).unwrap()));
    });
}

#[test]
#[ignore = "needs root"]
fn database_opens_on_a_disk_that_another_application_has_filled() {
    let disk = SmallDisk::mount(64);
    let path = disk.path().join("db");
    let open = format!("open {} Fsync", path.display());
    let mut program = Program::open(&path, Fsync);
    program.run("set kept 1x300000");
    program.run("set deleted 2x300000");
    program.run("close");

    for free_kib in [0, 100, 260, 280] {
        let other = disk.fill_up_to(free_kib << 10);
        match program.try_run(&open) {
            Ok(_) => _ = program.run("close"),
            Err(error) => assert!(error.starts_with("TryLater"), "{free_kib} KiB: {error}"),
        }
        fs::remove_file(other).unwrap();
    }

    let other = disk.fill_up_to(2 * MIB);
    program.run(&open);
    assert_eq!(program.run("delete deleted"), "true");
    assert!(!try_write(&mut program, "set new 3x20"));

    fs::remove_file(other).unwrap();
    program.run("set new 3x20");
    assert_eq!(program.run("get kept"), "1x300000");
}

#[test]
#[ignore = "needs root"]
fn node_log_opens_without_free_space_for_a_whole_segment() {
    let disk = SmallDisk::mount(4);
    let log = SharedLog::open(RealDisk, &disk.path().join("log"), LogOptions::default());
    assert!(log.is_ok(), "{log:?}");
}

#[test]
#[ignore = "needs root"]
fn read_only_disk_is_named_as_the_cause() {
    let disk = SmallDisk::mount(64);
    let mut program = Program::open(disk.path(), Fsync);
    program.run("close");
    disk.run_mount("remount,ro");

    let error = program.try_run(&format!("open {} Fsync", disk.path().display())).unwrap_err();
    assert!(error.starts_with("Unusable") && error.contains("must be writable"), "{error}");
}

/// A random workload on a small disk, with a model of the expected database contents.
struct Model {
    random: SmallRng,
    program: Program,
    disk: SmallDisk,
    disk_bytes: u64,
    now_ms: u64,
    /// A counter that makes each value and each lock unique.
    serial: u64,
    keys: BTreeMap<u64, String>,
    queue: VecDeque<String>,
    stream: VecDeque<String>,
    expired_locks: Vec<u64>,
    rejected_writes: u32,
}

/// The data structure to which a write adds its value.
#[derive(Clone, Copy, Debug)]
enum Target {
    Key,
    Queue,
    Stream,
}

impl Model {
    const KEYS: u64 = 5_000;
    const LENGTHS: [u64; 5] = [100, 3_000, 10_000, 40_000, 1_200_000];
    const WRITES_PER_STEP_MAX: u32 = 4_000;

    fn new(seed: u64) -> Model {
        let mut random = SmallRng::seed_from_u64(seed);
        let mebibytes = *[32, 48, 100].choose(&mut random).unwrap();
        let disk = SmallDisk::mount(mebibytes);
        Model {
            random,
            program: Program::open(disk.path(), Relaxed),
            disk,
            disk_bytes: mebibytes * MIB,
            now_ms: START_MS,
            serial: 0,
            keys: BTreeMap::new(),
            queue: VecDeque::new(),
            stream: VecDeque::new(),
            expired_locks: Vec::new(),
            rejected_writes: 0,
        }
    }

    fn step(&mut self) {
        match self.random.random_range(0..10) {
            0..=3 => self.write_many(),
            4 => {
                let percent = self.random.random_range(10..100);
                self.delete(percent);
            }
            5 => self.make_room(),
            6 => self.move_clock(),
            _ => self.restart(),
        }
    }

    /// Writes values of the same length until the disk is full.
    fn write_many(&mut self) {
        let targets = [Target::Key, Target::Queue, Target::Stream];
        let target = *targets.choose(&mut self.random).unwrap();
        let length = *Self::LENGTHS.choose(&mut self.random).unwrap();
        println!("writing {length} bytes to {target:?}");

        for _ in 0..Self::WRITES_PER_STEP_MAX {
            if !self.write(target, length, try_write) {
                self.rejected_writes += 1;
                return;
            }
        }
    }

    fn write(&mut self, target: Target, length: u64, run: fn(&mut Program, &str) -> bool) -> bool {
        self.serial += 1;
        let value = format!("{}x{length}", self.serial);
        let key = self.serial % Self::KEYS;
        let command = match target {
            Target::Key => format!("set {key} {value}"),
            Target::Queue => format!("push {value}"),
            Target::Stream => format!("add {value}"),
        };

        let is_written = run(&mut self.program, &command);
        match target {
            _ if !is_written => {}
            Target::Key => _ = self.keys.insert(key, value),
            Target::Queue => self.queue.push_back(value),
            Target::Stream => self.stream.push_back(value),
        }
        is_written
    }

    /// Deletes a percentage of the keys, messages and stream entries. Deletions must always
    /// succeed.
    fn delete(&mut self, percent: usize) {
        println!("deleting {percent}%");
        self.keys.retain(|key, _| {
            let is_deleted = self.random.random_range(0..100) < percent;
            if is_deleted {
                assert_eq!(self.program.run(&format!("delete {key}")), "true");
            }
            !is_deleted
        });

        for value in self.queue.drain(..(self.queue.len() * percent).div_ceil(100)) {
            assert_eq!(self.program.run("work"), value);
        }

        self.stream.drain(..(self.stream.len() * percent).div_ceil(100));
        self.program.run(&format!("trim {}", self.stream.len()));
    }

    /// Deletes data until it uses at most 10% of the disk, and then checks that another 10% can be
    /// written.
    fn make_room(&mut self) {
        while self.live_bytes() > self.disk_bytes / 10 {
            self.delete(60);
        }

        println!("writing a tenth of the disk");
        let write = |program: &mut Program, command: &str| {
            write_eventually(program, command);
            true
        };
        for _ in 0..self.disk_bytes / 10 / 30_000 {
            for target in [Target::Key, Target::Queue, Target::Stream] {
                self.write(target, 10_000, write);
            }
        }
    }

    fn live_bytes(&self) -> u64 {
        let values = self.keys.values().chain(&self.queue).chain(&self.stream);
        values.map(|value| value.split_once('x').unwrap().1.parse::<u64>().unwrap()).sum()
    }

    /// Makes the clock jump, and checks that a lock still expires on time.
    fn move_clock(&mut self) {
        let jump_ms = *[60_000, DAY_MS].choose(&mut self.random).unwrap();
        let is_forward = self.random.random();
        println!("moving the clock by {jump_ms} ms, forward: {is_forward}");
        self.set_clock(if is_forward { self.now_ms + jump_ms } else { self.now_ms - jump_ms });

        self.serial += 1;
        let lock = self.serial;
        if try_write(&mut self.program, &format!("lock lock-{lock}")) {
            self.set_clock(self.now_ms + 999);
            assert_eq!(self.program.run(&format!("get lock-{lock}")), "0x8");
            self.set_clock(self.now_ms + 1);
            self.expired_locks.push(lock);
        }
        self.check_locks();

        // The expiry is final once a write has been logged after it.
        self.program.run("delete nothing");
    }

    fn set_clock(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        self.program.run(&format!("clock {now_ms}"));
    }

    /// Closes the database or kills the process at a random point in its work, and then reopens the
    /// database.
    fn restart(&mut self) {
        let durability = *[Fsync, Relaxed].choose(&mut self.random).unwrap();
        let open = format!("open {} {durability:?}", self.disk.path().display());
        let ending = self.random.random_range(0..4);
        println!("restarting in way {ending}, {durability:?}");

        match ending {
            0 => _ = self.program.run("close"),
            1 => self.program.send("close"),
            2 => self.program.send("set unacknowledged 0x40000"),
            _ => {
                self.replace_program();
                self.program.send(&open);
            }
        }
        thread::sleep(Duration::from_micros(self.random.random_range(0..20_000)));

        self.replace_program();
        self.program.run(&open);
        self.check();
    }

    fn replace_program(&mut self) {
        self.program = Program::start();
        self.set_clock(self.now_ms);
    }

    fn check(&mut self) {
        for key in 0..Self::KEYS {
            let expected = self.keys.get(&key).map_or("", String::as_str);
            assert_eq!(self.program.run(&format!("get {key}")), expected, "key {key}");
        }
        assert!(["", "0x40000"].contains(&self.program.run("get unacknowledged").as_str()));
        assert_eq!(self.program.run("ready"), self.queue.len().to_string());
        assert!(self.program.run("entries") == self.stream.make_contiguous().join(" "));
        self.check_locks();
    }

    fn check_locks(&mut self) {
        for lock in &self.expired_locks {
            assert_eq!(self.program.run(&format!("get lock-{lock}")), "", "lock {lock}");
        }
    }
}

fn run_model(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        println!("seed {seed}");
        let mut model = Model::new(seed);

        let mut steps = 0;
        while steps < 25 || model.rejected_writes < 3 {
            model.step();
            steps += 1;
        }

        model.restart();
        model.make_room();
        model.delete(100);
        model.check();
    }
}

#[test]
#[ignore = "needs root"]
fn small_disk_loses_no_write_and_recovers_after_deletions() {
    run_model(0..3);
}

#[test]
#[ignore = "long: fills a small disk hundreds of times; needs root"]
fn small_disk_loses_no_write_and_recovers_after_deletions_with_many_seeds() {
    run_model(3..50);
}
