//! Redis commands, `MULTI` and Lua scripts, which take the way that those of a connection take on a node.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use flin_acl::User;
use flin_commands::client_memory::ClientMemory;
use flin_commands::pipeline::{Pipeline, Request};
use flin_commands::transaction::{Call, Exec, Step};
use flin_commands::{Caller, Client, Mode};
use flin_data::database::Database;
use flin_groups::routing::requests::{RequestError, Requests};
use flin_resp::commands::{self, Command};
use flin_resp::{Protocol, ReplyDecoder, Value};
use futures::future::BoxFuture;

use crate::endpoints::Endpoint;

/// What a client sends. Each command is its name and its arguments.
pub(super) enum RedisRequest {
    Command(Vec<Bytes>),
    Multi(Vec<Vec<Bytes>>),
}

/// A client with all rights that never leaves.
#[derive(Clone)]
struct DefaultUser(User);

/// Runs `requests` as the pipelines of one connection. An error reply is returned as what it says of the outcome.
pub(super) async fn run(
    endpoint: &Endpoint,
    requests: Vec<RedisRequest>,
) -> Vec<Result<Value, RequestError>> {
    let Endpoint { router, services, .. } = endpoint;
    let user = User::default().with(&["~*", "&*", "+@all"]).expect("the rules are valid");
    let (client, memory) = (DefaultUser(user), ClientMemory::new(u64::MAX).reservation());
    let (mut requests, mut out) = (requests.iter().peekable(), BytesMut::new());
    while requests.peek().is_some() {
        let mut pipeline = Pipeline::new(Mode::Proxy, router.topology(), services.clone());
        while !pipeline.is_closed()
            && requests.next_if(|request| request.push(&mut pipeline, router)).is_some()
        {}
        pipeline.run(router, &memory, &client).await.for_each(|reply| reply.encode(&mut out));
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
    /// Returns false if it has to wait for the next pipeline.
    fn push(&self, pipeline: &mut Pipeline, cluster: &impl Requests) -> bool {
        let database = Database::DEFAULT;
        match self {
            RedisRequest::Command(arguments) => {
                let command = find(&arguments[0]);
                let request = Request { command, arguments, database, stale_reads: false };
                pipeline.push_request(cluster, None, Protocol::Resp2, request)
            }
            RedisRequest::Multi(queued) => {
                let step = |arguments: &Vec<Bytes>| {
                    let (command, arguments) = (find(&arguments[0]), arguments.clone());
                    Step::Call(Call { command, database, arguments })
                };
                let exec = Exec { steps: queued.iter().map(step).collect(), watched: Vec::new() };
                pipeline.push_exec(None, find(b"exec"), Protocol::Resp2, exec);
                true
            }
        }
    }
}

fn find(name: &[u8]) -> &'static Command {
    commands::find(name).expect("workloads send known commands")
}

impl Client for DefaultUser {
    fn caller(&self) -> Option<Arc<dyn Caller>> {
        Some(Arc::new(self.clone()))
    }

    fn gone(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
}

impl Caller for DefaultUser {
    fn user(&self) -> &User {
        &self.0
    }

    fn authorize_call(&self, _: &Command, _: &[Bytes]) -> Result<(), String> {
        Ok(())
    }
}
