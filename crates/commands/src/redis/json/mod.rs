//! The `JSON.*` commands.
//!
//! A command reads a document's compact text, [selects](select) values in it, and collects its
//! changes as [splices](edits) of that text. Only the splices are logged, so no code in this module
//! affects how a log entry is applied.

mod arrays;
mod budget;
mod document;
mod edits;
mod merge;
mod node;
mod number;
mod path;
mod pattern;
mod reads;
mod scalars;
mod select;
mod text;
mod writes;

use crate::Command;

/// The name under which Redis lists the module that has these commands.
pub const MODULE_NAME: &str = "ReJSON";
/// The module version that Flin reports, which is the version in Redis 8.0.
pub const MODULE_VERSION: i64 = 80_000;

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    const TRIPLES: Keys = Keys::Range { first: 1, last: -1, step: 3 };
    const ALL_BUT_LAST: Keys = Keys::Range { first: 1, last: -2, step: 1 };
    const DEBUG: &[Command] = &[
        command("help", 2, &[Loading], Json).docs("", "Lists the subcommands."),
        command("memory", -3, &[ReadOnly], Json)
            .key_spec(SUBCOMMAND_KEY, Scope::Key)
            .docs("key [path]", "Returns the length of each value's stored text in bytes."),
    ];
    &[
        command("json.arrappend", -4, &[Write, DenyOom], Json)
            .handler(arrays::arrappend)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key path value [value ...]",
                "Appends values to arrays, and returns their new lengths.",
            ),
        command("json.arrindex", -4, &[ReadOnly], Json)
            .handler(arrays::arrindex)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key path value [start [stop]]",
                "Returns the first index of a value in each array, or -1.",
            ),
        command("json.arrinsert", -5, &[Write, DenyOom], Json)
            .handler(arrays::arrinsert)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key path index value [value ...]",
                "Inserts values before an index, and returns the new lengths.",
            ),
        command("json.arrlen", -2, &[ReadOnly], Json)
            .handler(reads::arrlen)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key [path]", "Returns the lengths of arrays."),
        command("json.arrpop", -2, &[Write], Json)
            .handler(arrays::arrpop)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [path [index]]",
                "Removes and returns an element of each array, by default the last.",
            ),
        command("json.arrtrim", 5, &[Write], Json)
            .handler(arrays::arrtrim)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key path start stop",
                "Keeps an inclusive range of each array, and returns the new lengths.",
            ),
        command("json.clear", -2, &[Write], Json)
            .handler(writes::clear)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [path]",
                "Empties arrays and objects, and sets numbers to 0. Returns how many changed.",
            ),
        command("json.debug", -2, &[ReadOnly], Json)
            .handler(reads::debug)
            .key_spec(SUBCOMMAND_KEY, Scope::Key)
            .docs("subcommand", "Inspects the storage of documents.")
            .subcommands(DEBUG),
        command("json.del", -2, &[Write], Json)
            .handler(writes::delete)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [path]",
                "Deletes values and returns their number. Deleting the root or its last child \
                 deletes the key.",
            ),
        command("json.forget", -2, &[Write], Json)
            .handler(writes::delete)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key [path]", "Equivalent to `JSON.DEL`."),
        command("json.get", -2, &[ReadOnly], Json)
            .handler(reads::get)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [INDENT text] [NEWLINE text] [SPACE text] [FORMAT STRING] [path ...]",
                "Returns values as JSON text.",
            ),
        command("json.merge", 4, &[Write, DenyOom], Json)
            .handler(merge::merge)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key path value",
                "Applies a merge patch (RFC 7396), in which null deletes a member.",
            ),
        command("json.mget", -3, &[ReadOnly], Json)
            .handler(reads::mget)
            .key_spec(ALL_BUT_LAST, Scope::Partition)
            .docs("key [key ...] path", "Returns the values at one path in several documents."),
        command("json.mset", -4, &[Write, DenyOom], Json)
            .handler(writes::mset)
            .key_spec(TRIPLES, Scope::Partition)
            .docs("key path value [key path value ...]", "Sets several values atomically."),
        command("json.numincrby", 4, &[Write, DenyOom], Json)
            .handler(scalars::numincrby)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key path number", "Adds to numbers, and returns the results."),
        command("json.nummultby", 4, &[Write, DenyOom], Json)
            .handler(scalars::nummultby)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key path number", "Multiplies numbers, and returns the results."),
        command("json.numpowby", 4, &[Write, DenyOom], Json)
            .handler(scalars::numpowby)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key path number", "Raises numbers to a power, and returns the results."),
        command("json.objkeys", -2, &[ReadOnly], Json)
            .handler(reads::objkeys)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key [path]", "Returns the names of the members of objects."),
        command("json.objlen", -2, &[ReadOnly], Json)
            .handler(reads::objlen)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key [path]", "Returns the number of members of each object."),
        command("json.resp", -2, &[ReadOnly], Json)
            .handler(reads::resp)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key [path]", "Returns values as nested RESP arrays."),
        command("json.set", -4, &[Write, DenyOom], Json)
            .handler(writes::set)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key path value [NX|XX] [FPHA type]",
                "Creates a document, replaces values, or adds a member to an object. The key's \
                 expiry is kept.",
            ),
        command("json.strappend", -3, &[Write, DenyOom], Json)
            .handler(scalars::strappend)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [path] value",
                "Appends a JSON string to strings, and returns their new lengths.",
            ),
        command("json.strlen", -2, &[ReadOnly], Json)
            .handler(reads::strlen)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key [path]", "Returns the lengths of strings in bytes."),
        command("json.toggle", 3, &[Write], Json)
            .handler(scalars::toggle)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key path", "Inverts booleans, and returns their new values."),
        command("json.type", -2, &[ReadOnly], Json)
            .handler(reads::value_type)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key [path]", "Returns the types of values."),
    ]
};
