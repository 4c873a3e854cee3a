//! Operations as clients record them.

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The value of a key.
pub type Value = i64;

/// A key within its object.
pub type Key = u8;

/// One operation of a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Operation {
    /// The client that invoked the operation. Each connection counts as a separate client.
    pub client: u32,
    /// The object that the operation accessed. An object is a group of keys that can be accessed
    /// together (a hash tag).
    pub object: u32,
    /// When the operation was invoked.
    pub from_us: u64,
    /// When the operation completed. This is `None` if there was no response, or if the response
    /// said that the outcome is unknown. Such an operation may take effect at any later time, or
    /// never.
    pub to_us: Option<u64>,
    /// The requested action.
    pub action: Action,
    /// The response, which is `None` if and only if `to_us` is `None`. Failed operations are not
    /// recorded.
    pub response: Option<Response>,
}

/// A requested action.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// One atomic read of several keys. Response: [`Response::Values`].
    Get(Vec<Key>),
    /// One atomic write without a TTL (SET, MSET). Response: [`Response::Done`].
    Put {
        /// The keys and their values. If a key appears more than once, its last value wins.
        pairs: Vec<(Key, Value)>,
    },
    /// A write with a TTL (SET PX). Response: [`Response::Done`].
    PutWithTtl {
        /// The key.
        key: Key,
        /// The value.
        value: Value,
        /// The TTL, as measured by the cluster's clocks.
        ttl_us: u64,
    },
    /// An increment (INCRBY), which treats an absent key as 0 and preserves any TTL. Response:
    /// [`Response::Sum`].
    Add {
        /// The key.
        key: Key,
        /// The increment.
        by: i64,
    },
    /// Writes `value` without a TTL if the key holds `expected`. In both fields, `None` stands for
    /// an absent key. Response: [`Response::Done`], or [`Response::Found`] if the key held
    /// something else.
    CompareAndSet {
        /// The key.
        key: Key,
        /// The expected value.
        expected: Option<Value>,
        /// The new value.
        value: Option<Value>,
    },
    /// A delete (DEL). Response: [`Response::Count`] with the number of keys that were present.
    Delete {
        /// The keys.
        keys: Vec<Key>,
    },
    /// A write without a TTL that returns the old value (SET with GET, or GETDEL). Response:
    /// [`Response::Values`] with the old value.
    Swap {
        /// The key.
        key: Key,
        /// The new value.
        value: Option<Value>,
    },
}

/// The response to an [`Action`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    /// The action succeeded.
    Done,
    /// The value after an [`Action::Add`].
    Sum(i64),
    /// The number of keys that were present.
    Count(u64),
    /// The values, in the order of the requested keys.
    Values(Vec<Option<Value>>),
    /// The actual value, which differed from the expected one.
    Found(Option<Value>),
}

/// Why a history cannot be checked. `at` is the index of the operation.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum InvalidOperation {
    /// The operation completes before it is invoked.
    #[error("operation {at} completes at {to_us}, before its invocation at {from_us}")]
    Backwards {
        /// The index of the operation.
        at: usize,
        /// When the operation was invoked.
        from_us: u64,
        /// When the operation completed.
        to_us: u64,
    },
    /// The operation has a response but no completion time, or vice versa.
    #[error("operation {at} has only one of a completion time and a response")]
    Incomplete {
        /// The index of the operation.
        at: usize,
    },
    /// The response does not match the action.
    #[error("operation {at} has the response {response:?}, which does not belong to its action")]
    Mismatched {
        /// The index of the operation.
        at: usize,
        /// The response.
        response: Response,
    },
}

impl Operation {
    /// Checks that the operation is well-formed. `at` is its index in the history.
    pub(super) fn validate(&self, at: usize) -> Result<(), InvalidOperation> {
        match (self.to_us, &self.response) {
            (None, None) => Ok(()),
            (Some(to_us), Some(_)) if to_us < self.from_us => {
                Err(InvalidOperation::Backwards { at, from_us: self.from_us, to_us })
            }
            (Some(_), Some(response)) if self.action.accepts_response(response) => Ok(()),
            (Some(_), Some(response)) => {
                Err(InvalidOperation::Mismatched { at, response: response.clone() })
            }
            _ => Err(InvalidOperation::Incomplete { at }),
        }
    }
}

impl Action {
    fn accepts_response(&self, response: &Response) -> bool {
        match (self, response) {
            (Self::Get(keys), Response::Values(values)) => keys.len() == values.len(),
            (Self::Swap { .. }, Response::Values(values)) => values.len() == 1,
            (Self::Put { .. } | Self::PutWithTtl { .. }, Response::Done)
            | (Self::Add { .. }, Response::Sum(_))
            | (Self::CompareAndSet { .. }, Response::Done | Response::Found(_))
            | (Self::Delete { .. }, Response::Count(_)) => true,
            _ => false,
        }
    }
}
