//! The reply to one request of a pipeline.

use bytes::{Bytes, BytesMut};
use flin_resp::{Protocol, Value};

use crate::part::Answer;

/// A reply that can be sent once its pipeline has run.
pub struct PipelineReply {
    /// The position of its command in the command table, for the counters.
    pub command: Option<usize>,
    /// The versions of keys that the connection watches from now on.
    pub watched: Vec<(Bytes, u64)>,
    pub(super) protocol: Protocol,
    /// Null until its request has run.
    pub(super) answer: Answer,
}

impl PipelineReply {
    /// The reply, unless another node has encoded it.
    #[inline]
    pub fn value(&mut self) -> Option<&mut Value> {
        if let Answer::Value(value) = &mut self.answer { Some(value) } else { None }
    }

    /// Its text, if it is an error.
    #[inline]
    pub fn error(&self) -> Option<&[u8]> {
        match &self.answer {
            Answer::Encoded(bytes) => bytes.strip_prefix(b"-"),
            Answer::Value(Value::Error(text)) => Some(text.as_bytes()),
            _ => None,
        }
    }

    /// Appends it to `out`, in the protocol of its request.
    pub fn encode(&self, out: &mut BytesMut) {
        self.answer.encode(self.protocol, out);
    }
}
