//! Errors in RESP: the one place where a [`RequestError`] gets its error code.
//!
//! MOVED, TRYAGAIN and CLUSTERDOWN are only returned if the command was surely not executed,
//! because clients send it again on their own. UNKNOWNOUTCOME is returned if a write may still take
//! effect.

use flin_commands::Mode;
use flin_commands::errors::constant;
use flin_groups::eviction_policy::CACHE_IS_FULL;
use flin_groups::routing::requests::{RequestError, Topology};
use flin_resp::Value;

use crate::client_memory::Exhausted;

/// The error reply to a failed request: `slot` is the hash slot of its first key, if it has one,
/// and `write` whether it would have changed something.
pub fn failed(
    error: &RequestError,
    write: bool,
    slot: Option<u16>,
    mode: Mode,
    topology: &Topology,
) -> Value {
    match error {
        RequestError::NotLeader { leader: Some(leader) } if mode == Mode::Redirect => {
            let members = topology.cluster.as_ref().map(|cluster| &cluster.members);
            match (slot, members.and_then(|members| members.get(leader))) {
                // While the leadership moves, two nodes must not redirect a client to each other.
                _ if *leader == topology.node => {
                    constant("TRYAGAIN the partition's leadership is moving")
                }
                (Some(slot), Some(member)) => {
                    Value::error(format!("MOVED {slot} {}", member.client_address))
                }
                _ => constant("CLUSTERDOWN the partition's leader is not known here"),
            }
        }
        RequestError::NotLeader { .. } => {
            constant("CLUSTERDOWN Hash slot not served: it has no leader")
        }
        RequestError::TryLater(words) => Value::error(format!("TRYAGAIN {words}")),
        RequestError::NoSpace(words) if words == CACHE_IS_FULL => {
            constant("OOM command not allowed when used memory > 'maxmemory'.")
        }
        // The error code of Redis for a full memory, which clients know.
        RequestError::NoSpace(words) => Value::error(format!("OOM command not allowed: {words}")),
        RequestError::Unknown(words) if write => Value::error(format!(
            "UNKNOWNOUTCOME the write may or may not have been applied: {words}"
        )),
        RequestError::Unknown(words) => Value::error(format!("TRYAGAIN {words}")),
        RequestError::Refused(words) => Value::error(format!("ERR {words}")),
    }
}

/// The error reply to a request that there is no memory for.
pub fn exhausted(exhausted: Exhausted) -> Value {
    Value::error(format!("TRYAGAIN {exhausted}"))
}
