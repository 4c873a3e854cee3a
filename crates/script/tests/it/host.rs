//! A host that records requests.

use std::cell::Cell;

use bytes::Bytes;
use flin_resp::Value;
use flin_script::{Aborted, Host, Pool, StopCheck, Stopped};

pub struct FakeHost {
    pub requests: Vec<Vec<Bytes>>,
    pub reply: Result<Value, Aborted>,
    /// Only this check says "stop".
    pub stops_at_check: u64,
}

impl Default for FakeHost {
    fn default() -> Self {
        FakeHost { requests: Vec::new(), reply: Ok(Value::OK), stops_at_check: u64::MAX }
    }
}

impl Host for FakeHost {
    fn call(&mut self, request: &[Bytes]) -> Result<Value, Aborted> {
        self.requests.push(request.to_vec());
        self.reply.clone()
    }

    fn allows(&self, _: &[Bytes]) -> bool {
        true
    }

    fn stop_check(&self) -> StopCheck {
        let (checks, last) = (Cell::new(0), self.stops_at_check);
        Box::new(move || checks.replace(checks.get() + 1) == last)
    }
}

impl FakeHost {
    pub fn run(&mut self, pool: &Pool, source: &str) -> Result<Value, Stopped> {
        pool.run_script(&pool.compile_script(source.as_bytes()).expect(source), &[], &[], self)
    }
}

pub fn run(pool: &Pool, source: &str) -> Result<Value, Stopped> {
    FakeHost::default().run(pool, source)
}

pub fn assert_fails(pool: &Pool, source: &str, words: &str) {
    let reply = run(pool, source);
    assert!(
        matches!(&reply, Ok(Value::Error(text)) if text.contains(words)),
        "{source}: {reply:?}"
    );
}
