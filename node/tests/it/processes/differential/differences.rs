//! The cases in which Flin deliberately replies differently from Redis, and why. Any difference
//! that is not listed here is a bug in one of the two servers.

use bytes::Bytes;
use flin_commands::Command;
use flin_resp::Value;

use super::name;

/// A class of requests to which Flin and Redis reply differently.
pub struct Difference {
    pub what: &'static str,
    pub reason: &'static str,
    /// Whether the request also has a different effect on its keys in the two servers.
    pub parts: bool,
    pub request: fn(&[Bytes]) -> bool,
    /// A predicate that matches the two replies, with Redis's reply first and Flin's second.
    pub replies: fn(&Value, &Value) -> bool,
}

/// All declared differences for requests that are valid RESP.
pub const REQUESTS: &[Difference] = &[
    Difference {
        what: "GETEX of an absent key, or one of another type, with a time that cannot be",
        reason: "Flin refuses what is surely wrong before it asks a partition, so that it never \
                 reaches a log.",
        parts: false,
        request: |request| is_command(request, &["getex"]),
        replies: |redis, flin| {
            (*redis == Value::Null || error_starts_with(redis, "WRONGTYPE "))
                && is_number_error(flin)
        },
    },
    Difference {
        what: "LINDEX and LSET with an index that is no number",
        reason: "Redis looks at the key first; Flin refuses what is surely wrong before it asks a \
                 partition.",
        parts: false,
        request: |request| is_command(request, &["lindex", "lset"]),
        replies: |_, flin| is_error(flin, "ERR value is not an integer or out of range"),
    },
    Difference {
        what: "LSET with an index beyond 32 bits",
        reason: "Redis 8 cuts the index to 32 bits, and sets another element. Flin finds it out of \
                 range, as Redis 7.0 does.",
        parts: true,
        request: |request| {
            let index = || str::from_utf8(request.get(2)?).ok()?.parse::<i64>().ok();
            is_command(request, &["lset"])
                && index().is_some_and(|index| i32::try_from(index).is_err())
        },
        replies: |redis, flin| !redis.is_error() && is_error(flin, "ERR index out of range"),
    },
    Difference {
        what: "XREADGROUP after the greatest id",
        reason: "Redis takes it for `>`, which it keeps as that id. Flin returns the pending \
                 entries after it: none.",
        parts: true,
        request: |request| {
            let greatest = format!("{0}-{0}", u64::MAX);
            is_command(request, &["xreadgroup"]) && request.iter().any(|word| *word == greatest)
        },
        replies: |redis, flin| !redis.is_error() && !flin.is_error(),
    },
    Difference {
        what: "a random member",
        reason: "The choice is random.",
        parts: true,
        request: |request| {
            is_command(request, &["spop", "srandmember", "hrandfield"]) && request.len() == 2
        },
        replies: |redis, flin| matches!((redis, flin), (Value::Bulk(_), Value::Bulk(_))),
    },
    Difference {
        what: "HSCAN and SSCAN with options that cannot be",
        reason: "Redis looks at the key first; Flin refuses what is surely wrong before it asks a \
                 partition.",
        parts: false,
        request: |request| is_command(request, &["hscan", "sscan"]),
        replies: |_, flin| flin.is_error(),
    },
    Difference {
        what: "a value that is too long",
        reason: "The limit is a number in Flin and a setting in Redis, and each names its own.",
        parts: false,
        request: |request| is_command(request, &["append", "setrange"]),
        replies: |redis, flin| {
            let words = "ERR string exceeds maximum allowed size (";
            error_starts_with(redis, words) && error_starts_with(flin, words)
        },
    },
    Difference {
        what: "SCAN with an empty cursor",
        reason: "Redis begins anew; Flin takes it for the mistake that it is.",
        parts: false,
        request: |request| {
            is_command(request, &["scan"]) && request.get(1).is_some_and(Bytes::is_empty)
        },
        replies: |_, flin| is_error(flin, "ERR invalid cursor"),
    },
    Difference {
        what: "an unknown option with a zero byte in it",
        reason: "Redis shows what stands before the zero byte, Flin all of it.",
        parts: false,
        request: |request| request.iter().skip(3).any(|option| option.contains(&0)),
        replies: |redis, flin| {
            let words = ["ERR Unsupported option ", "ERR Unrecognized XCLAIM option "];
            words
                .iter()
                .any(|words| error_starts_with(redis, words) && error_starts_with(flin, words))
        },
    },
    Difference {
        what: "a group of consumers that is not there",
        reason: "Redis names the key and the group in several ways; a partition answers with a \
                 number, for which there are words.",
        parts: false,
        request: is_stream_request,
        replies: |redis, flin| {
            error_starts_with(redis, "NOGROUP ") && error_starts_with(flin, "NOGROUP ")
        },
    },
    Difference {
        what: "a request about a stream that is surely wrong",
        reason: "Redis looks at the key first; Flin refuses what is surely wrong before it asks a \
                 partition.",
        parts: false,
        request: is_stream_request,
        replies: |redis, flin| {
            !redis.is_error() && error_starts_with(flin, "ERR ")
                || is_key_error(redis) && flin.is_error()
        },
    },
    Difference {
        what: "an id with a space or a sign before it",
        reason: "Redis reads it as the C library does; Flin takes it for the mistake that it is.",
        parts: true,
        request: |request| {
            is_command(request, &["xack", "xclaim", "xdel"])
                && request.last().is_some_and(|id| matches!(id[..], [b' ' | b'-', _, ..]))
        },
        replies: |redis, flin| !redis.is_error() && error_starts_with(flin, "ERR "),
    },
    Difference {
        what: "XREAD and XREADGROUP with ids that do not fit",
        reason: "Redis 8 has other words for it than Redis 7.0 and Flin.",
        parts: false,
        request: |request| is_command(request, &["xread", "xreadgroup"]),
        replies: |redis, flin| {
            (error_starts_with(redis, "ERR Unbalanced 'xread")
                && error_starts_with(flin, "ERR Unbalanced XREAD"))
                || (error_starts_with(redis, "ERR The + ID is meaningless")
                    && error_starts_with(flin, "ERR Invalid stream ID"))
        },
    },
    Difference {
        what: "XRANGE and XREVRANGE with COUNT 0",
        reason: "Redis has a null for it where there is a stream, and no entries where there is \
                 none.",
        parts: false,
        request: |request| is_command(request, &["xrange", "xrevrange"]),
        replies: |redis, flin| {
            matches!(redis, Value::Null | Value::NullArray) && *flin == Value::Array(Vec::new())
        },
    },
    Difference {
        what: "an unknown command: how much of its arguments is repeated",
        reason: "Redis repeats 128 bytes of all and nothing behind a zero; Flin up to 128 of each \
                 of the first.",
        parts: false,
        request: |request| Command::find(&request[0]).is_none(),
        replies: |redis, flin| {
            let words = "ERR unknown command '";
            error_starts_with(redis, words) && error_starts_with(flin, words)
        },
    },
    Difference {
        what: "COMMAND GETKEYS of a command without arguments",
        reason: "Its arity is -4 in Redis 7.0, and -3 in later versions and in Flin.",
        parts: false,
        request: |request| is_command(request, &["command"]) && request.len() == 3,
        replies: |redis, _| {
            is_error(redis, "ERR wrong number of arguments for 'command|getkeys' command")
        },
    },
];

fn is_stream_request(request: &[Bytes]) -> bool {
    Command::find(&request[0])
        .is_some_and(|command| command.category == flin_commands::CommandCategory::Stream)
}

fn is_command(request: &[Bytes], names: &[&str]) -> bool {
    names.contains(&name(request).as_str())
}

fn is_error(value: &Value, words: &str) -> bool {
    matches!(value, Value::Error(message) if message == words)
}

fn error_starts_with(value: &Value, words: &str) -> bool {
    matches!(value, Value::Error(message) if message.starts_with(words))
}

fn is_key_error(value: &Value) -> bool {
    let words = ["NOGROUP ", "WRONGTYPE ", "ERR no such key", "ERR The XGROUP subcommand requires"];
    words.iter().any(|words| error_starts_with(value, words))
}

fn is_number_error(value: &Value) -> bool {
    error_starts_with(value, "ERR invalid expire time in ")
        || error_starts_with(value, "ERR value is not an integer")
}

const LEADING_ZERO_REASON: &str =
    "Flin has always read 01 as 1; Redis reads only what it would write itself.";

/// Raw byte streams that contain malformed or inline requests, each with a reason if the two
/// servers reply differently.
pub const STREAMS: &[(&[u8], Option<&str>)] = &[
    (b"PING\r\n", None),
    (b"PING\n", None),
    (b"  PING  \r\n", None),
    (b"\r\n\r\nPING\r\n", None),
    (b"ping \"a b\"\r\n", None),
    (b"ECHO 'it\\'s'\r\n", None),
    (b"ECHO \"\\x41\\n\\t\\\\\\\"\"\r\n", None),
    (b"ECHO \"\"\r\n", None),
    (b"ECHO a\tb\r\n", None),
    (b"SET k \"a\\x00b\"\r\nGET k\r\nDEL k\r\n", None),
    (b"ECHO \"a\r\nPING\r\n", None),
    (b"ECHO \"a\"b\r\nPING\r\n", None),
    (b"ECHO 'a'b\r\nPING\r\n", None),
    (b"*1\r\n$4\r\nPING\r\n", None),
    (b"*0\r\n*-1\r\n*1\r\n$4\r\nPING\r\n", None),
    (b"*-7\r\nPING\r\n", None),
    (b"*2\r\n$4\r\nECHO\r\n$0\r\n\r\n", None),
    (b"*2\r\n$4\r\nECHO\r\n$5\r\na\r\nbc\r\n", None),
    (b"*1\r\n$4\r\nPING\r\nPING\r\n*1\r\n$4\r\nPING\r\n", None),
    (b"*x\r\nPING\r\n", None),
    (b"*\r\nPING\r\n", None),
    (b"*01\r\n$4\r\nPING\r\n", Some(LEADING_ZERO_REASON)),
    (b"*+1\r\n$4\r\nPING\r\n", None),
    (b"* 1\r\n$4\r\nPING\r\n", None),
    (b"*99999999999999999999\r\nPING\r\n", None),
    (b"*1\r\n$-1\r\nPING\r\n", None),
    (b"*1\r\n$x\r\nPING\r\n", None),
    (b"*1\r\n$04\r\nPING\r\n", Some(LEADING_ZERO_REASON)),
    (b"*1\r\n$99999999999999999999\r\n", None),
    (b"*1\r\nPING\r\n", None),
    (b"*1\r\n+PING\r\n", None),
    (b"*1\r\n\r\nPING\r\n", Some("Flin shows which byte it was, Redis a blank for it.")),
    (b"*1\r\n$4\r\nPING", None),
    (b"*2\r\n$4\r\nECHO\r\n", None),
    (b"*1", None),
    (b"PING", None),
    (b"", None),
    (b"QUIT\r\nPING\r\n", None),
    (b"*1\r\n$4\r\nQUIT\r\n*1\r\n$4\r\nPING\r\n", None),
    (b"RESET\r\nPING\r\n", None),
    (b"HELLO 3 FROB\r\nPING\r\n", None),
];
