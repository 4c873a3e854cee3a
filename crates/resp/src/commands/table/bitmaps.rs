//! Commands on the bits of strings.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("bitcount", -2, &[ReadOnly], Bitmap).over(ONE_KEY, Scope::Key).says("key [start end [BYTE|BIT]]", "Counts the bits that are 1."),
    command("bitfield", -2, &[Write, DenyOom], Bitmap).over(ONE_KEY, Scope::Key).says("key [GET type offset | SET type offset value | INCRBY type offset increment | OVERFLOW WRAP|SAT|FAIL ...]", "Reads and writes integers of types such as `u4` and `i64` at any bit offset."),
    command("bitfield_ro", -2, &[ReadOnly, Fast], Bitmap).over(ONE_KEY, Scope::Key).says("key [GET type offset ...]", "The same as `BITFIELD`, but only reads."),
    command("bitop", -4, &[Write, DenyOom], Bitmap).over(Keys::Range { first: 2, last: -1, step: 1 }, Scope::Partition).says("AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE destination key [key ...]", "Combines values bit by bit, stores the result and returns its length."),
    command("bitpos", -3, &[ReadOnly], Bitmap).over(ONE_KEY, Scope::Key).says("key bit [start [end [BYTE|BIT]]]", "Returns the position of the first 0 or 1."),
    command("getbit", 3, &[ReadOnly, Fast], Bitmap).over(ONE_KEY, Scope::Key).says("key offset", "Returns a bit."),
    command("setbit", 4, &[Write, DenyOom], Bitmap).over(ONE_KEY, Scope::Key).says("key offset value", "Sets a bit, at an offset below 2^27, and returns the old one."),
];
