//! Tests that run the `flin` binary against an in-memory node, and check its requests, output and
//! exit codes.

// Tests may unwrap, because the panic reports the failing line, which is all that a test needs.
#![allow(clippy::unwrap_used)]

mod backup;
mod backup_identity;
mod backup_node;
mod defects;
mod json;
mod keys;
mod ports;
mod queues;
mod server;
mod shell;
mod topics;
mod upgrade;
mod watch;

use std::io::Write as _;
use std::process::{Command, Output, Stdio};
use std::sync::LazyLock;
use std::thread;

/// The address of the node that all tests share.
static NODE: LazyLock<String> = LazyLock::new(|| {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(|| {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        runtime.block_on(async {
            server::serve(tokio::net::TcpListener::from_std(listener).unwrap()).await;
        });
    });
    address
});

/// The address of the RESP port that all tests share.
static RESP: LazyLock<String> = LazyLock::new(|| {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || server::serve_resp(&listener));
    address
});

/// Builds a `flin` command with the arguments in `line` and empty standard input.
fn command(line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_flin"));
    command.env_clear().env("FLIN_ADDRESS", &*NODE).args(line.split_whitespace());
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Runs `flin` with `input` on standard input, and returns its output.
fn run_with_input(line: &str, input: &[u8]) -> Output {
    let mut child = command(line).stdin(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    child.wait_with_output().unwrap()
}

/// Runs a command that is expected to succeed, and returns its standard output.
fn answer(line: &str) -> String {
    expect_success(line, command(line).output().unwrap())
}

fn expect_success(line: &str, output: Output) -> String {
    let errors = String::from_utf8(output.stderr).unwrap();
    assert_eq!((output.status.code(), &*errors), (Some(0), ""), "{line}");
    String::from_utf8(output.stdout).unwrap()
}

/// Runs a command that is expected to fail, and returns its exit code and error message.
fn run_err(line: &str) -> (i32, String) {
    let output = command(line).output().unwrap();
    assert!(output.stdout.is_empty(), "{line}: {output:?}");
    (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
}
