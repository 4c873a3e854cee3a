//! Translates between the checker's commands and the Redis protocol.

use bytes::Bytes;
use flin_check::one_server::{Command, Key, Reply, Response};
use flin_groups::routing::requests::RequestError;
use flin_resp::Value;
use flin_script::Digest;

use crate::workload::redis::RedisRequest;

/// A script that runs one command on each of its keys. The arguments are pairs of a command's name
/// and its value, which is empty if the command takes none.
pub(super) const SCRIPT: &str = "
local replies = {}
for i = 1, #KEYS do
  local name, value = ARGV[2 * i - 1], ARGV[2 * i]
  if value == '' then
    replies[i] = redis.call(name, KEYS[i])
  else
    replies[i] = redis.call(name, KEYS[i], value)
  end
end
return replies";

/// Returns the request for `command`, whose key numbers are positions in `keys`. An atomic command
/// becomes either a script or a `MULTI` transaction, and each of its steps must use one key.
pub(super) fn to_request(command: &Command, keys: &[Bytes], prefers_script: bool) -> RedisRequest {
    // A pop of every other key blocks briefly, so that pipelines contain attempts.
    if let Command::Pop(key) = command
        && key % 2 == 0
    {
        let key = keys[usize::from(*key)].clone();
        return RedisRequest::Command(vec!["blpop".into(), key, "0.001".into()]);
    }

    let Command::Atomic(steps) = command else {
        return RedisRequest::Command(arguments(command, keys));
    };
    let steps: Vec<_> = steps.iter().map(|step| arguments(step, keys)).collect();
    if !prefers_script {
        return RedisRequest::Multi(steps);
    }

    let digest = Digest::of(SCRIPT.as_bytes()).to_string();
    let mut call = vec!["evalsha".into(), digest.into(), steps.len().to_string().into()];
    call.extend(steps.iter().map(|step| step[1].clone()));
    for step in &steps {
        call.extend([step[0].clone(), step.get(2).cloned().unwrap_or_default()]);
    }
    RedisRequest::Command(call)
}

fn arguments(command: &Command, keys: &[Bytes]) -> Vec<Bytes> {
    let call = |name: &'static str, used: &[Key], values: &[&str]| {
        let mut arguments = vec![Bytes::from(name)];
        arguments.extend(used.iter().map(|key| keys[usize::from(*key)].clone()));
        arguments.extend(values.iter().map(|value| Bytes::copy_from_slice(value.as_bytes())));
        arguments
    };

    match command {
        Command::Get(key) => call("get", &[*key], &[]),
        Command::Mget(used) => call("mget", used, &[]),
        Command::Exists(used) => call("exists", used, &[]),
        Command::Set(key, value) => call("set", &[*key], &[value]),
        Command::Append(key, value) => call("append", &[*key], &[value]),
        Command::GetDel(key) => call("getdel", &[*key], &[]),
        Command::Del(used) => call("del", used, &[]),
        Command::Push(key, value) => call("rpush", &[*key], &[value]),
        Command::Pop(key) => call("lpop", &[*key], &[]),
        Command::Range(key) => call("lrange", &[*key], &["0", "-1"]),
        Command::Atomic(_) => unreachable!("transactions are not nested"),
    }
}

pub(super) fn to_response(command: &Command, result: &Result<Value, RequestError>) -> Response {
    match result {
        // `BLPOP` returns the key along with its value.
        Ok(Value::Array(popped)) if matches!(command, Command::Pop(_)) && popped.len() == 2 => {
            Response::Reply(to_reply(&popped[1]))
        }
        Ok(value) => Response::Reply(to_reply(value)),
        Err(RequestError::Unknown(_)) => Response::Unknown,
        Err(RequestError::TryLater(words)) if words.starts_with("TRYAGAIN") => Response::TryAgain,
        Err(_) => Response::Refused,
    }
}

fn to_reply(value: &Value) -> Reply {
    match value {
        Value::Null | Value::NullArray => Reply::Nil,
        Value::Integer(integer) if *integer >= 0 => Reply::Integer(*integer as usize),
        Value::Simple(text) => Reply::Text(text.to_string()),
        Value::Bulk(bytes) => Reply::Text(String::from_utf8_lossy(bytes).into_owned()),
        Value::Array(values) => Reply::Array(values.iter().map(to_reply).collect()),
        // No command gives this reply, so the checker reports it.
        unexpected => Reply::Text(format!("{unexpected:?}")),
    }
}
