//! A Redis server to compare against. It persists nothing and listens on a private Unix socket.

use std::env;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use flin_kit::Process;
use tempfile::TempDir;

use super::connection::Connection;
use crate::processes::cluster::TIMEOUT;

/// The possible names of the server binary. Debian's redis-tools package installs it under the
/// second name. It is a multi-call binary that chooses its behavior from the name that it is
/// invoked with.
const PROGRAMS: [&str; 2] = ["redis-server", "redis-check-rdb"];

/// The size of the largest value that Flin accepts. Redis gets the same limit so that it rejects
/// the same values.
const VALUE_BYTES_MAX: usize = 16 << 20;

pub struct RedisServer {
    process: Process,
    directory: TempDir,
}

impl RedisServer {
    /// Starts Redis 8 and waits until it accepts connections.
    pub async fn start() -> Self {
        Self::start_recent("").await
    }

    /// Starts Debian's Redis 7.
    pub async fn start_with(options: &str) -> Self {
        Self::start_program(program(), options).await
    }

    /// Starts Redis 8.8. Skips the test if it is not installed.
    pub async fn start_recent(options: &str) -> Self {
        Self::start_program(from_conda("Redis 8", "redis-server"), options).await
    }

    /// Starts Valkey 9.1. Skips the test if it is not installed.
    pub async fn start_valkey(options: &str) -> Self {
        Self::start_program(from_conda("Valkey", "../valkey/bin/valkey-server"), options).await
    }

    async fn start_program(program: PathBuf, options: &str) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut command = Command::new(program);
        // A Sentinel's configuration file must be the first argument.
        let (file, options) = options.split_at(options.find("--").unwrap_or(options.len()));
        command
            .arg0("redis-server")
            .args(file.split_whitespace())
            // Disable TCP, so that the port cannot conflict with another process.
            .args(["--port", "0", "--unixsocket"])
            .arg(directory.path().join("socket"))
            .args(["--save", "", "--appendonly", "no", "--daemonize", "no"])
            // Make `MAXLEN ~` trim 100 entries at a time like Flin does, even if the entries are
            // large.
            .args(["--stream-node-max-bytes", "0"])
            .args(["--proto-max-bulk-len", &VALUE_BYTES_MAX.to_string(), "--dir"])
            .arg(directory.path())
            .args(options.split_whitespace());

        let process = Process::start(&mut command, &directory.path().join("log"));
        let server = RedisServer { process: process.expect("redis-server starts"), directory };
        server.connect().await;
        server
    }

    /// Opens a new connection.
    pub async fn connect(&self) -> Connection {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match Connection::unix(&self.directory.path().join("socket")).await {
                Ok(connection) => return connection,
                Err(error) if Instant::now() > deadline => {
                    panic!("{error}: {}", self.process.log())
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    }

    /// Returns whether the server supports the commands of Redis 8.
    pub async fn is_recent(&self) -> bool {
        !self.connect().await.query(&["DIGEST".into(), "none".into()]).await.is_error()
    }
}

fn from_conda(name: &str, path: &str) -> PathBuf {
    let program = env::var_os("TEST_SERVERS").map(|programs| PathBuf::from(programs).join(path));
    program.filter(|program| program.is_file()).unwrap_or_else(|| {
        panic!("{name} is missing; `cargo xtask test` installs it with micromamba")
    })
}

fn program() -> PathBuf {
    let path = env::var_os("PATH").unwrap_or_default();
    let directories: Vec<PathBuf> = env::split_paths(&path).collect();
    let places = PROGRAMS.iter().flat_map(|name| directories.iter().map(move |dir| dir.join(name)));
    places.into_iter().find(|file| file.is_file()).expect(
        "no Redis server to compare with is installed: `cargo xtask test` installs one, or install \
         Debian's redis-tools package, or put any redis-server on PATH",
    )
}
