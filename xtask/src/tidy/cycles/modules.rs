//! Resolves paths within a crate to the file that defines the named item.

use std::collections::{BTreeMap, BTreeSet};

use super::names::{Names, Path};

/// A module's path from the crate root. The root's own path is empty.
pub(super) type Module = Vec<String>;

/// The maximum number of imports and re-exports to follow when resolving a path.
const ALIASES_MAX: usize = 16;

/// The modules that have their own file, each with the names that its code imports, uses and
/// defines.
#[derive(Debug, Default)]
pub(super) struct Modules(BTreeMap<Module, Names>);

/// The result of resolving a path.
#[derive(Debug, PartialEq, Eq)]
enum Target {
    Module(Module),
    /// An item, identified by the module whose file defines it and by its name.
    Item(Module, String),
}

/// A dependency in which the module `from` uses an item that the module `to` defines.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Use {
    pub(super) from: Module,
    pub(super) to: Module,
}

/// Returns the module that the file `path` defines. The path is relative to the directory of the
/// crate root.
pub(super) fn module_of(path: &str) -> Module {
    let path = path.strip_suffix(".rs").unwrap_or(path);
    let mut module: Module = path.split('/').map(str::to_owned).collect();
    let last = module.last().map(String::as_str);
    if last == Some("mod") || (module.len() == 1 && matches!(last, Some("lib" | "main"))) {
        module.pop();
    }
    module
}

impl Modules {
    pub(super) fn add(&mut self, module: Module, names: Names) {
        self.0.insert(module, names);
    }

    /// Returns every dependency between two modules, along with the names used. Dependencies
    /// between a module and its ancestors or descendants are excluded.
    pub(super) fn uses(&self) -> BTreeMap<Use, BTreeSet<String>> {
        let mut uses: BTreeMap<Use, BTreeSet<String>> = BTreeMap::new();
        for (from, names) in &self.0 {
            if self.is_for_tests(from) {
                continue;
            }
            for path in names.imports.iter().map(|import| &import.path).chain(&names.paths) {
                // Importing a module is not a dependency in itself. Only the paths that use its
                // items are.
                if let Some(Target::Item(to, name)) = self.target(from, path, 0)
                    && !from.starts_with(&to)
                    && !to.starts_with(from)
                {
                    uses.entry(Use { from: from.clone(), to }).or_default().insert(name);
                }
            }
        }
        uses
    }

    fn is_for_tests(&self, module: &Module) -> bool {
        (0..module.len()).any(|depth| {
            let parent = self.0.get(&module[..depth]);
            parent.is_some_and(|parent| parent.test_modules.contains(&module[depth]))
        })
    }

    /// Resolves `path` as written in the module `from`. Returns `None` if it points outside the
    /// crate.
    fn target(&self, from: &Module, path: &Path, aliases: usize) -> Option<Target> {
        let (first, rest) = path.split_first()?;
        match first.as_str() {
            "crate" => self.walk(Vec::new(), rest, aliases),
            "self" | "super" => {
                let mut module = from.clone();
                let mut rest = &path[..];
                while let [first, tail @ ..] = rest
                    && (first == "self" || first == "super")
                {
                    if first == "super" {
                        module.pop();
                    }
                    rest = tail;
                }
                self.walk(module, rest, aliases)
            }
            name if self.names_here(from, name) => self.walk(from.clone(), path, aliases),
            _ => None,
        }
    }

    /// Returns whether `name` is a submodule of `module` or is imported into it.
    fn names_here(&self, module: &Module, name: &str) -> bool {
        let imported = self
            .0
            .get(module)
            .is_some_and(|names| names.imports.iter().any(|import| import.name == name));
        imported || self.0.contains_key(&inside(module, name))
    }

    /// Resolves `path` relative to `module`, following imports and re-exports.
    fn walk(&self, module: Module, path: &[String], aliases: usize) -> Option<Target> {
        let Some((name, rest)) = path.split_first() else { return Some(Target::Module(module)) };

        let names = self.0.get(&module)?;
        let child = inside(&module, name);
        if self.0.contains_key(&child) {
            return self.walk(child, rest, aliases);
        }

        if names.defined.contains(name) || aliases == ALIASES_MAX {
            return Some(Target::Item(module, name.clone()));
        }

        if let Some(import) = names.imports.iter().find(|import| import.name == *name) {
            // An import whose path starts with its own name refers to another crate, as in
            // `use serde::ser as serde`.
            if import.path.first() == Some(name) {
                return None;
            }
            let path = [&import.path[..], rest].concat();
            return self.target(&module, &path, aliases + 1);
        }

        // The name may come from a glob import.
        for import in names.imports.iter().filter(|import| import.name == "*") {
            if let Some(Target::Module(inner)) = self.target(&module, &import.path, aliases + 1)
                && inner != module
                && self.0.get(&inner).is_some_and(|inner| inner.defined.contains(name))
            {
                return Some(Target::Item(inner, name.clone()));
            }
        }

        Some(Target::Item(module, name.clone()))
    }
}

fn inside(module: &Module, name: &str) -> Module {
    module.iter().cloned().chain([name.to_owned()]).collect()
}
