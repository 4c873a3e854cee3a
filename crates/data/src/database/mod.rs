//! Numbered databases. They share one keyspace, in which the keys of every database except database
//! 0 have a prefix.

pub(crate) mod operation;
pub(crate) mod results;

use bytes::Bytes;

use crate::codec::{Decoder, Encoder, Malformed, Wire};
use crate::refusal::Refusal;

/// The prefix of the stored keys in databases 1 and above, which is followed by the database
/// number. The bytes are random, so that no key in database 0 starts with them by chance. None of
/// them is a brace, so hash tags keep working.
const PREFIX: &[u8] = b"\xff\xdb\x9c\xe1\x87\xf4\xa6\xb3\xc8\x92\xee";

/// The first byte in the name of a staging key in [`Database::SYSTEM`].
const STAGING: u8 = 1;
/// The first byte in the name of a [receipt](crate::receipt) in [`Database::SYSTEM`].
const RECEIPT: u8 = 2;

/// A numbered database, whose keys are separate from the keys of all other databases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Database(u8);

impl Database {
    /// The number of databases that clients can select.
    pub const COUNT: u8 = 16;
    /// Database 0, whose keys are stored without a prefix.
    pub const DEFAULT: Database = Database(0);
    /// The database for the nodes' internal data, such as scripts. Clients cannot select it.
    pub const SYSTEM: Database = Database(u8::MAX - 1);

    /// Returns the database that clients select with `number`, or `None` if the number is out of
    /// range.
    pub fn new(number: i64) -> Option<Database> {
        u8::try_from(number).ok().filter(|number| *number < Self::COUNT).map(Database)
    }

    /// Returns the database's number.
    pub fn number(self) -> u8 {
        self.0
    }

    /// Returns the key under which `name` is stored in this database.
    pub fn key(self, name: &Bytes) -> Bytes {
        match self {
            Database::DEFAULT => name.clone(),
            Database(number) => [PREFIX, &[number], name].concat().into(),
        }
    }

    /// Splits a stored key into its database and its name. This is the inverse of
    /// [`Database::key`].
    pub fn split(key: &Bytes) -> (Database, Bytes) {
        match Database::of(key) {
            Database::DEFAULT => (Database::DEFAULT, key.clone()),
            database => (database, key.slice(PREFIX.len() + 1..)),
        }
    }

    /// Returns the name of a stored key within its database.
    pub fn name_of(key: &[u8]) -> &[u8] {
        if Database::of(key) == Database::DEFAULT { key } else { &key[PREFIX.len() + 1..] }
    }

    /// Returns the database that a stored key belongs to.
    pub fn of(key: &[u8]) -> Database {
        let number = key.strip_prefix(PREFIX).and_then(<[u8]>::first);
        number.and_then(|number| Database::from_stored_number(*number)).unwrap_or_default()
    }

    /// Returns the key under which the transaction called `name` stages the elements of a large
    /// value.
    pub(crate) fn staging_key(name: &[u8]) -> Bytes {
        [PREFIX, &[Self::SYSTEM.0, STAGING], name].concat().into()
    }

    /// Returns the key of the [receipt](crate::receipt) called `name`.
    pub fn receipt_key(name: &[u8]) -> Bytes {
        [PREFIX, &[Self::SYSTEM.0, RECEIPT], name].concat().into()
    }

    /// Returns whether a stored key holds a [receipt](crate::receipt).
    pub fn is_receipt_key(key: &[u8]) -> bool {
        key.strip_prefix(PREFIX).is_some_and(|rest| rest.starts_with(&[Self::SYSTEM.0, RECEIPT]))
    }

    /// Returns whether a stored key serves a request that is under way: it holds a receipt, or
    /// elements that a transaction is still copying. Such a key has no meaning outside its
    /// partition, and does not count towards the partition's size.
    pub fn is_temporary_key(key: &[u8]) -> bool {
        let rest = key.strip_prefix(PREFIX).unwrap_or_default();
        matches!(rest, [number, STAGING | RECEIPT, ..] if *number == Self::SYSTEM.0)
    }

    /// Checks that a stored key belongs to this database.
    ///
    /// # Errors
    /// Returns [`Refusal::ReservedKey`] if a client's key starts with another database's prefix.
    pub fn check(self, key: &[u8]) -> Result<(), Refusal> {
        if Database::of(key) == self { Ok(()) } else { Err(Refusal::ReservedKey) }
    }

    /// Returns just the database `only` if it is given, and all client databases otherwise.
    pub fn selected(only: Option<Database>) -> Vec<Database> {
        only.map_or_else(|| (0..Self::COUNT).map(Database).collect(), |only| vec![only])
    }

    /// Returns the ranges of stored keys that are outside database 0, in ascending order. The range
    /// ends are exclusive.
    pub(crate) fn prefixed_ranges() -> [[Bytes; 2]; 2] {
        let numbers = [[1, Self::COUNT], [Self::SYSTEM.0, Self::SYSTEM.0 + 1]];
        numbers.map(|range| range.map(|number| Database(number).key(&Bytes::new())))
    }

    fn from_stored_number(number: u8) -> Option<Database> {
        (number < Self::COUNT || number == Self::SYSTEM.0).then_some(Database(number))
    }
}

impl Wire for Database {
    fn put(&self, out: &mut impl Encoder) {
        self.0.put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        input.take_as("database", Database::from_stored_number)
    }
}
