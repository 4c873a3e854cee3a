//! The reply to a request of a part, in the form in which it has arrived.

use bytes::{Bytes, BytesMut};
use flin_data::operation::Reply;
use flin_groups::routing::forward::{outcome, result_of};
use flin_groups::routing::requests::BatchResult;
use flin_proto::peer::ForwardResult;
use flin_resp::{Limits, Protocol, ReplyDecoder, Value};
use prost::Message as _;

/// The reply to a request.
pub(crate) enum Answer {
    Value(Value),
    /// In the protocol of its client, from another node.
    Encoded(Bytes),
    /// That of a [typed request](super::typed).
    Typed(BatchResult),
}

impl Answer {
    /// The answer to a typed request from its `encoded` form.
    pub(super) fn decode_typed(encoded: Bytes) -> Option<Answer> {
        result_of(ForwardResult::decode(encoded).ok()?.result?).ok().map(Answer::Typed)
    }

    /// About its size.
    pub(super) fn size_bytes(&self) -> usize {
        match self {
            Answer::Value(value) => value.approximate_bytes(),
            Answer::Encoded(encoded) => encoded.len(),
            Answer::Typed(result) => result.iter().flatten().map(Reply::value_bytes).sum(),
        }
    }

    /// Appends it to `out`, in the `protocol` of its request.
    pub(crate) fn encode(&self, protocol: Protocol, out: &mut BytesMut) {
        match self {
            Answer::Value(value) => value.encode(protocol, out),
            Answer::Encoded(encoded) => out.extend_from_slice(encoded),
            Answer::Typed(result) => {
                let message = ForwardResult { id: 0, result: Some(outcome(result.clone())) };
                message.encode(out).expect("the buffer grows");
            }
        }
    }

    /// What a client of this `protocol` decodes.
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
