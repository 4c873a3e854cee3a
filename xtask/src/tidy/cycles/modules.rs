//! The modules of one crate: which file defines the thing that a path names.

use std::collections::{BTreeMap, BTreeSet};

use super::names::{Names, Path};

/// Where a module is in its crate: the names from the root on. The root itself is empty.
pub(super) type Module = Vec<String>;

/// How many names that only stand for another one are followed.
const ALIASES_MAX: usize = 16;

/// The modules that have a file of their own, with what their code says.
#[derive(Debug, Default)]
pub(super) struct Modules(BTreeMap<Module, Names>);

/// What a path leads to.
#[derive(Debug, PartialEq, Eq)]
enum Target {
    Module(Module),
    /// Something that the file of this module defines, and its name.
    Item(Module, String),
}

/// One module uses something that another one defines.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Use {
    pub(super) from: Module,
    pub(super) to: Module,
}

/// The module whose code the file `path` holds, from the folder of the crate's root on.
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

    /// Every use of one module's definitions by another that is neither inside of it nor around it,
    /// with the names used.
    pub(super) fn uses(&self) -> BTreeMap<Use, BTreeSet<String>> {
        let mut uses: BTreeMap<Use, BTreeSet<String>> = BTreeMap::new();
        for (from, names) in &self.0 {
            if self.is_for_tests(from) {
                continue;
            }
            for path in names.imports.iter().map(|import| &import.path).chain(&names.paths) {
                // A module that is imported says nothing yet; the paths that go through it do.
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

    /// What `path` in the code of `from` leads to; `None` outside of the crate.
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

    /// Whether `name` in the code of `module` is a module of the crate or was imported.
    fn names_here(&self, module: &Module, name: &str) -> bool {
        let imported =
            self.0.get(module).is_some_and(|names| names.imports.iter().any(|i| i.name == name));
        imported || self.0.contains_key(&inside(module, name))
    }

    /// Follows `path` from `module` on, through names that only stand for something elsewhere.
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
            // An import that begins with its own name is one of another crate:
            // `use serde::ser as serde`.
            if import.path.first() == Some(name) {
                return None;
            }
            let path = [&import.path[..], rest].concat();
            return self.target(&module, &path, aliases + 1);
        }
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
