//! Parses replies as the types that the `redis` crate's methods return.

use std::collections::{BTreeMap, BTreeSet};

use redis::streams::{
    StreamAutoClaimReply, StreamClaimReply, StreamId, StreamInfoConsumersReply,
    StreamInfoGroupsReply, StreamInfoStreamReply, StreamPendingCountReply, StreamPendingReply,
    StreamRangeReply, StreamReadReply,
};
use redis::{FromRedisValue, IntegerReplyOrNoOp, RedisResult, Value, ValueType, from_redis_value};
use serde_json::{Value as Json, json};

use crate::neutral::{self, json as as_it_came};

type Bytes = Vec<u8>;

pub(crate) fn read(command: &[Json], value: Value) -> RedisResult<Json> {
    let name = command[0].as_str().unwrap_or_default();
    let has = |option: &str| command.iter().any(|part| part.get(option).is_some());
    Ok(match name {
        "MSET" | "SETEX" | "PSETEX" | "HMSET" | "LSET" | "LTRIM" | "XGROUP CREATE"
        | "XGROUP SETID" => {
            let () = typed(value)?;
            "OK".into()
        }
        "SETNX"
        | "EXPIRE"
        | "PEXPIRE"
        | "EXPIREAT"
        | "PEXPIREAT"
        | "PERSIST"
        | "HEXISTS"
        | "HSETNX"
        | "SISMEMBER"
        | "XGROUP CREATECONSUMER"
        | "XGROUP DESTROY" => typed::<bool>(value)?.into(),
        "SMISMEMBER" => typed::<Vec<bool>>(value)?.into(),
        "TTL" | "PTTL" | "EXPIRETIME" | "PEXPIRETIME" => {
            typed::<IntegerReplyOrNoOp>(value)?.raw().into()
        }
        "TYPE" => format!("{:?}", typed::<ValueType>(value)?).to_lowercase().into(),
        "SMEMBERS" => texts(typed::<BTreeSet<Bytes>>(value)?),
        "HGETALL" | "CONFIG GET" => neutral::pairs(typed::<BTreeMap<Bytes, Bytes>>(value)?),
        "HRANDFIELD" if has("WITHVALUES") => neutral::pairs(typed::<Vec<(Bytes, Bytes)>>(value)?),
        "BLPOP" | "BRPOP" => typed::<Option<[Bytes; 2]>>(value)?.map_or(Json::Null, texts),
        "XRANGE" | "XREVRANGE" => entries(typed::<StreamRangeReply>(value)?.ids),
        "XREAD" | "XREADGROUP" => {
            typed::<Option<StreamReadReply>>(value)?.map_or(Json::Null, |reply| {
                reply.keys.into_iter().map(|stream| (stream.key, entries(stream.ids))).collect()
            })
        }
        "XCLAIM" if !has("JUSTID") => entries(typed::<StreamClaimReply>(value)?.ids),
        "XAUTOCLAIM" => {
            let claimed: StreamAutoClaimReply = typed(value)?;
            json!([claimed.next_stream_id, entries(claimed.claimed), claimed.deleted_ids])
        }
        "XPENDING" if command.len() == 3 => match typed(value)? {
            StreamPendingReply::Data(all) => {
                let consumers =
                    all.consumers.iter().map(
                        |consumer| json!([consumer.name, consumer.pending.to_string()])
                    );
                json!([all.count, all.start_id, all.end_id, consumers.collect::<Json>()])
            }
            _ => json!([0, null, null, null]),
        },
        "XPENDING" => {
            let all = typed::<StreamPendingCountReply>(value)?.ids.into_iter();
            all.map(
                |entry| json!([
                    entry.id,
                    entry.consumer,
                    entry.last_delivered_ms,
                    entry.times_delivered,
                ])
            )
                .collect()
        }
        "XINFO STREAM" => {
            let all: StreamInfoStreamReply = typed(value)?;
            json!({
                "length": all.length,
                "groups": all.groups,
                "last-generated-id": all.last_generated_id,
            })
        }
        "XINFO GROUPS" => {
            let groups = typed::<StreamInfoGroupsReply>(value)?.groups.into_iter().map(|group| {
                json!({"name": group.name, "consumers": group.consumers, "pending": group.pending,
                       "last-delivered-id": group.last_delivered_id})
            });
            groups.collect()
        }
        "XINFO CONSUMERS" => {
            let consumers = typed::<StreamInfoConsumersReply>(value)?.consumers.into_iter();
            consumers.map(
                |consumer| json!({"name": consumer.name, "pending": consumer.pending})
            ).collect()
        }
        _ => as_it_came(value),
    })
}

fn typed<T: FromRedisValue>(value: Value) -> RedisResult<T> {
    Ok(from_redis_value(value)?)
}

fn texts(all: impl IntoIterator<Item = Bytes>) -> Json {
    all.into_iter().map(|bytes| neutral::text(&bytes)).collect()
}

fn entries(ids: Vec<StreamId>) -> Json {
    let fields = |entry: StreamId| -> Json {
        entry.map.into_iter().map(|(name, value)| (name, as_it_came(value))).collect()
    };
    ids.into_iter().map(|entry| json!([entry.id.clone(), fields(entry)])).collect()
}
