//! The reply to a request in a batch, kept in the form in which it was produced.

use bytes::{Bytes, BytesMut};
use flin_data::operation::Reply;
use flin_groups::routing::forward::{decode_outcome, outcome};
use flin_groups::routing::requests::BatchResult;
use flin_proto::peer::ForwardResult;
use flin_resp::{Limits, Protocol, ReplyDecoder, Value};
use prost::Message as _;

/// The reply to a request.
pub(crate) enum ClientReply {
    /// A reply that has not been encoded yet.
    Value(Value),
    /// A reply from another node, already encoded in the client's protocol.
    Encoded(Bytes),
    /// The result of a [typed request](super::typed).
    Typed(BatchResult),
}

impl ClientReply {
    /// Decodes the `encoded` reply to a typed request.
    pub(super) fn decode_typed(encoded: Bytes) -> Option<ClientReply> {
        decode_outcome(ForwardResult::decode(encoded).ok()?.result?).ok().map(ClientReply::Typed)
    }

    /// Returns whether this node has produced the reply, and it is a [failure](Value::is_failure).
    pub(crate) fn is_failure(&self) -> bool {
        matches!(self, ClientReply::Value(value) if value.is_failure())
    }

    /// Returns the result of a typed request.
    pub(crate) fn into_typed(self) -> BatchResult {
        match self {
            ClientReply::Typed(result) => result,
            ClientReply::Value(_) | ClientReply::Encoded(_) => unreachable!("the request is typed"),
        }
    }

    /// Returns the reply, encoded in the request's `protocol`.
    pub(super) fn to_bytes(&self, protocol: Protocol) -> Bytes {
        let mut encoded = BytesMut::new();
        self.encode(protocol, &mut encoded);
        encoded.freeze()
    }

    /// Returns the approximate memory of the reply, which is no less than its encoded size unless
    /// the reply is tiny.
    pub(super) fn size_bytes(&self) -> usize {
        match self {
            ClientReply::Value(value) => value.memory_bytes(),
            ClientReply::Encoded(encoded) => encoded.len(),
            ClientReply::Typed(result) => result.iter().flatten().map(Reply::memory_bytes).sum(),
        }
    }

    /// Appends the reply to `out`, encoded in the request's `protocol`.
    pub(crate) fn encode(&self, protocol: Protocol, out: &mut BytesMut) {
        match self {
            ClientReply::Value(value) => value.encode(protocol, out),
            ClientReply::Encoded(encoded) => out.extend_from_slice(encoded),
            ClientReply::Typed(result) => {
                let message = ForwardResult { id: 0, result: Some(outcome(result.clone())) };
                message.encode(out).expect("the buffer grows");
            }
        }
    }

    /// Returns the value that a client using `protocol` would decode from this reply.
    pub(crate) fn decoded(&self, protocol: Protocol) -> Option<Value> {
        let limits = Limits {
            request_bytes_max: usize::MAX,
            bulk_bytes_max: usize::MAX,
            payload_bytes_max: usize::MAX,
            arguments_max: usize::MAX,
            inline_bytes_max: usize::MAX,
        };

        let mut encoded = BytesMut::new();
        self.encode(protocol, &mut encoded);
        ReplyDecoder::new(limits).decode(&mut encoded).ok()?
    }
}
