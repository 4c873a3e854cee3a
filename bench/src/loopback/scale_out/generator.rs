//! Sends arbitrary requests over connections that are spread across the nodes, as a Kubernetes
//! Service would spread them.
//!
//! A template consists of commands separated by `;`. Within a word, `#` is a random key number, `%`
//! is a random key number that is fixed for the whole request, `^` is a number below 8 that is
//! fixed for the whole request, `@` is a value, and `~` is a space.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flin_bench::load::closed_loop::{ClosedLoop, Requester, Response};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The number of keys and the value size.
pub(super) const KEYS: u32 = 100_000;
pub(super) const VALUE_BYTES: usize = 256;

/// The number of requests that are encoded in advance, so that the generator takes little CPU time
/// away from the nodes.
const ENCODED_REQUESTS: usize = 64_000;
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// The encoded pipelines of one template.
pub(super) struct Generator {
    pipelines: Vec<Vec<u8>>,
    requests_per_pipeline: usize,
    commands_per_request: usize,
}

/// A connection with one pipeline in flight.
struct Client {
    socket: BufReader<TcpStream>,
    generator: Arc<Generator>,
    next: usize,
    counts: Counts,
}

/// The request counts of a run.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) succeeded: u64,
    pub(super) failed: u64,
}

impl Generator {
    pub(super) fn new(template: &str, pipeline: usize) -> Self {
        let mut random = SmallRng::seed_from_u64(1);
        let requests: Vec<_> =
            (0..ENCODED_REQUESTS).map(|_| encode(template, &mut random)).collect();
        Generator {
            pipelines: requests.chunks_exact(pipeline).map(|chunk| chunk.concat().into()).collect(),
            requests_per_pipeline: pipeline,
            commands_per_request: template.split(';').count(),
        }
    }

    /// Opens a connection to each of `addresses`, and keeps one pipeline in flight on each for
    /// `duration`.
    pub(super) async fn run(
        self: Arc<Self>,
        addresses: Vec<String>,
        duration: Duration,
    ) -> Result<Counts> {
        let mut clients = Vec::new();
        for address in addresses {
            let socket = TcpStream::connect(&address).await;
            let socket = BufReader::new(socket.with_context(|| format!("connect to {address}"))?);
            socket.get_ref().set_nodelay(true)?;

            let next = rand::random_range(0..self.pipelines.len());
            clients.push(Client {
                socket,
                generator: self.clone(),
                next,
                counts: Counts::default(),
            });
        }

        let (_, clients) = ClosedLoop::default().run(clients, duration).await?;
        Ok(Counts {
            succeeded: clients.iter().map(|client| client.counts.succeeded).sum(),
            failed: clients.iter().map(|client| client.counts.failed).sum(),
        })
    }
}

impl Requester for Client {
    type Error = anyhow::Error;

    async fn request(&mut self) -> Result<Response> {
        let Generator { pipelines, requests_per_pipeline, commands_per_request } = &*self.generator;
        self.next = (self.next + 1) % pipelines.len();
        self.socket.write_all(&pipelines[self.next]).await?;

        for _ in 0..*requests_per_pipeline {
            let replies = read_replies(&mut self.socket, *commands_per_request);
            match timeout(REPLY_TIMEOUT, replies).await.context("wait for a reply")?? {
                true => self.counts.succeeded += 1,
                false => self.counts.failed += 1,
            }
        }
        Ok(Response::Written)
    }
}

fn encode(template: &str, random: &mut SmallRng) -> String {
    let fixed_key = random.random_range(0..KEYS).to_string();
    let small_number = random.random_range(0..8).to_string();
    let mut request = String::new();

    for command in template.split(';') {
        request += &format!("*{}\r\n", command.split_whitespace().count());
        for word in command.split_whitespace() {
            let word = match word.find(['#', '%', '^', '@', '~']).map(|at| word.as_bytes()[at]) {
                Some(b'#') => word.replace('#', &random.random_range(0..KEYS).to_string()),
                Some(b'%') => word.replace('%', &fixed_key),
                Some(b'^') => word.replace('^', &small_number),
                Some(b'@') => "x".repeat(VALUE_BYTES),
                _ => word.replace('~', " "),
            };
            request += &format!("${}\r\n{word}\r\n", word.len());
        }
    }
    request
}

/// Reads `count` replies, whose values must not contain line breaks. Returns whether all of them
/// are free of errors.
async fn read_replies(input: &mut (impl AsyncBufRead + Unpin), mut count: usize) -> Result<bool> {
    let mut all_succeeded = true;
    let mut line = String::new();
    while count > 0 {
        line.clear();
        ensure!(input.read_line(&mut line).await? > 0, "the node closed the connection");
        count -= 1;

        match line.as_bytes() {
            [b'-', ..] => all_succeeded = false,
            [_, b'-', ..] => {}
            [b'$', ..] => _ = input.read_line(&mut line).await?,
            [b'*', ..] => count += line[1..].trim_end().parse::<usize>()?,
            _ => {}
        }
    }
    Ok(all_succeeded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_uses_one_number_for_all_its_commands() {
        let request = encode("GET a:%; ECHO b~c; GET d:%", &mut SmallRng::seed_from_u64(1));
        let words: Vec<_> = request.lines().filter(|line| !line.starts_with(['*', '$'])).collect();
        assert_eq!(words[1].replace("a:", "d:"), words[5]);
        assert_eq!(words[2..4], ["ECHO", "b c"]);
    }

    #[tokio::test]
    async fn error_within_an_array_fails_only_its_request() {
        let replies = "+OK\r\n*2\r\n$-1\r\n-ERR x\r\n*2\r\n$2\r\n-1\r\n:-1\r\n";
        let mut input = replies.as_bytes();

        assert!(!read_replies(&mut input, 2).await.unwrap());
        assert!(read_replies(&mut input, 1).await.unwrap());
        assert!(read_replies(&mut input, 1).await.is_err());
    }
}
