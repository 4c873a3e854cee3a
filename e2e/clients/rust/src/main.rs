//! Runs a scenario through the `redis` crate, and prints each step's result as a line of JSON. The
//! format is described in ../README.md.
//!
//!     flin-clients HOST:PORT plain|cluster 2|3 SCENARIO

mod neutral;
mod reply;
mod request;

use std::error::Error;
use std::thread;
use std::time::Duration;

use redis::cluster::{ClusterClient, ClusterConnection, cluster_pipe};
use redis::{
    Client, Cmd, Commands, Connection, ConnectionLike, ProtocolVersion, RedisResult, ScanOptions,
    Value, pipe,
};
use serde_json::{Value as Json, json};

use crate::neutral::{Kept, told};
use crate::request::request;

/// A connection to a single server or to a cluster.
enum Server {
    Plain(Connection),
    Cluster(ClusterConnection),
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [address, mode, protocol, scenario] = &arguments[..] else {
        return Err("HOST:PORT plain|cluster 2|3 SCENARIO".into());
    };
    let connect = || Server::connect(address, mode == "cluster", protocol == "3");
    let mut kept = Kept::default();
    let mut server = connect()?;
    let mut other = connect()?;
    let steps: Vec<Json> = serde_json::from_str(&std::fs::read_to_string(scenario)?)?;

    for step in &steps {
        let answer = match play(&mut server, &mut other, step, &kept) {
            Ok(reply) => {
                kept.keep(step, &reply);
                json!({"reply": reply, "raw": step.get("raw").is_some()})
            }
            Err(error) => json!({"error": told(&error)}),
        };
        println!("{answer}");
    }
    Ok(())
}

impl Server {
    fn connect(address: &str, clustered: bool, newer: bool) -> RedisResult<Self> {
        if clustered {
            let protocol = if newer { ProtocolVersion::RESP3 } else { ProtocolVersion::RESP2 };
            let client = ClusterClient::builder([format!("redis://{address}")]);
            return client.use_protocol(protocol).build()?.get_connection().map(Self::Cluster);
        }
        let protocol = if newer { "resp3" } else { "resp2" };
        Client::open(format!("redis://{address}/?protocol={protocol}"))?
            .get_connection()
            .map(Self::Plain)
    }

    fn connection(&mut self) -> &mut dyn ConnectionLike {
        match self {
            Self::Plain(connection) => connection,
            Self::Cluster(connection) => connection,
        }
    }

    /// Sends a command, and parses its reply as the type that the crate's method for the command
    /// returns.
    fn call(&mut self, command: &[Json], kept: &Kept) -> RedisResult<Json> {
        let value = request(command, kept).query(self.connection())?;
        reply::read(command, value)
    }

    fn pipeline(&mut self, commands: &[Json], kept: &Kept) -> RedisResult<Json> {
        let requests = commands.iter().map(|command| request(words(command), kept));
        let replies = match self {
            Self::Plain(connection) => {
                let mut pipeline = pipe();
                for request in requests {
                    pipeline.add_command(request);
                }
                pipeline.ignore_errors().query(connection)?
            }
            Self::Cluster(connection) => {
                let mut pipeline = cluster_pipe();
                for request in requests {
                    pipeline.add_command(request);
                }
                pipeline.query(connection)?
            }
        };
        Ok(each(commands, replies))
    }
}

fn play(server: &mut Server, other: &mut Server, step: &Json, kept: &Kept) -> RedisResult<Json> {
    if let Some(ms) = step.get("wait").and_then(Json::as_u64) {
        thread::sleep(Duration::from_millis(ms));
        return Ok(Json::Null);
    }
    if let Some(commands) = step.get("transaction") {
        return transaction(server, other, step, words(commands), kept);
    }
    if let Some(commands) = step.get("pipeline") {
        return server.pipeline(words(commands), kept);
    }
    if let Some(command) = step.get("iterate") {
        return iterate(server, words(command));
    }

    thread::scope(|scope| {
        if let Some(meanwhile) = step.get("meanwhile") {
            scope.spawn(|| {
                thread::sleep(Duration::from_millis(100));
                other.call(words(meanwhile), kept)
            });
        }
        match step.get("raw") {
            Some(raw) => {
                request::raw(words(raw), kept).query(server.connection()).map(neutral::json)
            }
            None => server.call(words(&step["do"]), kept),
        }
    })
}

/// Makes a single attempt at a transaction. The crate's own helper would retry until no watched key
/// has changed.
fn transaction(
    server: &mut Server,
    other: &mut Server,
    step: &Json,
    commands: &[Json],
    kept: &Kept,
) -> RedisResult<Json> {
    let mut pipeline = pipe();
    pipeline.atomic().ignore_errors();
    for command in commands {
        pipeline.add_command(request(words(command), kept));
    }

    if let Some(watched) = step.get("watch") {
        let watched: Vec<&str> = words(watched).iter().filter_map(Json::as_str).collect();
        Cmd::new().arg("WATCH").arg(watched).exec(server.connection())?;
        if let Some(meanwhile) = step.get("meanwhile") {
            other.call(words(meanwhile), kept)?;
        }
    }

    let replies: Option<Vec<Value>> = pipeline.query(server.connection())?;
    Ok(replies.map_or(Json::Null, |replies| each(commands, replies)))
}

fn each(commands: &[Json], replies: Vec<Value>) -> Json {
    let read = |(command, value): (&Json, Value)| {
        let read = value.extract_error();
        let read = read.and_then(|value| reply::read(words(command), value));
        read.unwrap_or_else(|error| json!({"error": told(&error)}))
    };
    commands.iter().zip(replies).map(read).collect()
}

fn iterate(server: &mut Server, command: &[Json]) -> RedisResult<Json> {
    fn found(connection: &mut impl Commands, command: &[Json]) -> RedisResult<Json> {
        let options = &command[command.len() - 1];
        let pattern = options["MATCH"].as_str().unwrap_or("*");
        let key = command[1].as_str().unwrap_or_default();
        let texts = |found: Vec<Vec<u8>>| found.iter().map(|bytes| neutral::text(bytes)).collect();
        Ok(match command[0].as_str() {
            Some("HSCAN") => {
                let pairs: RedisResult<Vec<(Vec<u8>, Vec<u8>)>> =
                    connection.hscan_match(key, pattern)?.collect();
                neutral::pairs(pairs?)
            }
            Some("SSCAN") => {
                texts(connection.sscan_match(key, pattern)?.collect::<RedisResult<_>>()?)
            }
            _ => {
                let count = options["COUNT"].as_u64().unwrap_or(10) as usize;
                let scan = ScanOptions::default().with_pattern(pattern).with_count(count);
                let scan = match options["TYPE"].as_str() {
                    Some(kind) => scan.with_type(kind),
                    None => scan,
                };
                texts(connection.scan_options(scan)?.collect::<RedisResult<_>>()?)
            }
        })
    }
    match server {
        Server::Plain(connection) => found(connection, command),
        Server::Cluster(connection) => found(connection, command),
    }
}

fn words(json: &Json) -> &[Json] {
    json.as_array().map_or(&[], Vec::as_slice)
}
