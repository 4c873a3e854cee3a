//! Classifies a request's outcome by the first word of its error (see "Errors" in
//! `docs/reference/commands.md`).

use redis::Value;

use super::reply::Reply as _;

/// What a client knows after one attempt.
#[derive(Debug, Clone, PartialEq)]
pub enum Answer {
    /// The request was executed.
    Done(Value),
    /// The request was definitely not executed, and a retry may succeed.
    NotDone(String),
    /// A write may or may not take effect.
    Unknown(String),
    /// The request was definitely not executed, and a retry would not help.
    Refused(String),
}

/// A `MOVED` redirection, which the router handles before the caller sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moved {
    /// The slot that has a different owner.
    pub slot: u16,
    /// The owner's address, as `host:port`.
    pub address: String,
}

impl Answer {
    /// Classifies a reply. An undocumented error counts as an unknown outcome, because it proves
    /// nothing.
    pub fn of(reply: Value) -> Self {
        let Some(text) = reply.error() else { return Self::Done(reply) };
        match text.split(' ').next().unwrap_or_default() {
            "MOVED" | "TRYAGAIN" | "CLUSTERDOWN" | "LOADING" | "OOM" => Self::NotDone(text),
            "ERR" | "WRONGTYPE" | "CROSSSLOT" | "NOAUTH" | "WRONGPASS" | "NOPERM" => {
                Self::Refused(text)
            }
            _ => Self::Unknown(text),
        }
    }
}

impl Moved {
    /// Parses an error such as `MOVED 3999 host:port`.
    pub fn parse(error: &str) -> Option<Self> {
        let mut words = error.split(' ');
        let kind = words.next()?;
        let slot = words.next()?;
        let address = words.next()?;
        let slot = slot.parse().ok()?;
        (kind == "MOVED").then(|| Self { slot, address: address.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_describe_the_outcome() {
        let parse = |text| redis::parse_redis_value(format!("-{text}\r\n").as_bytes());
        let of = |text| Answer::of(parse(text).expect("an error reply"));
        assert!(matches!(of("TRYAGAIN no leader yet"), Answer::NotDone(_)));
        assert!(matches!(of("UNKNOWNOUTCOME lost the leader"), Answer::Unknown(_)));
        assert!(matches!(of("WRONGTYPE no"), Answer::Refused(_)));
        assert!(matches!(of("SOMETHING new"), Answer::Unknown(_)));
        assert_eq!(Answer::of(Value::Nil), Answer::Done(Value::Nil));
    }

    #[test]
    fn a_redirection_names_slot_and_address() {
        let moved = Moved::parse("MOVED 3999 demo-1.demo-nodes:6384").expect("a redirection");
        assert_eq!((moved.slot, moved.address.as_str()), (3_999, "demo-1.demo-nodes:6384"));
        assert_eq!(Moved::parse("TRYAGAIN 1 a"), None);
    }
}
