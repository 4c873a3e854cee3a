//! The reply to one request of a pipeline.

use std::mem;

use bytes::{Bytes, BytesMut};
use flin_resp::{Protocol, Value};

use crate::batch::ClientReply;

/// A reply that is ready to be sent once its pipeline has run.
pub struct PipelineReply {
    /// The index of the request's command in the command table, used for the command counters.
    pub command: Option<usize>,
    /// The keys that the connection starts to watch with this request, and their versions.
    pub watched: Vec<(Bytes, u64)>,
    pub(super) protocol: Protocol,
    /// The reply itself, which is null until the request has run.
    pub(super) content: ClientReply,
}

impl PipelineReply {
    /// Returns the reply's value, or `None` if another node has already encoded it.
    #[inline]
    pub fn value(&mut self) -> Option<&mut Value> {
        if let ClientReply::Value(value) = &mut self.content { Some(value) } else { None }
    }

    /// Returns the error message if the reply is an error.
    #[inline]
    pub fn error(&self) -> Option<&[u8]> {
        match &self.content {
            ClientReply::Encoded(bytes) => bytes.strip_prefix(b"-"),
            ClientReply::Value(Value::Error(text)) => Some(text.as_bytes()),
            _ => None,
        }
    }

    /// Moves the reply out, and leaves a placeholder.
    pub(super) fn take(&mut self) -> PipelineReply {
        let watched = mem::take(&mut self.watched);
        let content = mem::replace(&mut self.content, ClientReply::Value(Value::Null));
        PipelineReply { watched, content, ..*self }
    }

    /// Appends the reply to `out`, encoded in the request's protocol.
    pub fn encode(&self, out: &mut BytesMut) {
        self.content.encode(self.protocol, out);
    }
}
