//! The floor server does the least work that a synced, replicated write requires on this host. No
//! real store can be faster.
//!
//! Each process has a single thread. The leader treats every request as a write and stores only its
//! log. There are no elections and no recovery.
//!
//! ```text
//! clients ──requests──> leader ──one batch──> followers
//!                         append, sync          append, sync
//! clients <────+OK───── leader <──position─── the faster one
//! ```
//!
//! One batch is in flight at a time, and the requests that arrive meanwhile form the next one.

use std::collections::{HashMap, VecDeque};
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};

/// The size of the log, which is a ring buffer.
const LOG_BYTES: u64 = 16 << 20;
const PAGE_BYTES: usize = 4_096;
const READ_BYTES: usize = 1 << 20;
/// The size of an acknowledgement, which holds the number of bytes that a follower has synced.
const ACK_BYTES: usize = size_of::<u64>();
/// The number of attempts that the leader makes to reach a follower, and the pause between them.
const CONNECT: (u32, Duration) = (600, Duration::from_millis(50));

/// The listener's token. A follower's token is its index, and client tokens are greater than the
/// listener's.
const LISTENER: Token = Token(1 << 16);

/// Options of `floor`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// The loopback port to listen on.
    #[arg(long)]
    port: u16,
    /// The path of the log file.
    #[arg(long)]
    log: PathBuf,
    /// Run as a follower of the leader that connects.
    #[arg(long, conflicts_with = "followers")]
    follow: bool,
    /// The followers' ports. A write is committed once one follower has synced it.
    followers: Vec<u16>,
}

/// Serves requests until the process is killed.
///
/// # Errors
/// Fails if the log cannot be written or a follower disconnects.
pub(crate) fn run(options: &Options) -> Result<()> {
    let log = Log::create(&options.log).context("create the log")?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, options.port))?;
    if options.follow {
        return follow(&listener, log);
    }
    Leader::connect(log, &options.followers)?.serve(&listener)
}

fn follow(listener: &TcpListener, mut log: Log) -> Result<()> {
    let (mut leader, _) = listener.accept()?;
    leader.set_nodelay(true)?;
    let mut buffer = vec![0; READ_BYTES];
    while let bytes @ 1.. = leader.read(&mut buffer)? {
        log.append_and_sync(&buffer[..bytes])?;
        leader.write_all(&log.position.to_le_bytes())?;
    }
    Ok(())
}

struct Leader {
    log: Log,
    followers: Vec<Connection>,
    clients: HashMap<Token, Connection>,
    /// The requests that have not been appended to the log yet.
    batch: Vec<u8>,
    waiting: VecDeque<Waiter>,
    /// The log position that a majority has synced.
    committed: u64,
}

/// A client that is owed `replies` replies once the log is committed up to `position`.
struct Waiter {
    client: Token,
    replies: usize,
    position: u64,
}

impl Leader {
    fn connect(log: Log, followers: &[u16]) -> Result<Leader> {
        let connect = |port: &u16| {
            let attempt = |_| {
                sleep(CONNECT.1);
                TcpStream::connect((Ipv4Addr::LOCALHOST, *port)).ok()
            };
            Connection::new((0..CONNECT.0).find_map(attempt).context("connect to a follower")?)
        };
        let followers = followers.iter().map(connect).collect::<Result<_>>()?;
        let (clients, batch, waiting) = Default::default();
        Ok(Leader { log, followers, clients, batch, waiting, committed: 0 })
    }

    fn serve(mut self, listener: &TcpListener) -> Result<()> {
        let mut poll = Poll::new()?;
        let mut events = Events::with_capacity(1_024);
        listener.set_nonblocking(true)?;
        watch(&poll, listener, LISTENER)?;
        for (number, follower) in self.followers.iter().enumerate() {
            watch(&poll, &follower.stream, Token(number))?;
        }

        let mut buffer = vec![0; READ_BYTES];
        let mut newest = LISTENER;
        loop {
            poll.poll(&mut events, None)?;
            for token in events.iter().map(mio::event::Event::token) {
                if token < LISTENER {
                    self.read_acknowledgements(token.0, &mut buffer)?;
                } else if token > LISTENER {
                    self.read_requests(token, &mut buffer);
                } else {
                    while let Ok((stream, _)) = listener.accept() {
                        newest.0 += 1;
                        watch(&poll, &stream, newest)?;
                        self.clients.insert(newest, Connection::new(stream)?);
                    }
                }
            }

            self.reply();
            if !self.batch.is_empty() && self.committed == self.log.position {
                self.replicate()?;
                self.reply();
            }
        }
    }

    fn read_acknowledgements(&mut self, follower: usize, buffer: &mut [u8]) -> Result<()> {
        let follower = &mut self.followers[follower];
        ensure!(follower.receive(buffer), "a follower has disconnected");
        while let Some(position) = follower.input.first_chunk() {
            self.committed = self.committed.max(u64::from_le_bytes(*position));
            follower.input.drain(..ACK_BYTES);
        }
        Ok(())
    }

    fn read_requests(&mut self, token: Token, buffer: &mut [u8]) {
        let Some(client) = self.clients.get_mut(&token) else { return };
        if !client.receive(buffer) {
            self.clients.remove(&token);
            return;
        }

        let mut used = 0;
        let mut replies = 0;
        while let Some(rest) = skip_request(&client.input[used..]) {
            used = client.input.len() - rest.len();
            replies += 1;
        }

        if replies > 0 {
            self.batch.extend_from_slice(&client.input[..used]);
            client.input.drain(..used);
            let position = self.log.position + self.batch.len() as u64;
            self.waiting.push_back(Waiter { client: token, replies, position });
        }
    }

    /// Replicates and syncs the batch. It is sent to the followers first, so that all disks work in
    /// parallel.
    fn replicate(&mut self) -> Result<()> {
        for follower in &mut self.followers {
            follower.stream.write_all(&self.batch)?;
        }
        self.log.append_and_sync(&self.batch)?;
        self.batch.clear();
        if self.followers.is_empty() {
            self.committed = self.log.position;
        }
        Ok(())
    }

    fn reply(&mut self) {
        let count = self.waiting.partition_point(|waiter| waiter.position <= self.committed);
        for Waiter { client, replies, .. } in self.waiting.drain(..count) {
            // A client that has disconnected is removed when its next event arrives.
            if let Some(client) = self.clients.get_mut(&client) {
                let _ = client.stream.write_all(&b"+OK\r\n".repeat(replies));
            }
        }
    }
}

fn watch(poll: &Poll, socket: &impl AsRawFd, token: Token) -> Result<()> {
    Ok(poll.registry().register(&mut SourceFd(&socket.as_raw_fd()), token, Interest::READABLE)?)
}

/// A socket whose writes block and whose reads do not.
struct Connection {
    stream: TcpStream,
    input: Vec<u8>,
}

impl Connection {
    fn new(stream: TcpStream) -> Result<Connection> {
        stream.set_nodelay(true)?;
        Ok(Connection { stream, input: Vec::new() })
    }

    /// Appends all available data to `input`. Returns whether the connection is still open.
    fn receive(&mut self, buffer: &mut [u8]) -> bool {
        loop {
            match recv(&self.stream, &mut *buffer, RecvFlags::DONTWAIT) {
                Ok((0, _)) => return false,
                Ok((bytes, _)) => {
                    self.input.extend_from_slice(&buffer[..bytes]);
                    if bytes < buffer.len() {
                        return true;
                    }
                }
                Err(error) => return error == Errno::AGAIN,
            }
        }
    }
}

/// Returns the input that follows the first request, or `None` if that request is incomplete.
fn skip_request(input: &[u8]) -> Option<&[u8]> {
    let (words, rest) = length_line(input)?;
    (0..words).try_fold(rest, |rest, _| {
        let (bytes, rest) = length_line(rest)?;
        rest.get(bytes.checked_add(2)?..)
    })
}

/// Parses a line such as `*3` or `$256`, and returns its number and the remaining input.
fn length_line(input: &[u8]) -> Option<(usize, &[u8])> {
    let end = input.iter().position(|byte| *byte == b'\r')?;
    Some((str::from_utf8(input.get(1..end)?).ok()?.parse().ok()?, input.get(end + 2..)?))
}

struct Log {
    file: File,
    /// The total number of bytes appended.
    position: u64,
}

impl Log {
    /// Creates the log and writes the whole file up front, so that later syncs have no metadata to
    /// write. The file is written page by page, because larger writes make the kernel cache it in
    /// larger units, each of which is synced as a whole.
    fn create(path: &Path) -> Result<Log> {
        let mut file = File::create(path)?;
        for _ in (0..LOG_BYTES).step_by(PAGE_BYTES) {
            file.write_all(&[0; PAGE_BYTES])?;
        }
        file.sync_all()?;
        Ok(Log { file, position: 0 })
    }

    fn append_and_sync(&mut self, bytes: &[u8]) -> Result<()> {
        self.file.write_all_at(bytes, self.position % LOG_BYTES)?;
        self.position += bytes.len() as u64;
        Ok(self.file.sync_data()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_counts_only_when_it_is_complete() {
        let request = b"*2\r\n$3\r\nGET\r\n$2\r\n\r\n\r\n";
        assert!((0..request.len()).all(|bytes| skip_request(&request[..bytes]).is_none()));
        assert_eq!(skip_request(&[&request[..], b"*1"].concat()), Some(&b"*1"[..]));
    }

    #[test]
    fn write_is_answered_only_after_a_follower_has_it() -> Result<()> {
        let listen = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
        let listener = listen()?;
        let follower = listen()?;
        let path = std::env::temp_dir().join(format!("flin-floor-{}", std::process::id()));
        let leader = Leader::connect(Log::create(&path)?, &[follower.local_addr()?.port()])?;
        std::fs::remove_file(path)?;
        let mut client = TcpStream::connect(listener.local_addr()?)?;
        let serving = std::thread::spawn(move || leader.serve(&listener));

        let request = b"*1\r\n$4\r\nPING\r\n";
        let (mut follower, _) = follower.accept()?;
        client.write_all(request)?;
        follower.read_exact(&mut request.to_vec())?;
        client.set_read_timeout(Some(Duration::from_millis(100)))?;
        let mut reply = [0; 5];
        assert!(client.read(&mut reply).is_err());

        follower.write_all(&(request.len() as u64).to_le_bytes())?;
        client.set_read_timeout(None)?;
        client.read_exact(&mut reply)?;
        assert_eq!(&reply, b"+OK\r\n");
        drop(follower);
        assert!(serving.join().expect("no panic").is_err());
        Ok(())
    }
}
