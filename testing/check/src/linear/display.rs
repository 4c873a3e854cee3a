//! Formats operations and failures for the report of a failed run.

use std::fmt;

use super::failure::{Failure, FailureKind};
use super::operation::{Action, Operation, Response, Value};

/// The number of operations to print from the end of the linearizable prefix.
const PREFIX_SHOWN: usize = 12;

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { object, kind, prefix, state, candidates } = self;
        match kind {
            FailureKind::NotLinearizable => write!(f, "object {object} is not linearizable")?,
            FailureKind::Undecided => write!(f, "object {object} is undecided: out of steps")?,
        }

        write!(
            f,
            "; the longest linearizable prefix has {} operations, the last of them",
            prefix.len()
        )?;
        for operation in &prefix[prefix.len().saturating_sub(PREFIX_SHOWN)..] {
            write!(f, "\n  {operation}")?;
        }

        write!(f, "\nstate after them:")?;
        for (key, value) in state {
            write!(f, " k{key}={}", DisplayValue(value))?;
        }

        write!(f, "\nnext has to come one of")?;
        for operation in candidates {
            write!(f, "\n  {operation}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..", self.from_us)?;
        match self.to_us {
            Some(to_us) => write!(f, "{to_us}")?,
            None => f.write_str("?")?,
        }
        write!(f, " client {}: {}", self.client, self.action)?;
        match &self.response {
            Some(response) => write!(f, " -> {response}"),
            None => f.write_str(" -> unknown"),
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Get(keys) => {
                f.write_str("get")?;
                keys.iter().try_for_each(|key| write!(f, " k{key}"))
            }
            Self::Put { pairs } => {
                f.write_str("put")?;
                pairs.iter().try_for_each(|(key, value)| write!(f, " k{key}={value}"))
            }
            Self::PutWithTtl { key, value, ttl_us } => {
                write!(f, "put k{key}={value} for {ttl_us} us")
            }
            Self::Add { key, by } => write!(f, "add {by} to k{key}"),
            Self::CompareAndSet { key, expected, value } => {
                write!(f, "set k{key} from {} to {}", DisplayValue(expected), DisplayValue(value))
            }
            Self::Delete { keys } => {
                f.write_str("delete")?;
                keys.iter().try_for_each(|key| write!(f, " k{key}"))
            }
            Self::Swap { key, value } => write!(f, "swap k{key} for {}", DisplayValue(value)),
        }
    }
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => f.write_str("done"),
            Self::Sum(sum) => write!(f, "sum {sum}"),
            Self::Count(count) => write!(f, "{count} of them"),
            Self::Found(value) => write!(f, "found {}", DisplayValue(value)),
            Self::Values(values) => {
                let values: Vec<_> =
                    values.iter().map(|value| DisplayValue(value).to_string()).collect();
                f.write_str(&values.join(" "))
            }
        }
    }
}

/// Displays a value, or `absent` if there is none.
struct DisplayValue<'a>(&'a Option<Value>);

impl fmt::Display for DisplayValue<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(value) => write!(f, "{value}"),
            None => f.write_str("absent"),
        }
    }
}
