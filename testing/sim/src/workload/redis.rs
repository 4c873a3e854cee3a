//! Runs Redis commands, `MULTI` and Lua scripts through the same code path that a node uses for a
//! real connection.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use flin_commands::Command;
use flin_commands::Mode;
use flin_commands::acl::User;
use flin_commands::{Call, Exec, Step};
use flin_data::database::Database;
use flin_dispatch::client_memory::ClientMemory;
use flin_dispatch::pipeline::{History, Pipeline, ReadMode};
use flin_dispatch::{Caller, Client};
use flin_groups::routing::requests::RequestError;
use flin_resp::{Protocol, ReplyDecoder, Value};
use futures::future::BoxFuture;

use crate::endpoints::Endpoint;

/// A request from a client. Each command consists of its name and its arguments.
pub(super) enum RedisRequest {
    Command(Vec<Bytes>),
    Multi(Vec<Vec<Bytes>>),
}

/// A client that has all permissions and never disconnects.
#[derive(Clone)]
struct DefaultUser(User);

/// Runs `requests` as pipelines on one connection. An error reply is converted to a `RequestError`
/// that says whether the outcome is known.
pub(super) async fn run(
    endpoint: &Endpoint,
    requests: Vec<RedisRequest>,
) -> Vec<Result<Value, RequestError>> {
    let user = User::default().with(&["~*", "&*", "+@all"]).expect("the rules are valid");
    let client = DefaultUser(user);
    let memory = ClientMemory::new(u64::MAX).reservation();

    let mut history = History::default();
    let mut answered = 0;
    let mut out = BytesMut::new();
    while answered < requests.len() {
        let mut pipeline = Pipeline::new(Mode::Proxy, endpoint.services.clone(), history);
        pipeline.makes_attempts = true;
        for request in &requests[answered..] {
            if pipeline.is_closed() {
                break;
            }
            request.push(&mut pipeline);
        }

        // The requests from a declined attempt on have no replies, and join the next pipeline.
        for reply in pipeline.run(&memory, &client).await {
            reply.encode(&mut out);
            answered += 1;
        }

        // The node closes the connection, so the remaining requests never arrive.
        if pipeline.failure().is_some() {
            let closed = Value::error("TRYAGAIN the connection is closed");
            requests[answered..].iter().for_each(|_| closed.encode(Protocol::Resp2, &mut out));
            break;
        }
        history = pipeline.into_history();
    }

    let next = || ReplyDecoder::default().decode(&mut out).expect("a node sends valid replies");
    std::iter::from_fn(next).map(outcome).collect()
}

fn outcome(reply: Value) -> Result<Value, RequestError> {
    match reply {
        Value::Error(words) if words.starts_with("UNKNOWNOUTCOME") => {
            Err(RequestError::Unknown(words.into()))
        }
        Value::Error(words) => Err(RequestError::TryLater(words.into())),
        reply => Ok(reply),
    }
}

impl RedisRequest {
    fn push(&self, pipeline: &mut Pipeline) {
        match self {
            RedisRequest::Command(arguments) => {
                pipeline.push_call(None, Protocol::Resp2, call(arguments), ReadMode::Leader);
            }
            RedisRequest::Multi(queued) => {
                let steps =
                    queued.iter().map(|arguments| call(arguments)).map(Step::Call).collect();
                pipeline.push_exec(None, Protocol::Resp2, Exec { steps, watched: Vec::new() });
            }
        }
    }
}

fn call(arguments: &[Bytes]) -> Call {
    let command = Command::find(&arguments[0]).expect("workloads send known commands");
    Call::new(command, Database::DEFAULT, arguments.to_vec())
}

impl Client for DefaultUser {
    fn caller(&self) -> Option<Arc<dyn Caller>> {
        Some(Arc::new(self.clone()))
    }

    fn gone(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }

    fn has_left(&self) -> bool {
        false
    }
}

impl Caller for DefaultUser {
    fn name(&self) -> &'static str {
        "default"
    }

    fn user(&self) -> &User {
        &self.0
    }

    fn authorize_call(&self, _: &Command, _: &[Bytes]) -> Result<(), String> {
        Ok(())
    }
}
