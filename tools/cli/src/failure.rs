//! The CLI's errors, each with advice for the user and an exit code for scripts. See
//! [`EXIT_CODES`].

use std::error::Error;
use std::io::ErrorKind;

use flin_load::LoadError;
use tonic::{Code, Status};

use crate::port::Port;

/// The list of exit codes shown in the help text.
pub(crate) const EXIT_CODES: &str = "\
Exit codes:
  0   done
  1   the node cannot be reached, or cannot respond right now
  2   an argument, address, password or name is wrong
  10  the cluster is not healthy (status)
  11  the cluster rejected the request
  12  bench --verify read wrong values
  13  an import, export or restore of keys left something out
  14  source and target differ after an import or export
  65  a backup is missing, damaged or has a different key, or its target is not empty";

/// Advice on how to enable TLS and choose the CAs to trust.
pub(crate) const TLS_HINT: &str =
    "--ca-file FILE or FLIN_CA_FILE enables TLS and specifies the CAs to trust";

/// The result of a command, or of one of its steps.
pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

/// An error that makes the CLI exit with a non-zero code. The first line of each message describes
/// the problem, and the second line tells the user what to do.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The command line is invalid, or the user asked for help.
    #[error(transparent)]
    Usage(#[from] clap::Error),
    /// The node cannot be reached.
    #[error(
        "cannot connect to {address}: {reason}\ncheck that a node is running there and that this \
         is its gRPC port (6381), or name another one with --address HOST:PORT or FLIN_ADDRESS"
    )]
    Connect { address: String, reason: String },
    /// The address belongs to a node, but is not its gRPC port.
    #[error(
        "{address} is {port}\nthis program needs the gRPC port, usually {}: name it with --address \
         or FLIN_ADDRESS",
        .port.grpc_address(.address).unwrap_or_else(|| "6381".to_owned())
    )]
    WrongPort { address: String, port: Port },
    /// The RESP port, which receives Redis commands, cannot be reached.
    #[error(
        "cannot connect to {address}: {reason}\nRedis commands go to the RESP port of the node \
         (6380): name it with flin shell --resp-address HOST:PORT"
    )]
    ConnectResp { address: String, reason: String },
    /// A Redis command returned an error.
    #[error("{0}")]
    Reply(String),
    /// The node is reachable but cannot serve the request right now, or the connection broke.
    #[error(
        "{address} cannot do this now: {words}\ntry again in a moment, or use another node with \
         --address"
    )]
    TryLater { address: String, words: String },
    /// The outcome of the request is unknown.
    #[error(
        "{address} gave no clear answer: {words}\nif this was a change, check whether it took \
         effect before you try again"
    )]
    Unclear { address: String, words: String },
    /// The node returned an unexpected status.
    #[error(
        "{address} answered {code:?}: {words}\n\
         compare its version with that of this program (flin --version)"
    )]
    Unexpected { address: String, code: Code, words: String },
    /// The CLI could not follow a drain to its end.
    #[error("{source}\nthe drain continues; `flin cluster members` shows its progress")]
    DrainUnobserved { source: Box<Failure> },
    /// The output cannot be written.
    #[error("cannot write the output: {0}")]
    Output(#[from] std::io::Error),
    /// The input cannot be read.
    #[error("cannot read {name}: {source}")]
    Input { name: String, source: std::io::Error },
    /// An input line is not a valid entry.
    #[error(
        "line {number} is not a valid entry: {words}\neach line must be a JSON object, as in \
         {{\"customer\": \"ada\"}}; {}",
        if *.is_checked_first { "nothing was published" } else { "earlier lines were published" }
    )]
    InvalidLine { number: u64, words: String, is_checked_first: bool },
    /// A command in a script failed.
    #[error("this was line {number} of the commands; the following lines were not executed")]
    Script { number: u64, source: Box<Failure> },
    /// The address is malformed.
    #[error("`{0}` is not an address\ngive it as HOST:PORT, for example 127.0.0.1:6381")]
    Address(String),
    /// The password is missing or wrong.
    #[error(
        "{address} requires the client password: {words}\ngive it with --password-file FILE, \
         FLIN_PASSWORD or REDISCLI_AUTH"
    )]
    Password { address: String, words: String },
    /// The request is invalid, as detected by either the CLI or the node.
    #[error("{0}")]
    Invalid(String),
    /// The cluster is degraded or unavailable.
    #[error(
        "the cluster is not healthy: {0}\n`flin cluster members` and `flin cluster partitions` \
         show where"
    )]
    Unhealthy(String),
    /// The request was rejected because it conflicts with the current state.
    #[error("refused: {0}")]
    Refused(String),
    /// A new cluster did not become healthy within the timeout.
    #[error(
        "the cluster was not ready in time: {0}\ncheck that all nodes run the same version with \
         the same bootstrap file and peer secret, and can reach each other on their peer port \
         (6383); then run the same command again"
    )]
    NotFormed(String),
    /// The upgrade cannot be finalized, because a node has not been upgraded or does not respond.
    #[error(
        "refused: {0}\nan upgrade can only be finalized when every node runs the new version and \
         responds; `flin cluster status` shows their versions"
    )]
    NotFinalized(String),
    /// An irreversible operation was not confirmed.
    #[error("refused: nothing was changed\n{0}")]
    Unconfirmed(String),
    /// A recovery did not complete.
    #[error("{0}\nthe recovery is not complete; run the same command again once that is fixed")]
    NotRecovered(String),
    /// Another command cancelled the drain.
    #[error(
        "draining {node} was undone by another command\nrun `flin cluster drain` again if you \
         still want to drain it"
    )]
    DrainCancelled { node: String },
    /// An import or export failed before it completed.
    #[error(transparent)]
    Migration(#[from] flin_migrate::Error),
    /// An import or export was interrupted with Ctrl-C.
    #[error("interrupted: the copy is incomplete\nremove what was written, and start again")]
    Interrupted,
    /// An import or export was interrupted with Ctrl-C while it compared the source and target.
    #[error("interrupted: everything was copied, but not all of it was compared")]
    ComparisonInterrupted,
    /// An import or export completed, except for the items that it reported as omitted.
    #[error(
        "not everything was carried over\nthe lines above list what is missing; the rest is \
         complete"
    )]
    Omitted,
    /// A benchmark could not be run.
    #[error("{0}\n{advice}", advice = explain_load(.0).1)]
    Load(#[from] LoadError),
    /// A backup could not be written, read or restored.
    #[error(transparent)]
    Backup(#[from] flin_backup::Error),
    /// A forced promotion could not apply the archive, for a reason that the user can correct.
    #[error(
        "{0}\nthe standby was not promoted: correct this and run the command again, or add \
         --skip-store to give up the archived writes that the standby lacks"
    )]
    NotPromoted(flin_backup::Error),
    /// A promotion has reached its time limit.
    #[error(
        "the promotion timed out while waiting for {waiting}\nrun the command again, with a longer \
         --timeout if necessary. A demoted source can still hand over to this standby, unless you \
         run `flin cluster demote --undo` there"
    )]
    PromotionTimeout { waiting: String },
    /// A benchmark ran, but none of its requests got a reply.
    #[error("no request was answered\nthe errors above say why")]
    Unanswered,
    /// A benchmark read incorrect values.
    #[error("{0} were wrong\nthe report above shows the first of each kind")]
    Wrong(String),
}

impl Failure {
    /// Returns whether the same command may succeed if it is retried shortly.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(
            self,
            Failure::Connect { .. }
                | Failure::TryLater { .. }
                | Failure::Unclear { .. }
                | Failure::Unhealthy(_)
        )
    }

    /// Converts an error that occurred while connecting to `address` to a failure.
    pub(crate) fn from_connect_error(error: &(dyn Error + 'static), address: &str) -> Failure {
        let address = address.to_owned();
        let reason = root_cause(error);
        let causes = std::iter::successors(Some(error), |&error| error.source());
        if causes.filter_map(<dyn Error>::downcast_ref).any(is_tls) {
            let message = format!("cannot connect to {address}: {reason}\n{TLS_HINT}");
            return Failure::Invalid(message);
        }
        Failure::Connect { address, reason }
    }

    /// Converts a status returned by the node at `address` to a failure.
    pub(crate) fn of(status: &Status, address: &str) -> Failure {
        let address = address.to_owned();
        let words = status.message().to_owned();

        // A status that has a source was not sent by the node. It means that the connection could
        // not be established or broke.
        if let Some(reason) = status.source().map(root_cause) {
            return match status.code() {
                Code::Unavailable => Failure::Connect { address, reason },
                _ => Failure::Unclear { address, words: reason },
            };
        }

        match status.code() {
            Code::Unavailable | Code::ResourceExhausted => Failure::TryLater { address, words },
            Code::Unknown | Code::DeadlineExceeded | Code::Cancelled => {
                Failure::Unclear { address, words }
            }
            Code::PermissionDenied => Failure::Refused(format!(
                "{words}\nlog in as another user with --user, or ask an administrator for the \
                 permission"
            )),
            Code::Unauthenticated => Failure::Password { address, words },
            Code::InvalidArgument | Code::OutOfRange | Code::NotFound => Failure::Invalid(words),
            Code::FailedPrecondition => Failure::Refused(words),
            code => Failure::Unexpected { address, code, words },
        }
    }

    /// Prints the message. Help text goes to standard output. Nothing is printed if a reader such
    /// as `head` closed the pipe early.
    pub(crate) fn report(&self) {
        match self {
            // Ignore write errors, because there would be nowhere to report them.
            Failure::Usage(error) => drop(error.print()),
            Failure::Output(error) if error.kind() == ErrorKind::BrokenPipe => {}
            // Use the same format as redis-cli.
            Failure::Reply(words) => eprintln!("(error) {words}"),
            _ => {
                if let Failure::Script { source, .. } = self {
                    source.report();
                }
                eprintln!("flin: {}", self.to_string().replace('\n', "\n      "));
            }
        }
    }

    /// Returns the process exit code for this failure.
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Failure::Usage(error) => u8::try_from(error.exit_code()).unwrap_or(2),
            Failure::Output(error) if error.kind() == ErrorKind::BrokenPipe => 0,
            Failure::Script { source, .. } => source.exit_code(),
            Failure::Reply(words) => match words.split(' ').next() {
                Some("TRYAGAIN" | "CLUSTERDOWN" | "LOADING" | "MOVED" | "UNKNOWNOUTCOME") => 1,
                Some("ERR" | "NOAUTH" | "WRONGPASS") => 2,
                _ => 11,
            },
            Failure::Connect { .. }
            | Failure::ConnectResp { .. }
            | Failure::TryLater { .. }
            | Failure::Unclear { .. }
            | Failure::Unexpected { .. }
            | Failure::DrainUnobserved { .. }
            | Failure::NotRecovered(_)
            | Failure::NotFormed(_)
            | Failure::Unanswered
            | Failure::Interrupted
            | Failure::ComparisonInterrupted
            | Failure::Output(_) => 1,
            Failure::Load(error) => explain_load(error).0,
            Failure::Input { .. }
            | Failure::InvalidLine { .. }
            | Failure::Address(_)
            | Failure::WrongPort { .. }
            | Failure::Password { .. }
            | Failure::Invalid(_) => 2,
            Failure::Backup(error) | Failure::NotPromoted(error) if error.is_transient() => 1,
            Failure::Backup(_) | Failure::NotPromoted(_) => 65,
            Failure::PromotionTimeout { .. } => 1,
            Failure::Unhealthy(_) => 10,
            Failure::Refused(_)
            | Failure::NotFinalized(_)
            | Failure::Unconfirmed(_)
            | Failure::DrainCancelled { .. } => 11,
            Failure::Wrong(_) => 12,
            Failure::Omitted => 13,
            Failure::Migration(error) => migration_exit_code(error),
        }
    }
}

fn migration_exit_code(error: &flin_migrate::Error) -> u8 {
    use flin_migrate::Error::*;
    match error {
        Unavailable { .. } | Incomplete { .. } | Resharding | Diverged(_) | Aborted => 1,
        Ledger(_) | Archive(_) => 1,
        File(_) | Rdb(_) | TrailingData | AppendOnlyDirectory => 2,
        ClusterTarget(_) | Sentinel { .. } | SameServer | Selection(_) => 2,
        Refused { .. } | NoReplication(_) => 11,
        NotEmpty(_) | SelectionNotEmpty { .. } | OtherLibrary { .. } => 11,
        Different(_) | SourceWritten | ChangedDuringExport => 14,
    }
}

/// Returns the exit code and the advice for a benchmark that could not be run.
fn explain_load(error: &LoadError) -> (u8, &'static str) {
    let name_the_port =
        "name the RESP port of a node (6380), or of any Redis: flin bench HOST:PORT";
    match error {
        LoadError::Connect { source, .. } if is_tls(source) => (1, TLS_HINT),
        LoadError::Refused { message, .. } if message.contains("TLS") => (2, TLS_HINT),
        LoadError::Plan(_) => (2, "`flin bench --help` explains which options can be combined"),
        LoadError::Connect { .. } => (1, name_the_port),
        LoadError::NotResp { .. } => (2, name_the_port),
        LoadError::Refused { .. } => {
            (2, "give the password with --password-file FILE, FLIN_PASSWORD or REDISCLI_AUTH")
        }
        LoadError::NoCluster { .. } => (2, "omit --cluster to send every key to every server"),
        LoadError::TooFew { .. } => (
            1,
            "use fewer --connections, or raise the server's and the shell's limits (maxclients, \
             ulimit -n)",
        ),
        LoadError::Machine { .. } => (1, "the local system refused it; `ulimit -n` may be too low"),
    }
}

/// Returns whether an error comes from [`flin_tls::explain`].
fn is_tls(error: &std::io::Error) -> bool {
    error.kind() == ErrorKind::InvalidData
}

/// Returns the innermost cause, which is the most informative one for a failed connection.
fn root_cause(error: &(dyn Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_code_tells_a_script_how_to_react() {
        let rows = [
            (Status::unavailable("no leader"), 1),
            (Status::deadline_exceeded("too late"), 1),
            (Status::unimplemented("unknown method"), 1),
            (Status::unknown("the leader was lost"), 1),
            (Status::resource_exhausted("no space"), 1),
            (Status::not_found("no topic `orders`"), 2),
            (Status::unauthenticated("wrong password"), 2),
            (Status::invalid_argument("max_moves must be from 1 to 64, not 0"), 2),
            (Status::failed_precondition("2 nodes remain"), 11),
        ];
        for (status, code) in rows {
            let failure = Failure::of(&status, "a:1");
            assert_eq!(failure.exit_code(), code, "{status}");
            assert!(failure.to_string().contains(status.message()), "{failure}");
        }
        assert_eq!(Failure::Unhealthy("1 of 3 nodes is silent".into()).exit_code(), 10);
    }

    #[test]
    fn every_code_is_in_the_help() {
        for code in [0, 1, 2, 10, 11, 12, 13, 14, 65] {
            let line = |line: &str| line.trim_start().starts_with(&format!("{code} "));
            assert!(EXIT_CODES.lines().any(line), "{code}");
        }
    }
}
