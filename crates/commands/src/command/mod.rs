//! What a command is: its row of the table, and what its function works with.

pub mod arguments;
pub(crate) mod environment;
mod large_pops;
pub mod procedure;
pub(crate) mod row;
pub(crate) mod syntax;
pub(crate) mod tx;

use bytes::Bytes;
use strum::IntoStaticStr;

use self::arguments::{Args, from_text};
use self::syntax::Argument;
use self::tx::{Result, Tx};

/// Parses the arguments of a command, acts, and returns the reply. It may run several times, so its
/// other effects belong in [`Tx::after_commit`].
pub(crate) type Function = fn(&mut Tx<'_, '_>, &mut Args<'_>) -> Result;

/// One command.
#[derive(Clone, Debug)]
pub struct Command {
    /// Its name in lower case.
    pub name: &'static str,
    /// The number of arguments with the name itself; negative: at least that many.
    pub arity: i32,
    /// What Redis calls flags, in its spelling.
    pub flags: &'static [Flag],
    /// Which arguments are keys.
    pub keys: Keys,
    /// What happens if its keys belong to several slots.
    pub scope: Scope,
    /// Its chapter in the documentation.
    pub group: Group,
    /// The arguments, as in Redis's documentation. The module `syntax` has the notation.
    pub syntax: &'static str,
    /// One sentence.
    pub summary: &'static str,
    /// Its subcommands, such as `ID` of `CLIENT`.
    pub subcommands: &'static [Command],
    /// What it does, unless the connection answers it.
    pub(crate) function: Function,
}

/// A property of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub enum Flag {
    /// May change data.
    Write,
    /// Reads data.
    ReadOnly,
    /// May make data grow.
    DenyOom,
    /// For an administrator.
    Admin,
    /// May wait until there is something to take.
    Blocking,
    /// Which arguments are keys depends on others.
    MovableKeys,
    /// Takes constant or logarithmic time.
    Fast,
    /// Served before the cluster is ready.
    Loading,
    /// Allowed before authentication.
    #[strum(serialize = "no_auth")]
    NoAuth,
    /// Executed at once even after MULTI.
    #[strum(serialize = "no_multi")]
    NoMulti,
}

impl Flag {
    /// Its name in the reply to `COMMAND`.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// Which arguments are keys, counted from the command's name at 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// None of them.
    None,
    /// Every `step`-th from `first` to `last`; a negative `last` counts from the end (-1 is the
    /// last).
    Range {
        /// The first key.
        first: usize,
        /// The last key.
        last: isize,
        /// The distance between keys.
        step: usize,
    },
    /// The first half of what follows the word `STREAMS`.
    BehindStreams,
    /// As many as the first argument says, each followed by its value.
    CountedPairs,
    /// As many as the argument before them says.
    Counted {
        /// The argument with their number.
        at: usize,
        /// Whether the first argument is a key too.
        destination: bool,
    },
}

/// Which keys a command affects atomically, and what it returns for keys of several slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Touches no data.
    Connection,
    /// One key, linearizable.
    Key,
    /// Several keys at one moment, fastest if they are of one partition. Port 6384 answers
    /// CROSSSLOT unless all share a slot.
    Partition,
    /// Several keys: the part in each partition is atomic, the whole is not. Port 6384 answers
    /// CROSSSLOT unless all keys share a slot.
    PartitionEach,
    /// Every partition in turn: on port 6380 of the cluster, on 6384 those that the node leads.
    Partitions,
    /// Every partition of the cluster on both ports, as one transaction.
    Cluster,
}

/// A chapter of the documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub enum Group {
    /// Values as such.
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
    /// Several requests at one moment.
    Transactions,
    /// About the connection itself.
    Connection,
    /// About the node.
    Server,
    /// About the cluster's topology.
    Cluster,
}

impl Group {
    /// Its name in the reply to `COMMAND DOCS`.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl Command {
    /// The command below this one that is called `name`, in any case of letters.
    pub fn subcommand(&self, name: &[u8]) -> Option<&'static Command> {
        self.subcommands.iter().find(|command| command.name.as_bytes().eq_ignore_ascii_case(name))
    }

    /// The subcommand that `request` names, or this command if it has none; `None` for an unknown
    /// subcommand.
    pub fn innermost(&self, request: &[Bytes]) -> Option<&Command> {
        match request.get(1) {
            Some(name) if !self.subcommands.is_empty() => self.subcommand(name),
            _ => Some(self),
        }
    }

    /// Whether a request of `count` arguments, the name among them, has the right number.
    pub fn accepts(&self, count: usize) -> bool {
        let least = usize::try_from(self.arity.unsigned_abs()).unwrap_or(usize::MAX);
        if self.arity < 0 { count >= least } else { count == least }
    }

    /// Its arguments; none if it has subcommands.
    pub fn arguments(&self) -> Vec<Argument> {
        if self.subcommands.is_empty() { syntax::parse(self.syntax) } else { Vec::new() }
    }

    /// Whether it has this flag.
    pub fn has(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }

    /// The keys among `arguments`, which begin with the command's name.
    pub fn keys<'a>(&self, arguments: &'a [Bytes]) -> impl Iterator<Item = &'a Bytes> + use<'a> {
        self.key_positions(arguments).map(|position| &arguments[position])
    }

    /// Where [`Command::keys`] are.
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
            Keys::BehindStreams => {
                let first = behind_streams(arguments);
                (first..first + (arguments.len() - first) / 2, 1)
            }
        };
        let has_destination =
            matches!(self.keys, Keys::Counted { destination: true, .. }) && arguments.len() > 1;
        has_destination.then_some(1).into_iter().chain(range.step_by(step))
    }
}

/// The place behind the word `STREAMS` in a request of XREAD or XREADGROUP; the end if there is
/// none.
fn behind_streams(arguments: &[Bytes]) -> usize {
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
