//! Parses the replies to queue commands (`docs/build/queues.md`).

use redis::Value;

use super::reply::Reply as _;

/// A message in a reply to `Q.TAKE` or `Q.DEAD`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// The message's id within its queue.
    pub id: u64,
    /// The receipt of a leased message, or the reason why a message became a dead letter.
    pub note: Vec<u8>,
    /// The message's contents.
    pub payload: Vec<u8>,
    /// How many times the message has been delivered.
    pub deliveries: u32,
}

/// The counts that `Q.LEN` returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lengths {
    /// The number of ready, leased and delayed messages, which still have to be processed.
    pub alive: u64,
    /// The number of dead letters.
    pub dead: u64,
}

impl Message {
    /// Parses the messages in a reply.
    ///
    /// # Errors
    /// Fails if the reply is not a list of messages. The error includes the reply.
    pub fn all(answer: &Value) -> Result<Vec<Self>, String> {
        let messages = match answer {
            Value::Array(messages) => messages.iter().map(Self::parse).collect(),
            _ => None,
        };
        messages.ok_or_else(|| format!("expected messages, got {answer:?}"))
    }

    fn parse(value: &Value) -> Option<Self> {
        let Value::Array(fields) = value else { return None };
        let [
            Value::Int(id),
            Value::BulkString(note),
            Value::BulkString(payload),
            Value::Int(deliveries),
            _,
        ] = fields.as_slice()
        else {
            return None;
        };
        Some(Self {
            id: u64::try_from(*id).ok()?,
            note: note.clone(),
            payload: payload.clone(),
            deliveries: u32::try_from(*deliveries).ok()?,
        })
    }
}

impl Lengths {
    /// Parses the counts in a reply.
    ///
    /// # Errors
    /// Fails if the reply does not contain the counts. The error includes the reply.
    pub fn parse(answer: &Value) -> Result<Self, String> {
        let count = |name: &str| {
            let Value::Array(fields) = answer else { return None };
            let named = fields.chunks_exact(2).find(|pair| pair[0].text() == Some(name))?;
            let Value::Int(count) = named[1] else { return None };
            u64::try_from(count).ok()
        };
        let counts = || {
            let alive = count("ready")? + count("leased")? + count("delayed")?;
            Some(Self { alive, dead: count("dead")? })
        };
        counts().ok_or_else(|| format!("expected lengths, got {answer:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bulk(text: &'static str) -> Value {
        Value::BulkString(text.into())
    }

    #[test]
    fn message_is_parsed_as_documented() {
        let [id, deliveries] = [6_291_456, 1].map(Value::Int);
        let headers = Value::Array(Vec::new());
        let message =
            Value::Array(vec![id, bulk("6291456-1"), bulk("welcome ada"), deliveries, headers]);
        let read = Message::all(&Value::Array(vec![message])).expect("one message");
        let expected = Message {
            id: 6_291_456,
            note: "6291456-1".into(),
            payload: "welcome ada".into(),
            deliveries: 1,
        };
        assert_eq!(read, [expected]);
        assert_eq!(Message::all(&Value::Array(Vec::new())), Ok(Vec::new()));
        assert!(Message::all(&Value::Nil).is_err());
        assert!(Message::all(&Value::Array(vec![Value::Nil])).is_err());
    }

    #[test]
    fn lengths_are_found_by_their_names() {
        let named = [("ready", 1), ("leased", 20), ("delayed", 300), ("dead", 4)];
        let fields = named.iter().flat_map(|(name, count)| [bulk(name), Value::Int(*count)]);
        let answer = Value::Array(fields.collect());
        assert_eq!(Lengths::parse(&answer), Ok(Lengths { alive: 321, dead: 4 }));
        assert!(Lengths::parse(&Value::Array(vec![bulk("ready"), Value::Int(1)])).is_err());
    }
}
