//! Command line parsing and dispatch.

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use clap_complete::Shell;

use crate::command::Command;
use crate::connection::{Connection, Target};
use crate::failure::{EXIT_CODES, Result};
use crate::output::{Format, write};
use crate::watch::Watch;
use crate::{backup, bench, manual, migration, shell, top};

/// Administer Flin clusters, and read and modify their data.
#[derive(Debug, Parser)]
#[command(name = "flin", version, arg_required_else_help = true, after_help = EXIT_CODES)]
#[command(next_help_heading = "Global options")]
struct Flin {
    #[command(flatten)]
    target: Target,
    /// The output format
    #[arg(short, long, global = true, value_enum, default_value_t)]
    output: Format,
    #[command(subcommand)]
    task: Task,
}

#[derive(Debug, Subcommand)]
enum Task {
    #[command(flatten)]
    Command(Command),
    /// Back up a cluster to object storage or a directory, and restore it to any point in time
    #[command(after_help = EXIT_CODES)]
    Backup(backup::Options),
    /// Run flin and Redis commands interactively over one connection
    ///
    /// Type flin commands without the leading `flin`, and Redis commands as in redis-cli: set
    /// greeting hello EX 60
    ///
    /// If standard input is not a terminal, it is read as a script with one command per line. The
    /// script stops at the first command that fails, and the shell exits with that command's exit
    /// code.
    Shell(shell::Options),
    /// Show a live view of a cluster's health, load, queues and consumer groups
    ///
    /// Press Tab to select a table, the arrow keys to scroll it, s to sort it by the next column, /
    /// to filter all tables, and q to quit. If the output is not a terminal, or the format is JSON
    /// or YAML, one summary is printed per interval.
    Top(top::Options),
    /// Repeat a command until you interrupt it
    Watch(Watch),
    /// Measure the throughput and latency of Flin or any Redis server
    ///
    /// Without --rate, each connection sends its next requests as soon as it has received the
    /// previous replies, which measures the maximum throughput. With --rate, each request is
    /// scheduled for a fixed time and its latency is measured from that time, so a stall shows up
    /// in the latency of every request that was due during the stall.
    Bench(bench::Options),
    /// Copy all keys, or one application's keys, from Redis or an RDB file into Flin
    Import(migration::Import),
    /// Copy all keys, or one application's keys, from Flin to a Redis server or an RDB file
    Export(migration::Export),
    /// Print the reference page docs/reference/cli.md
    #[command(hide = true)]
    Manual,
    /// Print a completion script for a shell
    Completion {
        /// The shell to generate the script for
        shell: Shell,
    },
}

/// Parses the command line and runs the command.
pub(crate) fn run() -> Result<()> {
    let Flin { target, output, task } = parse(&Flin::command().try_get_matches()?)?;
    let target = target.resolve()?;
    let connect = || Connection::open(&target);

    match task {
        Task::Command(command) => block_on(async { command.run(&connect().await?, output).await }),
        Task::Shell(options) => block_on(shell::run(&target, output, options)),
        Task::Top(options) => block_on(top::run(&target, output, &options)),
        Task::Watch(watch) => block_on(async { watch.run(&connect().await?, output).await }),
        Task::Backup(options) => backup::run(target, output, options),
        Task::Bench(options) => bench::run(&target, output, &options),
        Task::Import(import) => migration::import(&target, output, import),
        Task::Export(export) => migration::export(&target, output, export),
        Task::Manual => write(manual::markdown(Flin::command()).as_bytes()),
        Task::Completion { shell } => {
            // Generate into a buffer, because the generator panics if its output is closed early,
            // for example by `head`.
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Flin::command(), "flin", &mut script);
            write(&script)
        }
    }
}

/// Parses the command line. It is an error to give `bench` both `--address` and a list of servers,
/// because the load could then go to a server that the user did not intend.
fn parse(matches: &ArgMatches) -> Result<Flin, clap::Error> {
    let flin = Flin::from_arg_matches(matches)?;
    let has_address = matches.value_source("address") == Some(ValueSource::CommandLine);
    if has_address && matches!(&flin.task, Task::Bench(options) if options.has_explicit_servers()) {
        let message = "give either --address or the RESP ports to load: flin bench HOST:PORT ...";
        return Err(Flin::command().error(ErrorKind::ArgumentConflict, message));
    }
    Ok(flin)
}

/// Runs `task` on this thread. The task may block while it waits for input, because the runtime's
/// worker thread keeps its connection alive.
fn block_on(task: impl Future<Output = Result<()>>) -> Result<()> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(1).enable_all().build()?.block_on(task)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Flin, clap::Error> {
        super::parse(&Flin::command().try_get_matches_from(line.split(' '))?)
    }

    #[test]
    fn command_line_is_well_formed() {
        Flin::command().debug_assert();
    }

    #[test]
    fn documentation_is_up_to_date() {
        let page = manual::markdown(Flin::command());
        let committed = include_str!("../../../docs/reference/cli.md");
        assert!(page.trim() == committed.trim(), "run `cargo xtask generate`");
    }

    #[test]
    fn every_command_and_option_is_in_the_documentation() {
        fn check(command: &clap::Command, path: &str) {
            let page = include_str!("../../../docs/reference/cli.md");
            for name in command.get_arguments().filter_map(clap::Arg::get_long) {
                assert!(page.contains(&format!("`--{name}")), "{path} --{name}");
            }
            for task in command.get_subcommands().filter(|task| !task.is_hide_set()) {
                check(task, &format!("{path} {}", task.get_name()));
            }
            if !command.has_subcommands() {
                assert!(page.contains(&format!("`{path}")), "{path}");
            }
        }
        check(&Flin::command(), "flin");
    }

    #[test]
    fn commands_and_options_are_parsed() {
        for line in [
            "flin cluster status",
            "flin cluster rebalance --pause --max-moves 8 --bytes-per-second 64MiB",
            "flin cluster form --timeout 30s",
            "flin cluster drain demo-nodes-2 --undo",
            "flin cluster remove demo-nodes-2",
            "flin cluster recover demo-nodes-1 3 --accept-data-loss",
            "flin queue status mails",
            "flin queue push mails one two --priority 9 --delay 5m",
            "flin queue take mails --count 5 --visible 0 --wait 15s",
            "flin kv set temperature -5 --ttl 10m --if-absent",
            "flin kv set picture --file -",
            "flin kv increment visits -3",
            "flin kv scan user: --count 10",
            "flin topic create orders --shards 8 --retention 7d --max-bytes 1GiB",
            "flin topic publish orders customer=ada total=70 --key ada",
            "flin topic publish orders --file - --key-field customer",
            "flin topic read orders[0] --since 1700000000000-0 -f",
            "flin group seek orders billing 10m",
            "flin shell -o json",
            "flin watch --every 5s queue status mails -o json",
            "flin completion bash",
            "flin bench",
            "flin bench --address a:1",
            "flin bench a:1 b:2 --cluster --reads 95 --order zipfian --value-size 1KiB --rate 5000",
        ] {
            parse(line).unwrap();
        }
    }

    #[test]
    fn global_options_may_appear_anywhere() {
        for line in [
            "flin --address a:1 --password-file f -o json cluster status",
            "flin cluster --address a:1 --password-file f -o json status",
            "flin cluster status --address a:1 --password-file f --output json",
            "flin --address a:1 cluster --output=json status --password-file=f",
            "flin --address a:1 --password-file f -o json completion bash",
            "flin completion bash --address a:1 --password-file f -o json",
            // If an option is repeated, the last value wins.
            "flin --address b:2 -o yaml cluster status --address a:1 --password-file f -o json",
        ] {
            let flin = parse(line).unwrap();
            assert_eq!(flin.target, Target::of("a:1", Some("f".into())), "{line}");
            assert_eq!(flin.output, Format::Json, "{line}");
        }
    }

    #[test]
    fn wrong_usage_exits_with_code_2_and_says_what_is_expected() {
        for (line, expected) in [
            ("flin cluster statsu", "status"),
            ("flin cluster rebalance --pause --resume", "cannot be used with"),
            ("flin cluster rebalance --max-moves 65", "1..=64"),
            ("flin cluster rebalance --bytes-per-second 10M", "64MiB"),
            ("flin cluster drain", "<NODE>"),
            ("flin queue push mails", "<PAYLOAD>"),
            ("flin queue push mails a --priority 10", "0..=9"),
            ("flin queue push mails a --delay 5", "such as 500ms"),
            ("flin queue take mails --wait 16s", "at most 15s"),
            ("flin kv set a", "<VALUE>"),
            ("flin kv set a b --file c", "cannot be used with"),
            ("flin kv set a b --if-absent --if-present", "cannot be used with"),
            ("flin topic create orders", "--shards"),
            ("flin topic create orders --shards 257", "1..=256"),
            ("flin topic publish orders", "FIELD=VALUE"),
            ("flin topic publish orders customer", "no `=`"),
            ("flin topic read orders --since 600", "as in 10m"),
            ("flin group seek orders billing", "<PLACE>"),
            ("flin cluster recover", "<NODE>"),
            ("flin cluster status -o xml", "possible values: table, json, yaml"),
            ("flin -o xml cluster status", "possible values: table, json, yaml"),
            ("flin --address a:1", "requires a subcommand"),
            ("flin --address a:1 bench b:2", "flin bench HOST:PORT"),
            ("flin bench --connections 0", "1..=10000"),
            ("flin bench --pipeline 2000", "1..=1024"),
            ("flin bench --reads 101", "0..=100"),
            ("flin bench --order random", "possible values: uniform, zipfian, sequential"),
            ("flin bench --value-size 17MiB", "at most 16.0 MiB"),
            ("flin bench --value-size 1k", "64MiB"),
            ("flin bench --requests 5 --seconds 5", "cannot be used with"),
        ] {
            let error = parse(line).unwrap_err();
            assert_eq!(error.exit_code(), 2, "{line}");
            assert!(error.to_string().contains(expected), "{line}: {error}");
        }
    }
}
