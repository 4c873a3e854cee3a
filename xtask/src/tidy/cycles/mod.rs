//! Finds import cycles between the files of a crate. Files that depend on each other can only be
//! read, tested and changed together.
//!
//! A file imports another file if it uses an item that is defined there, even through a re-export.
//! A module and its submodules may use each other, and test code may use anything.

mod modules;
mod names;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use self::modules::{Module, Modules, Use, module_of};
use super::SourceFile;
use super::source::code;

/// The names of the used items, for each dependency between two modules.
type Uses = BTreeMap<Use, BTreeSet<String>>;

/// Returns the import cycles in all crates.
pub(super) fn check(files: &[SourceFile]) -> Vec<String> {
    find(files).into_iter().flat_map(|(_, cycles)| cycles).collect()
}

/// Returns the import cycles between the files of each crate, along with the crate's directory.
/// Each import appears in at most one cycle.
pub(super) fn find(files: &[SourceFile]) -> Vec<(&str, Vec<String>)> {
    let mut crates: BTreeMap<&str, (Modules, BTreeMap<Module, &str>)> = BTreeMap::new();
    for file in files {
        let Some((root, path)) = file.path.split_once("/src/") else { continue };
        let module = module_of(path);
        let (modules, paths) = crates.entry(root).or_default();
        modules.add(module.clone(), names::read(&code(&file.text)));
        paths.insert(module, &file.path);
    }

    let cycles = |(name, (modules, paths)): (_, (Modules, BTreeMap<Module, &str>))| {
        let mut uses = modules.uses();
        let mut cycles = Vec::new();
        while let Some(cycle) = shortest_cycle(&uses) {
            cycles.push(describe(&cycle, &uses, &paths));
            uses.retain(|step, _| !cycle.contains(step));
        }
        (name, cycles)
    };
    crates.into_iter().map(cycles).collect()
}

fn describe(cycle: &[Use], uses: &Uses, paths: &BTreeMap<Module, &str>) -> String {
    let steps = cycle.iter().map(|step| {
        let names: Vec<&str> = uses[step].iter().take(3).map(String::as_str).collect();
        format!(" -> {} (`{}`)", paths[&step.to], names.join("`, `"))
    });
    format!("{}: import cycle{}", paths[&cycle[0].from], steps.collect::<String>())
}

/// Returns the shortest cycle, or the first of them if there is a tie.
fn shortest_cycle(uses: &Uses) -> Option<Vec<Use>> {
    let cycles = uses.keys().filter_map(|first| {
        let mut cycle = vec![first.clone()];
        cycle.extend(shortest_way(uses, &first.to, &first.from)?);
        Some(cycle)
    });
    cycles.min_by_key(Vec::len)
}

/// Finds the shortest chain of uses that leads from `from` to `to`, using a breadth-first search.
fn shortest_way(uses: &Uses, from: &Module, to: &Module) -> Option<Vec<Use>> {
    let mut reached_by: BTreeMap<&Module, &Use> = BTreeMap::new();
    let mut queue = VecDeque::from([from]);
    while let Some(module) = queue.pop_front() {
        let first = Use { from: module.clone(), to: Module::new() };
        for step in
            uses.range(first..).map(|(step, _)| step).take_while(|edge| edge.from == *module)
        {
            if step.to != *from && !reached_by.contains_key(&step.to) {
                reached_by.insert(&step.to, step);
                queue.push_back(&step.to);
            }
        }
    }

    // Trace the path backwards from the destination.
    let mut path = Vec::new();
    let mut current = to;
    while current != from {
        let step = *reached_by.get(current)?;
        path.insert(0, step.clone());
        current = &step.from;
    }
    Some(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cycles(files: &[(&str, &str)]) -> Vec<String> {
        let file = |(path, text): &(&str, &str)| SourceFile {
            path: format!("node/src/{path}"),
            part: "node".into(),
            text: (*text).into(),
        };
        let files: Vec<SourceFile> = files.iter().map(file).collect();
        find(&files).into_iter().flat_map(|(_, cycles)| cycles).collect()
    }

    #[test]
    fn cycle_names_its_files_and_what_they_import() {
        let found = cycles(&[
            ("main.rs", "mod a;\nmod b;\nmod c;"),
            ("a.rs", "use crate::b::{B, Other};\npub struct A;"),
            ("b.rs", "pub struct B(crate::c::C);\npub struct Other;"),
            ("c.rs", "use crate::a;\npub struct C(a::A);"),
        ]);
        assert_eq!(
            found,
            ["node/src/a.rs: import cycle -> node/src/b.rs (`B`, `Other`) -> node/src/c.rs (`C`) \
             -> node/src/a.rs (`A`)"]
        );
    }

    #[test]
    fn module_and_those_inside_of_it_may_know_each_other() {
        let found = cycles(&[
            ("a/mod.rs", "mod b;\nuse b::B;\npub struct A(B);"),
            ("a/b.rs", "use super::A;\npub struct B;"),
        ]);
        assert_eq!(found, [""; 0]);
    }

    #[test]
    fn name_that_a_parent_hands_on_counts_where_it_is_defined() {
        let found = cycles(&[
            ("a/mod.rs", "mod b;\nmod c;\npub use b::B;\nuse c::*;"),
            ("a/b.rs", "use super::C;\npub struct B;"),
            ("a/c.rs", "pub struct C(super::B);"),
        ]);
        assert_eq!(found.len(), 1);
        assert!(found[0].ends_with("a/c.rs (`C`) -> node/src/a/b.rs (`B`)"), "{found:?}");
    }

    #[test]
    fn code_for_tests_may_import_anything() {
        let found = cycles(&[
            ("a.rs", "use crate::b::B;\npub struct A;"),
            (
                "b.rs",
                "pub struct B;\n#[cfg(test)]\nuse crate::a::A;\n\n#[cfg(test)]\nmod tests \
                 {\n    use crate::a::A;\n}\n",
            ),
            ("c/mod.rs", "#[cfg(test)]\nmod cases;\npub struct C(crate::a::A);"),
            ("c/cases.rs", "use crate::d::D;"),
            ("d.rs", "pub struct D(crate::c::cases::Case);"),
        ]);
        assert_eq!(found, [""; 0]);
    }
}
