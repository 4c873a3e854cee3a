//! Numbered databases: one keyspace, in which the keys of all databases but the first have a prefix.

use bytes::Bytes;

/// What the stored keys of databases from 1 on begin with, before the number. The bytes are random, so that no key of database 0
/// has them by chance, and none of them is a brace, so that hash tags keep working.
const PREFIX: &[u8] = b"\xff\xdb\x9c\xe1\x87\xf4\xa6\xb3\xc8\x92\xee";

/// A set of keys that is separate from the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Database(u8);

impl Database {
    /// How many databases clients can select.
    pub const COUNT: u8 = 16;
    /// Database 0, whose keys are stored as they are.
    pub const DEFAULT: Database = Database(0);
    /// What nodes store for themselves, such as scripts. Clients cannot select it.
    pub const SYSTEM: Database = Database(u8::MAX - 1);

    /// The database that clients select with `number`.
    pub fn new(number: i64) -> Option<Database> {
        u8::try_from(number).ok().filter(|number| *number < Self::COUNT).map(Database)
    }

    /// Its number.
    pub fn number(self) -> u8 {
        self.0
    }

    /// The key under which `name` is stored in this database.
    pub fn key(self, name: &Bytes) -> Bytes {
        match self {
            Database::DEFAULT => name.clone(),
            Database(number) => [PREFIX, &[number], name].concat().into(),
        }
    }

    /// The inverse of [`Database::key`].
    pub fn split(key: &Bytes) -> (Database, Bytes) {
        match key.strip_prefix(PREFIX) {
            Some([number @ 1..=u8::MAX, ..]) => (Database(*number), key.slice(PREFIX.len() + 1..)),
            _ => (Database::DEFAULT, key.clone()),
        }
    }
}
