//! Counts keyspace hits and misses for `INFO`.

use flin_resp::Value;

use crate::{Command, CommandCategory, Flag, Keys};

/// The number of reads that found data and the number that did not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lookups {
    /// The number of reads that found data.
    pub hits: u64,
    /// The number of reads that found nothing.
    pub misses: u64,
}

impl Lookups {
    /// Counts `reply` as a hit or a miss if `command` reads keys.
    #[inline]
    pub fn count(&mut self, command: &Command, reply: &Value) {
        if command.has(Flag::ReadOnly)
            && command.keys != Keys::None
            && command.category != CommandCategory::Scripting
        {
            self.count_read(command, reply);
        }
    }

    fn count_read(&mut self, command: &Command, reply: &Value) {
        let is_miss = match reply {
            Value::Error(_) => return,
            Value::Null | Value::NullArray => true,
            Value::Array(values) if matches!(command.name, "mget" | "json.mget") => {
                return values.iter().for_each(|value| self.count_read(command, value));
            }
            Value::Array(values) | Value::Set(values) => {
                values.iter().all(|value| *value == Value::Null)
            }
            Value::Map(pairs) | Value::Pairs(pairs) => pairs.is_empty(),
            Value::ByProtocol(forms) => return self.count_read(command, &forms.0),
            Value::Simple(kind) => kind == "none",
            Value::Integer(number) => match command.name {
                "ttl" | "pttl" | "expiretime" | "pexpiretime" => *number == -2,
                "bitpos" | "getbit" | "lpos" | "object" | "zrank" | "zrevrank" => false,
                _ => *number == 0,
            },
            _ => false,
        };

        if is_miss { self.misses += 1 } else { self.hits += 1 }
    }
}
