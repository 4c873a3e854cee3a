//! Numbered databases: one keyspace, in which the keys of all databases but the first have a
//! prefix.

pub(crate) mod operation;
pub(crate) mod results;

use bytes::Bytes;

use crate::codec::{Decoder, Encoder, Malformed, Wire};
use crate::refusal::Refusal;

/// What the stored keys of databases from 1 on begin with, before the number. The bytes are random,
/// so that no key of database 0 has them by chance, and none of them is a brace, so that hash tags
/// keep working.
const PREFIX: &[u8] = b"\xff\xdb\x9c\xe1\x87\xf4\xa6\xb3\xc8\x92\xee";

/// What the names of staging keys begin with, in [`Database::SYSTEM`].
const STAGING: u8 = 1;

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
        match Database::of(key) {
            Database::DEFAULT => (Database::DEFAULT, key.clone()),
            database => (database, key.slice(PREFIX.len() + 1..)),
        }
    }

    /// The name of a stored key within its database.
    pub fn name_of(key: &[u8]) -> &[u8] {
        if Database::of(key) == Database::DEFAULT { key } else { &key[PREFIX.len() + 1..] }
    }

    /// The database of a stored key.
    pub fn of(key: &[u8]) -> Database {
        let number = key.strip_prefix(PREFIX).and_then(<[u8]>::first);
        number.and_then(|number| Database::stored(*number)).unwrap_or_default()
    }

    /// The key under which the transaction of this `name` stages the elements of a large value.
    pub(crate) fn staging_key(name: &[u8]) -> Bytes {
        [PREFIX, &[Self::SYSTEM.0, STAGING], name].concat().into()
    }

    /// Whether a stored key holds elements that a transaction is still copying. Such a key means
    /// nothing outside of its partition.
    pub fn is_staging_key(key: &[u8]) -> bool {
        key.strip_prefix(PREFIX).is_some_and(|rest| rest.starts_with(&[Self::SYSTEM.0, STAGING]))
    }

    /// Checks that a stored key is one of this database.
    ///
    /// # Errors
    /// [`Refusal::ReservedKey`] if a client has written the prefix of another one.
    pub fn check(self, key: &[u8]) -> Result<(), Refusal> {
        if Database::of(key) == self { Ok(()) } else { Err(Refusal::ReservedKey) }
    }

    /// All databases of clients, or `only` one of them.
    pub fn selected(only: Option<Database>) -> Vec<Database> {
        only.map_or_else(|| (0..Self::COUNT).map(Database).collect(), |only| vec![only])
    }

    /// The ranges of stored keys that are not of database 0, ascending; their ends are excluded.
    pub(crate) fn prefixed_ranges() -> [[Bytes; 2]; 2] {
        let numbers = [[1, Self::COUNT], [Self::SYSTEM.0, Self::SYSTEM.0 + 1]];
        numbers.map(|range| range.map(|number| Database(number).key(&Bytes::new())))
    }

    fn stored(number: u8) -> Option<Database> {
        (number < Self::COUNT || number == Self::SYSTEM.0).then_some(Database(number))
    }
}

impl Wire for Database {
    fn put(&self, out: &mut impl Encoder) {
        self.0.put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        input.take_as("database", Database::stored)
    }
}
