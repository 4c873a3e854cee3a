//! Converts errors to RESP replies. This is the only place that assigns an error code to a
//! [`RequestError`].
//!
//! Clients automatically retry after `MOVED`, `TRYAGAIN` and `CLUSTERDOWN`, so these codes are only
//! returned if the command was definitely not executed. If a write may still take effect, the code
//! is `UNKNOWNOUTCOME`.

use flin_commands::Mode;
use flin_commands::errors::static_error;
use flin_data::operation::Refusal;
use flin_groups::eviction_policy::CACHE_IS_FULL;
use flin_groups::routing::requests::{RequestError, Topology};
use flin_resp::Value;

use crate::client_memory::Exhausted;

/// The reply to the requests that follow a [failure](Value::is_failure) in their pipeline.
pub(crate) const BEHIND_FAILURE: Value =
    static_error("TRYAGAIN the command was not executed, because an earlier command has failed");

/// Returns the error reply for a failed request. `write` is whether the request would have changed
/// data, and `slot` is the hash slot of its first key, if it has one.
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
                // During a leadership transfer, two nodes must not redirect a client to each other.
                _ if *leader == topology.node => {
                    static_error("TRYAGAIN the partition's leadership is moving")
                }
                (Some(slot), Some(member)) => {
                    Value::error(format!("MOVED {slot} {}", member.client_address))
                }
                _ => static_error("CLUSTERDOWN the partition's leader is not known here"),
            }
        }
        RequestError::NotLeader { .. } => {
            static_error("CLUSTERDOWN Hash slot not served: it has no leader")
        }
        RequestError::TryLater(message) if *message == Refusal::Restoring.to_string() => {
            Value::error(format!("LOADING {message}"))
        }
        RequestError::TryLater(message) => Value::error(format!("TRYAGAIN {message}")),
        RequestError::NoSpace(message) if message == CACHE_IS_FULL => {
            static_error("OOM command not allowed when used memory > 'maxmemory'.")
        }
        // Clients recognize `OOM`, the error code that Redis uses when it is out of memory.
        RequestError::NoSpace(message) => {
            Value::error(format!("OOM command not allowed: {message}"))
        }
        RequestError::Unknown(message) if write => Value::error(format!(
            "UNKNOWNOUTCOME the write may or may not have been applied: {message}"
        )),
        RequestError::Unknown(message) => Value::error(format!("TRYAGAIN {message}")),
        RequestError::Refused(message) => Value::error(format!("ERR {message}")),
    }
}

/// Returns the error reply for a request that was rejected for lack of memory.
pub fn exhausted(exhausted: Exhausted) -> Value {
    Value::error(format!("TRYAGAIN {exhausted}"))
}
