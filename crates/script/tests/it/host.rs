//! A host that records requests.

use std::cell::Cell;

use bytes::Bytes;
use flin_resp::Value;
use flin_script::{Aborted, Host, MemoryCheck, StopCheck, Stopped};

pub struct FakeHost {
    pub requests: Vec<Vec<Bytes>>,
    pub reply: Result<Value, Aborted>,
    /// The index of the only stop check that returns true.
    pub stops_at_check: u64,
    pub memory_bytes_max: Option<usize>,
}

impl Default for FakeHost {
    fn default() -> Self {
        FakeHost {
            requests: Vec::new(),
            reply: Ok(Value::OK),
            stops_at_check: u64::MAX,
            memory_bytes_max: None,
        }
    }
}

impl Host for FakeHost {
    fn call(&mut self, request: &[Bytes]) -> Result<Value, Aborted> {
        self.requests.push(request.to_vec());
        self.reply.clone()
    }

    fn has_command(&self, name: &[u8]) -> bool {
        name == b"get"
    }

    fn allows(&self, _: &[Bytes]) -> bool {
        true
    }

    fn memory_check(&self) -> Option<MemoryCheck> {
        let bytes_max = self.memory_bytes_max?;
        Some(Box::new(move |bytes| bytes <= bytes_max))
    }

    fn stop_check(&self) -> StopCheck {
        let checks = Cell::new(0);
        let last = self.stops_at_check;
        Box::new(move || checks.replace(checks.get() + 1) == last)
    }
}

impl FakeHost {
    pub fn run(&mut self, source: &str) -> Result<Value, Stopped> {
        flin_script::run_script(
            &flin_script::compile_script(source.as_bytes()).expect(source),
            &[],
            &[],
            self,
        )
    }
}

pub fn run(source: &str) -> Result<Value, Stopped> {
    FakeHost::default().run(source)
}

pub fn assert_fails(source: &str, words: &str) {
    let reply = run(source);
    assert!(
        matches!(&reply, Ok(Value::Error(text)) if text.contains(words)),
        "{source}: {reply:?}"
    );
}
