//! Sends arbitrary requests over connections that are spread across the nodes, as a Kubernetes
//! Service would spread them.
//!
//! A template consists of commands separated by `;`. Within a word, `#` is a random key number, `%`
//! is a random key number that is fixed for the whole request, `^` is a number below 8 that is
//! fixed for the whole request, `@` is a value, and `~` is a space.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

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
    pub(super) fn run(&self, addresses: &[String], duration: Duration) -> Result<Counts> {
        let end = Instant::now() + duration;
        std::thread::scope(|scope| {
            let spawn = |address| scope.spawn(move || self.send_until(address, end));
            let connections: Vec<_> =
                addresses.iter().map(|address| spawn(address.as_str())).collect();

            let mut total = Counts::default();
            for connection in connections {
                let counts = connection.join().expect("a connection does not panic")?;
                total.succeeded += counts.succeeded;
                total.failed += counts.failed;
            }
            Ok(total)
        })
    }

    fn send_until(&self, address: &str, end: Instant) -> Result<Counts> {
        let socket =
            TcpStream::connect(address).with_context(|| format!("connect to {address}"))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(REPLY_TIMEOUT))?;

        let mut replies = BufReader::new(&socket);
        let mut line = String::new();
        let mut counts = Counts::default();
        let mut next = rand::random_range(0..self.pipelines.len());

        while Instant::now() < end {
            next = (next + 1) % self.pipelines.len();
            (&socket).write_all(&self.pipelines[next])?;

            for _ in 0..self.requests_per_pipeline {
                match read_replies(&mut replies, self.commands_per_request, &mut line)? {
                    true => counts.succeeded += 1,
                    false => counts.failed += 1,
                }
            }
        }
        Ok(counts)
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
fn read_replies(
    input: &mut BufReader<impl std::io::Read>,
    mut count: usize,
    line: &mut String,
) -> Result<bool> {
    let mut all_succeeded = true;
    while count > 0 {
        line.clear();
        ensure!(input.read_line(line)? > 0, "the node closed the connection");
        count -= 1;

        match line.as_bytes() {
            [b'-', ..] => all_succeeded = false,
            [_, b'-', ..] => {}
            [b'$', ..] => _ = input.skip_until(b'\n')?,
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

    #[test]
    fn error_within_an_array_fails_only_its_request() {
        let replies = "+OK\r\n*2\r\n$-1\r\n-ERR x\r\n*2\r\n$2\r\n-1\r\n:-1\r\n";
        let mut input = BufReader::new(replies.as_bytes());
        let mut read = |count| read_replies(&mut input, count, &mut String::new());

        assert!(!read(2).unwrap());
        assert!(read(1).unwrap());
        assert!(read(1).is_err());
    }
}
