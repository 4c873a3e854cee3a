//! Typed requests, which contain operations instead of Redis commands. gRPC, the console and loops
//! over shards use them.

use bytes::Bytes;
use flin_commands::{HandlerStop, Tx};
use flin_data::operation::{Read, Refusal, Reply, WaiterId, Write};
use flin_groups::routing::requests::Operations;
use flin_proto::peer;
use flin_proto::peer::typed_request::Operations as Encoded;
use flin_resp::Value;
use flin_storage::ids::{NodeId, Timestamp};

/// Operations on arbitrary keys that run atomically. If one operation is rejected, the other
/// operations are not rolled back.
#[derive(Clone)]
pub(crate) struct TypedRequest {
    /// Reads with their expected replies. The operations only run if all the replies match.
    pub(crate) conditions: Vec<(Read, Reply)>,
    pub(crate) operations: Operations,
    /// The blocked client that pops from the first key. The leader runs such pops in the order of
    /// the key's wait queue.
    pub(crate) waiter: Option<WaiterId>,
}

impl From<Operations> for TypedRequest {
    fn from(operations: Operations) -> Self {
        TypedRequest { conditions: Vec::new(), operations, waiter: None }
    }
}

impl TypedRequest {
    pub(crate) fn each_key(&self, visit: &mut dyn FnMut(&Bytes)) {
        self.conditions.iter().flat_map(|(read, _)| read.keys()).for_each(&mut *visit);
        match &self.operations {
            Operations::Writes(writes) => writes.iter().for_each(|write| write.each_key(visit)),
            Operations::Reads(reads) => reads.iter().flat_map(Read::keys).for_each(visit),
        }
    }

    /// Returns whether the request does nothing but read the versions of keys.
    pub(super) fn only_reads_versions(&self) -> bool {
        let Operations::Reads(reads) = &self.operations else { return false };
        let is_version = |read| matches!(read, &Read::Version { .. } | &Read::VersionSince { .. });
        self.conditions.is_empty() && reads.iter().all(is_version)
    }

    pub(super) fn size_bytes(&self) -> usize {
        let expected: usize = self.conditions.iter().map(|(_, reply)| reply.value_bytes()).sum();
        match &self.operations {
            Operations::Writes(writes) => {
                expected + writes.iter().map(Write::size_bytes).sum::<usize>()
            }
            Operations::Reads(reads) => reads.iter().flat_map(Read::keys).map(Bytes::len).sum(),
        }
    }

    /// Runs the request and returns one reply per operation, or no replies if a condition does not
    /// hold. If the request has conditions and they hold, [`Reply::Ok`] is appended to the replies.
    pub(super) fn run(&self, tx: &mut Tx<'_, '_>) -> Result<Vec<Reply>, HandlerStop> {
        for (read, expected) in &self.conditions {
            if tx.transaction()?.read(read.clone())? != *expected {
                return Ok(Vec::new());
            }
        }

        let mut replies = Vec::with_capacity(self.operations.count());
        match &self.operations {
            Operations::Writes(writes) => {
                for write in writes {
                    replies.push(tx.apply(write.clone())?);
                }
            }
            Operations::Reads(reads) => {
                for read in reads {
                    replies.push(tx.transaction()?.read(read.clone())?);
                }
            }
        }

        // During a restore, partitions start serving one at a time. Roll back so that the
        // transaction is not applied to only some of them.
        if tx.report.is_transaction && replies.contains(&Refusal::Restoring.into()) {
            return Err(HandlerStop::Rollback(Value::error(format!(
                "TRYAGAIN {}",
                Refusal::Restoring
            ))));
        }

        replies.extend((!self.conditions.is_empty()).then_some(Reply::Ok));
        Ok(replies)
    }

    pub(super) fn encode(&self) -> peer::TypedRequest {
        let (conditions, expected): (Vec<_>, Vec<_>) = self.conditions.iter().cloned().unzip();
        let operations = match &self.operations {
            Operations::Writes(writes) => Encoded::Writes(Write::encode_all(writes)),
            Operations::Reads(reads) => Encoded::Reads(Read::encode_all(reads)),
        };
        peer::TypedRequest {
            operations: Some(operations),
            conditions: Read::encode_all(&conditions),
            expected: Reply::encode_all(&expected),
            waiter: self.waiter.map(|WaiterId { since, node, sequence }| peer::Waiter {
                since_ms: since.0,
                node: node.0,
                sequence,
            }),
        }
    }

    pub(super) fn decode(message: peer::TypedRequest) -> Option<Self> {
        let conditions = Read::decode_all(message.conditions).ok()?;
        let expected = Reply::decode_all(message.expected).ok()?;
        let operations = match message.operations? {
            Encoded::Writes(bytes) => Operations::Writes(Write::decode_all(bytes).ok()?),
            Encoded::Reads(bytes) => Operations::Reads(Read::decode_all(bytes).ok()?),
        };
        let conditions = conditions.into_iter().zip(expected).collect();
        let waiter = message.waiter.map(|peer::Waiter { since_ms, node, sequence }| WaiterId {
            since: Timestamp(since_ms),
            node: NodeId(node),
            sequence,
        });
        Some(TypedRequest { conditions, operations, waiter })
    }
}
