//! The `flin shell` command, which reads Redis commands and `flin` commands (without the leading
//! `flin`) from a terminal or a script.

mod prompt;
mod redis;

use std::io::{self, IsTerminal as _};

use clap::{Args, Parser};
use tokio::signal::ctrl_c;

use crate::command::Command;
use crate::connection::{Connection, Target};
use crate::failure::{Failure, Result};
use crate::input::Lines;
use crate::output::Format;
use prompt::Prompt;
use redis::Redis;

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// The RESP port for Redis commands. Defaults to the port just below the gRPC port in --address
    #[arg(long, value_name = "HOST:PORT")]
    resp_address: Option<String>,
}

/// The shell's commands. Type `exit` or press Ctrl-D to quit.
#[derive(Debug, Parser)]
#[command(
    name = "",
    no_binary_name = true,
    after_help = "Redis commands work too, as in redis-cli: set greeting hello EX 60"
)]
pub(crate) struct ShellLine {
    /// The output format
    #[arg(short, long, global = true, value_enum)]
    pub(crate) output: Option<Format>,
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl ShellLine {
    /// Parses a command without the leading `flin`.
    ///
    /// # Errors
    /// Returns [`Failure::Usage`] if the command is malformed, or [`Failure::Invalid`] if it would
    /// read standard input, which the shell itself reads.
    pub(crate) fn parse(words: &[String]) -> Result<ShellLine> {
        let line = ShellLine::try_parse_from(words)?;
        if line.command.reads_stdin() {
            let message = "the commands are being read from standard input: give a file name \
                instead of -";
            return Err(Failure::Invalid(message.to_owned()));
        }
        Ok(line)
    }
}

/// Runs one command per line. A script stops at the first failure.
///
/// # Errors
/// Returns [`Failure::Script`] or [`Failure::Input`], or fails if the connection cannot be opened.
pub(crate) async fn run(target: &Target, output: Format, options: Options) -> Result<()> {
    let connection = Connection::open(target).await?;
    let default_address = || target.resp_address().unwrap_or_default();
    let mut redis = Redis::new(options.resp_address.unwrap_or_else(default_address), target)?;

    let is_script = !io::stdin().is_terminal();
    let lines: Box<dyn Iterator<Item = io::Result<(u64, String)>>> = if is_script {
        Box::new(Lines::new(io::stdin()).map(|line| line.and_then(decode)))
    } else {
        let prompt = Prompt::new(target.address())?;
        Box::new(prompt.zip(1..).map(|(line, number)| Ok((number, line?))))
    };

    for line in lines {
        let (number, line) =
            line.map_err(|source| Failure::Input { name: "the commands".into(), source })?;
        if matches!(line.trim(), "exit" | "quit") {
            break;
        }

        let result = tokio::select! {
            result = run_line(&connection, &mut redis, output, &line) => result,
            _ = ctrl_c(), if !is_script => Ok(()),
        };
        match result {
            Err(failure) if is_script && failure.exit_code() != 0 => {
                return Err(Failure::Script { number, source: Box::new(failure) });
            }
            Err(failure) => failure.report(),
            Ok(()) => {}
        }
    }
    Ok(())
}

fn decode((number, line): (u64, Vec<u8>)) -> io::Result<(u64, String)> {
    let malformed = |_| io::Error::other(format!("line {number} is not UTF-8"));
    Ok((number, String::from_utf8(line).map_err(malformed)?))
}

async fn run_line(
    connection: &Connection,
    redis: &mut Redis,
    output: Format,
    line: &str,
) -> Result<()> {
    if let Some(words) = redis::words(line)? {
        return redis.run(words, output).await;
    }
    let words = shlex::split(line);
    let words = words.ok_or_else(|| Failure::Invalid("a quote is not closed".to_owned()))?;
    if words.is_empty() {
        return Ok(());
    }
    let line = ShellLine::parse(&words)?;
    line.command.run(connection, line.output.unwrap_or(output)).await
}
