//! The `flin-node server|standalone|dev|config|version` command line and its exit codes.

use std::error::Error;
use std::io::{self, IsTerminal as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Args as _, Command, FromArgMatches as _};
use rustix::fs::Mode;
use rustix::process::umask;
use tracing::error;
use tracing_subscriber::EnvFilter;

use crate::dev::{self, DevError, DevOptions};
use crate::error_chain::error_chain;
use crate::panics;
use crate::peer::cluster::JoinError;
use crate::server::{self, ServerError, Signals};
use crate::settings::{self, Given, Settings, SettingsError};
use crate::standalone::{self, StandaloneError};

/// A flag, setting, secret or bootstrap file is invalid (`EX_USAGE` in sysexits.h).
const EXIT_USAGE: u8 = 64;
/// An internal error occurred, or something failed on the host (`EX_SOFTWARE`).
const EXIT_INTERNAL: u8 = 70;
/// The data volume is full (`EX_CANTCREAT`). The data on it is intact.
const EXIT_DISK_FULL: u8 = 73;
/// The data directory does not belong to this node, or is corrupted (`EX_CONFIG`).
const EXIT_DATA: u8 = 78;
/// The cluster removed the node. If restarted, it joins as a new node.
const EXIT_RETIRED: u8 = 79;

/// How long the remaining tasks may take to finish after the node has stopped.
const RUNTIME_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The text at the end of `flin-node server --help`.
const EXIT_CODES: &str = "\
Exit codes:
   0  the node was asked to stop and shut down cleanly
  64  a flag, setting, secret or bootstrap file is invalid, or an upgrade skips a release
  70  the node or its host failed
  73  the data volume is full
  78  the data directory is not this node's, or is corrupted and cannot be repaired yet
  79  the node was removed or replaced; after a restart it joins as a new node";

const MARKDOWN: &str = "markdown";
const END_WITH_PARENT: &str = "end_with_parent";
const LISTEN_WHEN_READY: &str = "listen_when_ready";

/// Runs the command line and returns the exit code.
pub fn main() -> ExitCode {
    let matches = match command().try_get_matches() {
        Ok(matches) => matches,
        Err(error) => {
            let _ = error.print();
            return if error.use_stderr() { EXIT_USAGE.into() } else { ExitCode::SUCCESS };
        }
    };

    #[cfg(target_arch = "x86_64")]
    if !is_x86_feature_detected!("sse4.2") {
        eprintln!("flin-node: this CPU lacks SSE 4.2: give the machine an x86-64-v2 or newer CPU");
        return EXIT_USAGE.into();
    }

    // Only the owner may read the data, logs and keys that this process and its children write.
    let private = Mode::RWXG | Mode::RWXO;
    umask(umask(private) | private);

    let outcome = match matches.subcommand() {
        Some(("server", flags)) => run_server(flags),
        Some(("standalone", flags)) => run_standalone(flags),
        Some(("dev", flags)) => run_dev(flags),
        Some(("config", flags)) => show_config(flags),
        _ => show_version(),
    };

    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure { code, words, logged }) => {
            if !logged {
                eprintln!("flin-node: {words}");
            }
            code.into()
        }
    }
}

fn command() -> Command {
    let server =
        Command::new("server").about("Run one node of a cluster").args(settings::flags()).arg(
            Arg::new(END_WITH_PARENT)
                .long("end-with-parent")
                .help("Stop, as if by SIGTERM, when the parent process exits")
                .action(ArgAction::SetTrue)
                .hide(true),
        );
    let server = server.arg(
        Arg::new(LISTEN_WHEN_READY)
            .long("listen-when-ready")
            .help("Keep the RESP ports closed until the node is ready for the first time")
            .action(ArgAction::SetTrue)
            .hide(true),
    );
    let server = server.after_help(EXIT_CODES);

    let standalone = Command::new("standalone")
        .about("Run a single durable node, with the password in FLIN_PASSWORD")
        .args(settings::flags())
        .mut_args(|flag| {
            let is_rejected = standalone::MEMBER_SETTINGS.contains(&flag.get_id().as_str());
            flag.hide(is_rejected)
        })
        .after_help(EXIT_CODES);

    let dev = DevOptions::augment_args(Command::new("dev"))
        .about("Run a whole cluster on this machine, without authentication");

    let config = Command::new("config")
        .about("Print the settings in effect with their sources, and whether a node would start")
        .args(settings::flags())
        .arg(
            Arg::new(MARKDOWN)
                .long(MARKDOWN)
                .help("Print the documentation of all settings instead")
                .action(ArgAction::SetTrue),
        );

    Command::new("flin-node")
        .about("A Flin node: a replicated, durable key-value store for any Redis client")
        .version(env!("CARGO_PKG_VERSION"))
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommands([server, standalone, dev, config])
        .subcommand(Command::new("version").about("Print the version"))
}

/// A failure that makes the process exit with a nonzero code.
struct Failure {
    code: u8,
    words: String,
    /// Whether the message has already been logged.
    logged: bool,
}

impl Failure {
    fn new(code: u8, error: &dyn Error) -> Self {
        Failure { code, words: error_chain(error), logged: false }
    }
}

impl From<SettingsError> for Failure {
    fn from(error: SettingsError) -> Self {
        Failure::new(EXIT_USAGE, &error)
    }
}

impl From<StandaloneError> for Failure {
    fn from(error: StandaloneError) -> Self {
        let code = match error {
            StandaloneError::InUse(_) | StandaloneError::Directory { .. } => EXIT_DATA,
            _ => EXIT_USAGE,
        };
        Failure::new(code, &error)
    }
}

impl From<ServerError> for Failure {
    fn from(error: ServerError) -> Self {
        let code = match error {
            ServerError::Bootstrap(_)
            | ServerError::Upgrade(_)
            | ServerError::OtherKeyFamilies { .. }
            | ServerError::Join(JoinError::NoAddress { .. }) => EXIT_USAGE,
            ServerError::Data(_)
            | ServerError::Damaged { .. }
            | ServerError::Join(JoinError::NobodyToAsk { .. }) => EXIT_DATA,
            ServerError::Removed | ServerError::Replaced => EXIT_RETIRED,
            _ => EXIT_INTERNAL,
        };

        let failure = Failure::new(code, &error);
        if !indicates_full_disk(&failure.words) {
            return failure;
        }
        let words =
            format!("the data volume is full: grow it, and keep its files ({})", failure.words);
        Failure { code: EXIT_DISK_FULL, words, ..failure }
    }
}

/// Returns whether an error message indicates a full disk. RocksDB reports the cause of an error
/// only in its text.
fn indicates_full_disk(words: &str) -> bool {
    ["No space left on device", "Disk quota exceeded"].iter().any(|cause| words.contains(cause))
}

impl From<DevError> for Failure {
    fn from(error: DevError) -> Self {
        let code = match error {
            DevError::Ports { .. } | DevError::OtherCluster { .. } | DevError::Bootstrap(_) => {
                EXIT_USAGE
            }
            DevError::InUse { .. } => EXIT_DATA,
            DevError::PortsInUse { .. }
            | DevError::Tls(_)
            | DevError::Io { .. }
            | DevError::NodeEnded { .. }
            | DevError::NotInTime { .. } => EXIT_INTERNAL,
        };
        Failure::new(code, &error)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Failure::new(EXIT_INTERNAL, &error)
    }
}

fn gather_settings(flags: &ArgMatches) -> Result<Given, SettingsError> {
    let text = |value: std::ffi::OsString| value.to_string_lossy().into_owned();
    Given::gather(flags, std::env::vars_os().map(|(name, value)| (text(name), text(value))))
}

fn run_server(flags: &ArgMatches) -> Result<(), Failure> {
    if flags.get_flag(END_WITH_PARENT) {
        let signal = rustix::process::Signal::TERM;
        rustix::process::set_parent_process_death_signal(Some(signal)).map_err(io::Error::from)?;
    }

    serve(Settings::load(&gather_settings(flags)?)?, flags.get_flag(LISTEN_WHEN_READY))
}

fn run_standalone(flags: &ArgMatches) -> Result<(), Failure> {
    let password = std::env::var_os("FLIN_PASSWORD");
    let password = password.map(|password| password.to_string_lossy().into_owned());
    let (settings, _lock) = standalone::prepare(gather_settings(flags)?, password)?;
    serve(settings, true)
}

fn serve(mut settings: Settings, listens_when_ready: bool) -> Result<(), Failure> {
    init_tracing(&settings);
    server::fit_open_files(&mut settings);
    panics::install()?;

    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let mut signals = runtime.block_on(async { Signals::listen() })?;
    let ended = runtime.block_on(server::run(settings, listens_when_ready, &mut signals));
    runtime.shutdown_timeout(RUNTIME_SHUTDOWN_TIMEOUT);

    if matches!(ended, Err(ServerError::Recovering | ServerError::Restarting)) {
        return if has_pending_stop_signal(&mut signals)? { Ok(()) } else { Err(restart().into()) };
    }
    ended.map_err(|error| {
        let failure = Failure { logged: true, ..Failure::from(error) };
        error!(exit_code = failure.code, reason = failure.words, "node ended");
        failure
    })
}

/// Returns whether a signal arrived while the node was stopping. A restart would lose that signal.
fn has_pending_stop_signal(signals: &mut Signals) -> io::Result<bool> {
    // A runtime delivers pending signals the first time it waits, so wait briefly.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let wait = async { tokio::time::sleep(Duration::from_millis(1)).await };
    Ok(runtime.block_on(signals.unless_received(wait)).is_none())
}

/// Replaces this process with a new instance of the same binary. Returns only on failure.
fn restart() -> io::Error {
    let mut arguments = std::env::args_os();
    let mut command = std::process::Command::new("/proc/self/exe");
    if let Some(name) = arguments.next() {
        command.arg0(name);
    }
    command.args(arguments).exec()
}

/// Runs `flin-node dev` on a single-threaded runtime. The nodes stop when the thread that spawned
/// them exits, so they must be spawned from the main thread.
fn run_dev(flags: &ArgMatches) -> Result<(), Failure> {
    let options =
        DevOptions::from_arg_matches(flags).map_err(|error| Failure::new(EXIT_USAGE, &error))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    Ok(runtime.block_on(dev::run(options))?)
}

fn show_config(flags: &ArgMatches) -> Result<(), Failure> {
    if flags.get_flag(MARKDOWN) {
        return print(&settings::markdown());
    }
    let given = gather_settings(flags)?;
    print(&settings::effective(&given)?)?;
    Settings::load(&given)?;
    Ok(())
}

fn show_version() -> Result<(), Failure> {
    print(concat!("flin-node ", env!("CARGO_PKG_VERSION"), "\n"))
}

/// Prints `text` to stdout. It is not an error if the reader closes the pipe early, as `head` does.
fn print(text: &str) -> Result<(), Failure> {
    match io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}

fn init_tracing(settings: &Settings) {
    let filter = EnvFilter::new(&settings.log_level);
    let subscriber = tracing_subscriber::fmt().with_env_filter(filter).with_writer(io::stderr);
    if settings.log_format == "json" {
        subscriber.json().init();
    } else {
        subscriber.with_ansi(io::stderr().is_terminal()).init();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_line_is_well_formed() {
        command().debug_assert();
    }

    #[test]
    fn mistyped_flag_is_rejected_with_the_nearest_known_one() {
        let error = command().try_get_matches_from(["flin-node", "server", "--datadir=x"]);
        let text = error.unwrap_err().to_string();
        assert!(text.contains("unexpected argument '--datadir'"), "{text}");
        assert!(text.contains("'--data-dir'"), "{text}");
    }

    #[test]
    fn full_disk_has_its_own_exit_code_at_startup_and_at_runtime() {
        let engine = |why: &str| flin_storage::engine::EngineError::new("open", why.to_owned());
        let code = |error: ServerError| Failure::from(error).code;
        let full = io::Error::from(rustix::io::Errno::NOSPC).to_string();
        assert_eq!(code(ServerError::Data(engine(&full).into())), 73);
        assert_eq!(code(ServerError::Engine(engine(&full))), 73);
        assert_eq!(code(ServerError::Data(engine("checksum mismatch").into())), 78);
    }

    #[test]
    fn causes_are_not_repeated() {
        let source = crate::settings::Secret::read("/nowhere".as_ref()).unwrap_err();
        let error = SettingsError::Secret { key: "peer_secret_file", source };
        let text = error_chain(&error);
        assert!(text.starts_with("peer_secret_file: cannot read /nowhere"), "{text}");
        assert_eq!(text.matches("No such file").count(), 1, "{text}");
    }
}
