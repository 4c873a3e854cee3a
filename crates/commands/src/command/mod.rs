//! Defines a command's table entry and the types that its handler works with.

pub mod arguments;
pub(crate) mod environment;
mod large_pops;
mod memory;
pub mod procedure;
pub(crate) mod row;
pub(crate) mod syntax;
pub(crate) mod tx;
mod waits;

use bytes::Bytes;
use strum::IntoStaticStr;

use self::arguments::{Args, from_text};
use self::syntax::Argument;
use self::tx::{Result, Tx};

/// A command handler, which parses the arguments, executes the command and returns the reply. A
/// handler may run several times, so its side effects belong in [`Tx::after_commit`].
pub(crate) type Handler = fn(&mut Tx<'_, '_>, &mut Args<'_>) -> Result;

/// An entry in the command table.
#[derive(Clone, Debug)]
pub struct Command {
    /// The command's name in lowercase.
    pub name: &'static str,
    /// The number of arguments, including the command name. A negative arity means at least that
    /// many.
    pub arity: i32,
    /// The command's flags, named as in Redis.
    pub flags: &'static [Flag],
    /// The positions of the keys among the arguments.
    pub keys: Keys,
    /// The command's behavior when its keys belong to several hash slots.
    pub scope: Scope,
    /// The command's category, which determines its section in the documentation.
    pub category: CommandCategory,
    /// The argument syntax, as in the Redis documentation. The `syntax` module describes the
    /// notation.
    pub syntax: &'static str,
    /// A one-sentence description of the command.
    pub summary: &'static str,
    /// The command's subcommands, such as `ID` for `CLIENT`.
    pub subcommands: &'static [Command],
    /// The command's handler. It is not used for commands that the connection answers itself.
    pub(crate) function: Handler,
}

/// A property of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub enum Flag {
    /// The command may change data.
    Write,
    /// The command only reads data.
    ReadOnly,
    /// The command may increase the amount of stored data.
    DenyOom,
    /// The command is meant for administrators.
    Admin,
    /// The command may block until data is available.
    Blocking,
    /// The positions of the keys depend on other arguments.
    MovableKeys,
    /// The command takes constant or logarithmic time.
    Fast,
    /// The command is served even before the cluster is ready.
    Loading,
    /// The command is allowed before authentication.
    #[strum(serialize = "no_auth")]
    NoAuth,
    /// The command runs immediately instead of being queued by `MULTI`.
    #[strum(serialize = "no_multi")]
    NoMulti,
}

impl Flag {
    /// Returns the flag's name as it appears in the reply to `COMMAND`.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// The positions of a command's keys among its arguments. The command name is at position 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// The command has no keys.
    None,
    /// Every `step`-th argument from `first` to `last` is a key.
    Range {
        /// The position of the first key.
        first: usize,
        /// The position of the last key. A negative position counts from the end, so -1 is the last
        /// argument.
        last: isize,
        /// The distance between keys.
        step: usize,
    },
    /// The keys are the first half of the arguments after the word `STREAMS`.
    AfterStreams,
    /// The first argument gives the number of keys, and each key is followed by its value.
    CountedPairs,
    /// The keys are preceded by an argument that gives their number.
    Counted {
        /// The position of the argument that gives the number of keys.
        at: usize,
        /// Whether the first argument is also a key, namely the destination.
        destination: bool,
    },
}

/// The set of keys that a command affects atomically, and its behavior for keys in several hash
/// slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The command accesses no data.
    Connection,
    /// The command accesses one key and is linearizable.
    Key,
    /// The command accesses several keys atomically, and is fastest if they are in one partition.
    /// Port 6384 replies `CROSSSLOT` unless all keys share a slot.
    Partition,
    /// The command accesses the shards of a topic, and is atomic within each shard but not as a
    /// whole.
    PartitionEach,
    /// The command visits partitions one at a time: all of the cluster's partitions on port 6380,
    /// and only the partitions that the node leads on port 6384.
    Partitions,
    /// The command covers all of the cluster's partitions, on both ports. A write runs as one
    /// transaction.
    Cluster,
}

/// A command category. Each category is a section of the documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub enum CommandCategory {
    /// Strings.
    String,
    /// Hashes.
    Hash,
    /// Sets.
    Set,
    /// Lists.
    List,
    /// Sorted sets.
    #[strum(serialize = "sorted-set")]
    SortedSet,
    /// Geospatial indexes.
    Geo,
    /// Bitmaps.
    Bitmap,
    /// HyperLogLog.
    HyperLogLog,
    /// JSON documents.
    Json,
    /// Scripts and functions.
    Scripting,
    /// Publish and subscribe.
    PubSub,
    /// Queues.
    Queue,
    /// Streams.
    Stream,
    /// Topics.
    Topic,
    /// Keys of any type.
    Generic,
    /// Transactions, which run several requests atomically.
    Transactions,
    /// Connection management.
    Connection,
    /// Node administration and status.
    Server,
    /// Cluster topology.
    Cluster,
}

impl CommandCategory {
    /// Returns the category's name as it appears in the reply to `COMMAND DOCS`.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl Command {
    /// Returns the subcommand called `name`, ignoring case.
    pub fn subcommand(&self, name: &[u8]) -> Option<&'static Command> {
        self.subcommands.iter().find(|command| command.name.as_bytes().eq_ignore_ascii_case(name))
    }

    /// Returns the subcommand that `request` names, or this command if no subcommand applies.
    /// Returns `None` if the subcommand is unknown.
    pub fn innermost(&self, request: &[Bytes]) -> Option<&Command> {
        match request.get(1) {
            Some(name) if !self.subcommands.is_empty() => self.subcommand(name),
            _ => Some(self),
        }
    }

    /// Returns whether the command accepts `count` arguments, including the command name.
    pub fn accepts(&self, count: usize) -> bool {
        let required = usize::try_from(self.arity.unsigned_abs()).unwrap_or(usize::MAX);
        if self.arity < 0 { count >= required } else { count == required }
    }

    /// Returns the command's parsed argument syntax, which is empty if the command has subcommands.
    pub fn arguments(&self) -> Vec<Argument> {
        if self.subcommands.is_empty() { syntax::parse(self.syntax) } else { Vec::new() }
    }

    /// Returns whether the command has `flag`.
    pub fn has(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }

    /// Returns the keys among `arguments`, which must start with the command name.
    pub fn keys<'a>(&self, arguments: &'a [Bytes]) -> impl Iterator<Item = &'a Bytes> + use<'a> {
        self.key_positions(arguments).map(|position| &arguments[position])
    }

    /// Returns the positions of the [`Command::keys`] in `arguments`.
    #[inline]
    pub fn key_positions(&self, arguments: &[Bytes]) -> impl Iterator<Item = usize> + use<> {
        let count_at = |at: usize| from_text::<usize>(arguments.get(at)?);
        let (range, step) = match self.keys {
            Keys::Counted { at, .. } => {
                let count = count_at(at).filter(|count| *count < arguments.len() - at).unwrap_or(0);
                (at + 1..at + 1 + count, 1)
            }
            Keys::CountedPairs => {
                let count = count_at(1).filter(|count| *count < arguments.len() / 2).unwrap_or(0);
                (2..2 + 2 * count, 2)
            }
            Keys::None => (0..0, 1),
            Keys::Range { first, last, step } => {
                let end = match usize::try_from(last) {
                    Ok(last) => last + 1,
                    Err(_from_the_end) => (arguments.len() + 1).saturating_sub(last.unsigned_abs()),
                };
                let end = end.min(arguments.len());
                (first.min(end)..end, step)
            }
            Keys::AfterStreams => {
                let first = position_after_streams(arguments);
                (first..first + (arguments.len() - first) / 2, 1)
            }
        };

        let has_destination =
            matches!(self.keys, Keys::Counted { destination: true, .. }) && arguments.len() > 1;
        has_destination.then_some(1).into_iter().chain(range.step_by(step))
    }
}

/// Returns the position after the word `STREAMS` in an `XREAD` or `XREADGROUP` request, or the
/// number of arguments if the word is missing.
fn position_after_streams(arguments: &[Bytes]) -> usize {
    let mut at = 1;
    while let Some(option) = arguments.get(at) {
        let is = |name: &[u8]| option.eq_ignore_ascii_case(name);
        at += match () {
            () if is(b"streams") => return at + 1,
            () if is(b"group") => 3,
            () if is(b"block") || is(b"claim") || is(b"count") => 2,
            () => 1,
        };
    }
    arguments.len()
}
