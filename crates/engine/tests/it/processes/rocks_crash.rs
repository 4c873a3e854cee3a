//! Crash tests for the RocksDB engine. Each test reopens the files that a power failure could leave
//! behind, and checks that they match the state after some step and include everything that was
//! durable.

use std::collections::HashMap;
use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash, Hasher};
use std::ops::ControlFlow;
use std::path::Path;

use bytes::Bytes;
use flin_engine::rocks::{RocksEngine, RocksOptions};
use flin_fakes::MemoryEngine;
use flin_powercut::{CrashPoints, CrashTest, recorded_dir, scratch_dir, step_begun, step_durable};
use flin_storage::engine::{Edit, Engine, EngineError, Reader, WriteBatch};

/// The number of steps that the recorded process takes.
const STEPS: usize = 300;

/// The number of steps after which the engine is closed and reopened.
const STEPS_PER_OPENING: usize = 130;

/// The key that stores the number of the last step. Installs never change it.
const STEP: &[u8] = b"step";

/// Returns options with small memtables, to cause many flushes and compactions. Some values are
/// large enough to go to blob files.
fn options() -> RocksOptions {
    RocksOptions {
        write_buffer_bytes: 64 << 10,
        blob_bytes_min: 1 << 10,
        ..RocksOptions::default()
    }
}

fn is_install(step: usize) -> bool {
    step % 40 == 25
}

/// Performs one of the operations that a node runs on its engine.
fn take_step(engine: &dyn Engine, number: usize) {
    let value = Bytes::from(format!("{number:0>1500}"));
    if is_install(number) {
        let mut stage = engine.stage("range").expect("stage");
        for key in number..number + 20 {
            stage.put(format!("r{key:04}").as_bytes(), &value).expect("put");
        }
        stage.finish().expect("finish");
        engine.install("range", &[(b"r".into(), b"s".into())]).expect("install");
        return;
    }

    let own = Bytes::from(format!("k{:02}", number % 50));
    let in_range = Bytes::from(format!("r{number:04}"));
    let mut edits = vec![
        Edit::Put { key: Bytes::from_static(STEP), value: Bytes::from(number.to_string()) },
        Edit::Put { key: own, value: value.clone() },
        Edit::Put { key: in_range, value: value.slice(..100) },
    ];
    if number.is_multiple_of(7) {
        edits.push(Edit::Delete { key: Bytes::from(format!("k{:02}", number % 31)) });
    }
    if number.is_multiple_of(29) {
        let from = Bytes::from_static(b"k10");
        let to = Bytes::from_static(b"k20");
        edits.push(Edit::DeleteRange { from, to });
    }

    engine.write(WriteBatch { edits }).expect("write");
    if number % 60 == 50 {
        engine.flush().expect("flush");
    }
}

/// Returns a hash of all key-value pairs.
fn content(engine: &dyn Reader) -> u64 {
    let mut hasher = DefaultHasher::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        (key, value).hash(&mut hasher);
        ControlFlow::Continue(())
    };
    engine.scan(b"", b"~", &mut visit).expect("scan");
    hasher.finish()
}

/// Maps each content hash to the step that produces it.
fn contents() -> HashMap<u64, usize> {
    let model = MemoryEngine::new();
    let mut contents = HashMap::from([(content(&model), 0)]);
    for number in 1..=STEPS {
        take_step(&model, number);
        assert_eq!(
            contents.insert(content(&model), number),
            None,
            "step {number} changes something"
        );
    }
    contents
}

#[test]
fn recorded_process_uses_the_engine() {
    let Some(dir) = recorded_dir() else { return };
    let open = || RocksEngine::open(&dir, options()).expect("open");
    let mut engine = open();
    for step in 1..=STEPS {
        step_begun(step);
        take_step(&engine, step);
        let persisted = engine.get_persisted(STEP).expect("get").unwrap_or_default();
        // An install is durable when it returns, and so is everything before it.
        let persisted = String::from_utf8_lossy(&persisted).parse().unwrap_or(0);
        step_durable(if is_install(step) { step } else { persisted });
        if step.is_multiple_of(STEPS_PER_OPENING) {
            drop(engine);
            engine = open();
        }
    }
}

/// Opens an engine, checks that it is writable, and returns the step that its content corresponds
/// to in `contents`.
fn open(dir: &Path, contents: &HashMap<u64, usize>) -> Result<usize, String> {
    let describe = |error: EngineError| format!("{error}: {}", error.source);
    let engine = RocksEngine::open(dir, options()).map_err(describe)?;
    let step = contents.get(&content(&engine)).ok_or("a state that never existed")?;
    let next = Edit::Put { key: Bytes::from_static(STEP), value: Bytes::from_static(b"next") };
    engine.write(WriteBatch { edits: vec![next] }).map_err(describe)?;
    engine.flush().map_err(describe)?;
    Ok(*step)
}

fn check(points: CrashPoints) {
    let dir = scratch_dir();
    let test =
        CrashTest::record("processes::rocks_crash::recorded_process_uses_the_engine", dir.path());
    let contents = contents();
    test.check(points, |dir| open(dir, &contents));
}

#[test]
#[ignore = "needs strace"]
fn power_failure_recovers_to_a_step_boundary_with_all_durable_writes() {
    check(CrashPoints::Some(400));
}

#[test]
#[ignore = "long: the power fails after every single change, in eight ways"]
fn power_failure_at_any_point_recovers_to_a_step_boundary_with_all_durable_writes() {
    check(CrashPoints::All);
}
