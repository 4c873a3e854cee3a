//! Records the changes that a pipeline makes, for clients that cache keys.

use bytes::Bytes;

use super::Pipeline;
use crate::own_writes::{OwnWrite, OwnWrites};

impl Pipeline {
    /// Makes the pipeline record the changes that its requests make, and returns the keys that they
    /// may change. The changes of a procedure are not recorded.
    pub fn record_writes(&mut self) -> Vec<Bytes> {
        let writers = self.requests.iter().filter(|request| !request.only_reads);
        let keys: Vec<_> = writers.flat_map(|request| request.content.keys()).collect();
        self.own_writes = (!keys.is_empty()).then(OwnWrites::default);
        keys
    }

    /// Returns the [recorded](Pipeline::record_writes) changes, after the pipeline has run.
    pub fn take_own_writes(&mut self) -> Vec<OwnWrite> {
        self.own_writes.take().map(|writes| writes.take()).unwrap_or_default()
    }
}
