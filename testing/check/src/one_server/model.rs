//! A sequential Redis server with a few commands on strings and lists.

use std::collections::{BTreeMap, VecDeque};

/// A key's number. A history must use each key either as a string or as a list.
pub type Key = u8;

/// A Redis command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// `GET`.
    Get(Key),
    /// `MGET`.
    Mget(Vec<Key>),
    /// `EXISTS` on strings.
    Exists(Vec<Key>),
    /// `SET` without options.
    Set(Key, String),
    /// `APPEND`.
    Append(Key, String),
    /// `GETDEL`.
    GetDel(Key),
    /// `DEL` on strings.
    Del(Vec<Key>),
    /// `RPUSH` with one element.
    Push(Key, String),
    /// `LPOP` without a count.
    Pop(Key),
    /// `LRANGE` of the whole list.
    Range(Key),
    /// A `MULTI` transaction or a script, which returns the replies of its commands.
    Atomic(Vec<Command>),
}

/// The reply to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The reply for an absent value.
    Nil,
    /// A count or a length.
    Integer(usize),
    /// A value, or a status such as `OK`.
    Text(String),
    /// Several replies.
    Array(Vec<Reply>),
}

/// The server's data.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Server {
    strings: BTreeMap<Key, String>,
    lists: BTreeMap<Key, VecDeque<String>>,
}

impl Command {
    /// Returns whether the command changes nothing, whatever the data is.
    pub fn is_read(&self) -> bool {
        match self {
            Command::Get(_) | Command::Mget(_) | Command::Exists(_) | Command::Range(_) => true,
            Command::Atomic(commands) => commands.iter().all(Command::is_read),
            _ => false,
        }
    }
}

impl Server {
    pub fn run(&mut self, command: &Command) -> Reply {
        match command {
            Command::Get(key) => self.get(*key),
            Command::Mget(keys) => Reply::Array(keys.iter().map(|key| self.get(*key)).collect()),
            Command::Exists(keys) => {
                Reply::Integer(keys.iter().filter(|key| self.strings.contains_key(key)).count())
            }
            Command::Set(key, value) => {
                self.strings.insert(*key, value.clone());
                Reply::Text("OK".to_owned())
            }
            Command::Append(key, suffix) => {
                let value = self.strings.entry(*key).or_default();
                value.push_str(suffix);
                Reply::Integer(value.len())
            }
            Command::GetDel(key) => self.strings.remove(key).map_or(Reply::Nil, Reply::Text),
            Command::Del(keys) => {
                Reply::Integer(keys.iter().filter_map(|key| self.strings.remove(key)).count())
            }
            Command::Push(key, element) => {
                let list = self.lists.entry(*key).or_default();
                list.push_back(element.clone());
                Reply::Integer(list.len())
            }
            Command::Pop(key) => {
                let element = self.lists.get_mut(key).and_then(VecDeque::pop_front);
                element.map_or(Reply::Nil, Reply::Text)
            }
            Command::Range(key) => {
                let elements = self.lists.get(key).into_iter().flatten();
                Reply::Array(elements.cloned().map(Reply::Text).collect())
            }
            Command::Atomic(commands) => {
                Reply::Array(commands.iter().map(|command| self.run(command)).collect())
            }
        }
    }

    fn get(&self, key: Key) -> Reply {
        self.strings.get(&key).cloned().map_or(Reply::Nil, Reply::Text)
    }
}
