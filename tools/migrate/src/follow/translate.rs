//! Translates a write that the source has replicated into requests that Flin supports.
//!
//! The source only replicates writes whose conditions were met, so conditions are dropped. Some
//! translations only have the same effect as the original write in the common case. Their replies
//! are checked to confirm that the common case applied.

use bytes::Bytes;
use flin_rdb::commands::Request;
use flin_rdb::{parse_number, request};
use flin_resp::Value;

/// The number of entries that a trim removes when it reaches its limit, in which case the trim is
/// incomplete.
const TRIM_LIMIT: i64 = 100_000;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) request: Request,
    pub(super) expected: Expected,
}

/// The reply that a step must receive, which shows that it had the same effect as the original
/// write in the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expected {
    Success,
    Count(i64),
    CompleteTrim,
    NoExpiringField,
}

impl Expected {
    pub(super) fn is_met_by(self, reply: &Value) -> bool {
        match (self, reply) {
            (Self::Success, reply) => !reply.is_error(),
            (Self::Count(expected), Value::Integer(count)) => *count == expected,
            (Self::CompleteTrim, Value::Integer(count)) => *count != TRIM_LIMIT,
            (Self::NoExpiringField, Value::Array(times)) => {
                times.iter().all(|time| matches!(time, Value::Integer(..0)))
            }
            _ => false,
        }
    }
}

impl From<Request> for Step {
    fn from(request: Request) -> Self {
        Self { request, expected: Expected::Success }
    }
}

/// Returns the steps for a write. `command` must be lowercase. Returns `None` if no steps have the
/// same effect, in which case the write only changes the key in its first argument.
pub(super) fn translate(command: &[u8], request: &[Bytes]) -> Option<Vec<Step>> {
    let unchanged = || vec![request.to_vec().into()];
    let [_, key, rest @ ..] = request else { return Some(unchanged()) };
    match command {
        b"set" => set(key, rest),
        b"expireat" | b"pexpireat" => Some(vec![request.get(..3)?.to_vec().into()]),
        b"msetex" => Some(set_many(&request[1..]).unwrap_or_else(unchanged)),
        b"hsetex" => set_fields(key, rest),
        b"hgetdel" => Some(vec![[&request!["HDEL", key][..], rest.get(2..)?].concat().into()]),
        b"xadd" => add_entry(key, rest),
        b"xtrim" => Some(vec![StreamOptions::parse(key, rest)?.trim?]),
        b"xdelex" => Some(vec![[&request!["XDEL", key][..], ids(rest)?].concat().into()]),
        b"xackdel" => acknowledge_and_delete(key, rest),
        // The producer state of `XADD IDMP` is not copied.
        b"xcfgset" | b"xidmprecord" => Some(Vec::new()),
        // These commands can set an expiry that the follower does not track, or have no equivalent
        // in Flin.
        b"restore" | b"restore-asking" | b"getex" | b"hgetex" | b"hexpire" | b"hexpireat"
        | b"hpexpire" | b"increx" | b"xnack" => None,
        _ => Some(unchanged()),
    }
}

/// Translates `SET`, whose arguments after the key are `value [options]`.
fn set(key: &Bytes, arguments: &[Bytes]) -> Option<Vec<Step>> {
    let (value, options) = arguments.split_first()?;
    Some(vec![[request!["SET", key, value], expiry_options(options)?].concat().into()])
}

/// Translates `MSETEX`, whose arguments are `count key value [key value ...] [options]`.
fn set_many(arguments: &[Bytes]) -> Option<Vec<Step>> {
    let (pairs, options) = split_counted(arguments, 2)?;
    let options = expiry_options(options)?;
    let set = |pair: &[Bytes]| [&request!["SET"][..], pair, &options].concat().into();
    Some(pairs.chunks(2).map(set).collect())
}

/// Returns the `SET` options with the conditions removed.
fn expiry_options(mut options: &[Bytes]) -> Option<Vec<Bytes>> {
    let mut kept = Vec::new();
    while let Some(name) = options.first() {
        match &name.to_ascii_lowercase()[..] {
            b"nx" | b"xx" | b"get" => _ = options.split_off(..1)?,
            b"ifeq" | b"ifne" | b"ifdeq" | b"ifdne" => _ = options.split_off(..2)?,
            b"keepttl" => kept.extend_from_slice(options.split_off(..1)?),
            b"ex" | b"px" | b"exat" | b"pxat" => kept.extend_from_slice(options.split_off(..2)?),
            _ => return None,
        }
    }
    Some(kept)
}

/// Translates `HSETEX`, whose arguments after the key are `[options] FIELDS count field value
/// [field value ...] [options]`.
fn set_fields(key: &Bytes, mut arguments: &[Bytes]) -> Option<Vec<Step>> {
    let mut pairs = None;
    let mut expiry_ms = None;
    let mut keeps_expiry = false;
    while let Some(name) = arguments.split_off_first() {
        match &name.to_ascii_lowercase()[..] {
            b"nx" | b"xx" | b"fnx" | b"fxx" => {}
            b"keepttl" => keeps_expiry = true,
            b"pxat" => expiry_ms = Some(arguments.split_off_first()?),
            b"fields" => {
                let (fields, rest) = split_counted(arguments, 2)?;
                pairs = Some(fields);
                arguments = rest;
            }
            _ => return None,
        }
    }

    let pairs = pairs?;
    let mut fields = request!["FIELDS", pairs.len() / 2];
    fields.extend(pairs.iter().step_by(2).cloned());

    // `HSET` removes a field's expiry, so `KEEPTTL` can only be replayed if none of the fields
    // expire.
    let check = keeps_expiry.then(|| Step {
        request: [&request!["HPEXPIRETIME", key][..], &fields].concat(),
        expected: Expected::NoExpiringField,
    });
    let write = [&request!["HSET", key][..], pairs].concat().into();
    let expire = expiry_ms.map(|ms| [request!["HPEXPIREAT", key, ms], fields].concat().into());
    Some(check.into_iter().chain([write]).chain(expire).collect())
}

/// Translates `XADD`, whose arguments after the key are
/// `[options] id field value [field value ...]`. The trim is a separate step, because the `XADD`
/// reply does not show whether it was complete.
fn add_entry(key: &Bytes, arguments: &[Bytes]) -> Option<Vec<Step>> {
    let StreamOptions { trim, rest } = StreamOptions::parse(key, arguments)?;
    let add = [&request!["XADD", key][..], rest].concat().into();
    Some([add].into_iter().chain(trim).collect())
}

/// The options of `XADD` and `XTRIM`, and the arguments that follow them.
struct StreamOptions<'a> {
    trim: Option<Step>,
    rest: &'a [Bytes],
}

impl<'a> StreamOptions<'a> {
    fn parse(key: &Bytes, mut rest: &'a [Bytes]) -> Option<Self> {
        let mut trim = None;
        let mut depends_on_groups = false;
        while let [name, arguments @ ..] = rest {
            rest = match (&name.to_ascii_lowercase()[..], arguments) {
                (b"maxlen" | b"minid", [sign, ..]) if sign == "~" => return None,
                (b"maxlen" | b"minid", [sign, ..]) => {
                    let (threshold, rest) = arguments[usize::from(sign == "=")..].split_first()?;
                    let request = request!["XTRIM", key, name, threshold];
                    trim = Some(Step { request, expected: Expected::CompleteTrim });
                    rest
                }
                (b"delref" | b"acked", rest) => {
                    depends_on_groups = true;
                    rest
                }
                // The source has already converted an approximate trim to an exact one, and
                // replicas ignore its limit.
                (b"nomkstream" | b"keepref", rest)
                | (b"limit" | b"idmpauto", [_, rest @ ..])
                | (b"idmp", [_, _, rest @ ..]) => rest,
                _ => break,
            };
        }
        (trim.is_none() || !depends_on_groups).then_some(Self { trim, rest })
    }
}

/// Translates `XACKDEL`, whose arguments after the key are `group [KEEPREF] IDS count id [id ...]`.
/// The command only deletes entries that were pending.
fn acknowledge_and_delete(key: &Bytes, arguments: &[Bytes]) -> Option<Vec<Step>> {
    let (group, rest) = arguments.split_first()?;
    let ids = ids(rest)?;
    let acknowledge = Step {
        request: [&request!["XACK", key, group][..], ids].concat(),
        expected: Expected::Count(ids.len() as i64),
    };
    Some(vec![acknowledge, [&request!["XDEL", key][..], ids].concat().into()])
}

/// Extracts the ids from `[KEEPREF] IDS count id [id ...]`.
fn ids(arguments: &[Bytes]) -> Option<&[Bytes]> {
    let options = usize::from(arguments.first()?.eq_ignore_ascii_case(b"keepref"));
    let (name, rest) = arguments[options..].split_first()?;
    let (ids, rest) = split_counted(rest, 1)?;
    (name.eq_ignore_ascii_case(b"ids") && rest.is_empty()).then_some(ids)
}

/// Parses a count followed by that many items of `width` arguments each. Returns the items and the
/// remaining arguments.
fn split_counted(arguments: &[Bytes], width: usize) -> Option<(&[Bytes], &[Bytes])> {
    let (count, rest) = arguments.split_first()?;
    rest.split_at_checked(parse_number::<usize>(count)?.checked_mul(width)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_translated_to_requests_that_flin_supports() {
        for (write, expected) in [
            ("set k v IFNE ex PXAT 5 GET", Some("SET k v PXAT 5")),
            ("msetex 2 a 1 b 2 NX KEEPTTL", Some("SET a 1 KEEPTTL | SET b 2 KEEPTTL")),
            (
                "hsetex h FIELDS 1 pxat 1 PXAT 5",
                Some("HSET h pxat 1 | HPEXPIREAT h 5 FIELDS 1 pxat"),
            ),
            ("hsetex h FXX KEEPTTL FIELDS 1 f 1", Some("HPEXPIRETIME h FIELDS 1 f | HSET h f 1")),
            ("hsetex h FIELDS 9 f 1", None),
            ("hgetdel h FIELDS 2 f g", Some("HDEL h f g")),
            (
                "xadd s IDMP p i MAXLEN = 2 LIMIT 9 1-1 acked v",
                Some("XADD s 1-1 acked v | XTRIM s MAXLEN 2"),
            ),
            ("xadd s ACKED 1-1 f v", Some("XADD s 1-1 f v")),
            ("xtrim s MINID 5 DELREF", None),
            ("xackdel s g KEEPREF IDS 1 1-1", Some("XACK s g 1-1 | XDEL s 1-1")),
            ("xdelex s IDS 1 1-1 ACKED", None),
            ("pexpireat k 5 GT", Some("pexpireat k 5")),
            ("incr k", Some("incr k")),
        ] {
            let request: Vec<_> = write.split(' ').map(Bytes::from).collect();
            let text = |step: &Step| step.request.join(&b' ').escape_ascii().to_string();
            let steps = translate(&request[0], &request);
            let actual = steps.map(|steps| steps.iter().map(text).collect::<Vec<_>>().join(" | "));
            assert_eq!(actual.as_deref(), expected, "{write}");
        }
    }
}
