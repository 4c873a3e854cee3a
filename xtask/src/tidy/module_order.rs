//! The order of a crate's top-level modules, which rules out import cycles between layers, and a
//! search for cycles within a layer.
//!
//! The checks read the paths that start at the crate's root. They do not follow re-exports, and
//! they ignore tests, which may import anything.

use std::collections::{BTreeMap, BTreeSet};

use super::SourceFile;
use super::source::{code, is_name_char};

/// The top-level modules of each part, from the lowest layer to the highest. A module must not
/// import a module of a later layer. Commas separate the layers, and `+` joins the modules of one
/// layer, which may import each other as long as they form no new cycle.
///
/// A part may have further orders that constrain some of the modules within a layer.
const ORDERS: &[(&str, &str)] = &[
    (
        "backup",
        "error, format, parallel, progress, cluster, history, store, grpc, objects, log_writer, \
         repository, catalog, create, restore, standby, verify, archive, retention",
    ),
    (
        "cli",
        "data, manual, port, progress, units, failure, confirmation, redis_url, input, output, \
         connection, selection, kv, user, migration, backup, bench, cluster, queue, topic, group, \
         slow_log, usage, command, shell, watch, top, arguments",
    ),
    (
        "data",
        "arena, codec, glob, key_map, limits, slot, handover, refusal, apply + collection + \
         command + database + digest + envelope + event + json + keys + legacy + list + members + \
         operation + partitioner + queue + read + receipt + reply + reply_form + restore + \
         sorted_set + standby + stream + string + timers + topic + transaction",
    ),
    (
        "data",
        "reply, reply_form, collection, database, partitioner, operation + event, command, digest, \
         envelope, standby, apply",
    ),
    (
        "groups",
        "clock, agreed_clock, deliveries, disk_usage, error, eviction_policy, metrics, batch + \
         dependencies + executor + handover + installer + mailbox + membership + prefetch + \
         raft + read + routing + snapshot + wait, transaction, raft_store",
    ),
    (
        "node",
        "answer, bootstrap, clock, error_chain, panics, procfs, settings, api + metrics + peer + \
         self_repair, standalone, dev, server, command",
    ),
    (
        "operator",
        "annotations, cache, concurrency, error_chain, failpoint, not_ready, object_parts, \
         platform, pod_template, requests, units, version, metrics, nodes, capacity, rejection, \
         pod_config, http, secrets, leadership, validate, tls, observe, plan, desired, apply, \
         status, backup + collection + controller + reconcile + user, settings, run",
    ),
];

/// The imports that close the cycles that exist today, as `(part, module, what it imports)`.
/// Without them, the modules of each part form no cycle. The list is meant to shrink.
const CYCLIC_IMPORTS: &[(&str, &str, &[&str])] = &[
    ("data", "apply", &["read", "timers"]),
    ("data", "event", &["operation"]),
    ("data", "json", &["apply", "read"]),
    ("data", "keys", &["database", "restore", "standby", "transaction"]),
    ("data", "list", &["apply", "legacy", "read"]),
    ("data", "members", &["apply", "legacy", "read"]),
    ("data", "operation", &["transaction"]),
    ("data", "queue", &["apply", "read", "timers"]),
    ("data", "restore", &["apply", "operation", "standby"]),
    ("data", "sorted_set", &["apply", "read"]),
    ("data", "stream", &["apply", "read", "timers"]),
    ("data", "string", &["apply", "operation", "read"]),
    ("data", "topic", &["apply", "read"]),
    ("data", "transaction", &["apply", "read"]),
    ("groups", "batch", &["read", "routing"]),
    ("groups", "dependencies", &["membership"]),
    ("groups", "executor", &["raft"]),
    ("groups", "handover", &["raft"]),
    ("groups", "mailbox", &["executor", "wait"]),
    ("groups", "raft", &["membership"]),
    ("groups", "read", &["executor", "raft"]),
    ("groups", "routing", &["executor", "mailbox", "membership", "read"]),
    ("groups", "snapshot", &["raft"]),
    ("node", "api", &["metrics", "peer"]),
    ("node", "peer", &["self_repair"]),
    ("operator", "controller", &["user"]),
    ("operator", "reconcile", &["backup"]),
];

/// The modules that each top-level module of a part imports.
type ImportGraph<'a> = BTreeMap<&'a str, BTreeSet<String>>;

/// Checks that a file imports no module of a later layer.
pub(super) fn check(file: &SourceFile) -> Vec<String> {
    let Some((module, imports)) = module_imports(file) else { return Vec::new() };
    let orders = ORDERS.iter().filter(|(part, _)| *part == file.part);
    let orders: Vec<&str> = orders.map(|(_, order)| *order).collect();
    if orders.iter().all(|order| layer(order, module).is_none()) {
        return vec![format!(
            "{}: add `{module}` to ORDERS in xtask/src/tidy/module_order.rs",
            file.path
        )];
    }

    let is_later = |import: &String| {
        let mut layers = orders.iter().map(|order| layer(order, module).zip(layer(order, import)));
        layers.any(|layers| layers.is_some_and(|(own, imported)| imported > own))
    };
    imports
        .into_iter()
        .filter(is_later)
        .map(|import| format!("{}: `{module}` must not import the later `{import}`", file.path))
        .collect()
}

/// Checks that the modules of each part form no cycles other than the known ones.
pub(super) fn check_cycles(files: &[SourceFile]) -> Vec<String> {
    find_cycles(files, CYCLIC_IMPORTS)
}

fn find_cycles(files: &[SourceFile], known: &[(&str, &str, &[&str])]) -> Vec<String> {
    let mut graphs = BTreeMap::<&str, ImportGraph<'_>>::new();
    for file in files {
        if let Some((module, imports)) = module_imports(file) {
            graphs.entry(&file.part).or_default().entry(module).or_default().extend(imports);
        }
    }

    let mut problems = Vec::new();
    for (part, module, imports) in known {
        let actual = graphs.entry(part).or_default().entry(module).or_default();
        for import in imports.iter().filter(|import| !actual.remove(**import)) {
            problems.push(format!(
                "{part}: `{module}` no longer imports `{import}`: remove it from CYCLIC_IMPORTS in \
                 xtask/src/tidy/module_order.rs"
            ));
        }
    }

    for (part, graph) in &graphs {
        let mut visited = BTreeSet::new();
        let cycle =
            graph.keys().find_map(|start| cycle_from(graph, start, &mut Vec::new(), &mut visited));
        problems.extend(cycle.map(|cycle| format!("{part}: import cycle {cycle}")));
    }
    problems
}

/// Searches depth first from `module`, which was reached along `path`. Returns the first cycle that
/// it finds, such as `a -> b -> a`.
fn cycle_from<'a>(
    graph: &'a ImportGraph<'_>,
    module: &'a str,
    path: &mut Vec<&'a str>,
    visited: &mut BTreeSet<&'a str>,
) -> Option<String> {
    if let Some(start) = path.iter().position(|earlier| *earlier == module) {
        return Some(format!("{} -> {module}", path[start..].join(" -> ")));
    }
    if !visited.insert(module) {
        return None;
    }

    path.push(module);
    let mut imports = graph.get(module).into_iter().flatten();
    let cycle = imports.find_map(|import| cycle_from(graph, import, path, visited));
    path.pop();
    cycle
}

/// Returns the top-level module that contains `file`, and the other modules that the file imports.
/// Returns `None` for a test, a crate's root, or a file of a part that has no order.
fn module_imports(file: &SourceFile) -> Option<(&str, BTreeSet<String>)> {
    let (_, path) = file.path.split_once("/src/")?;
    let path: Vec<&str> =
        path.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
    let module = path[0];
    let has_order = ORDERS.iter().any(|(part, _)| *part == file.part);
    if !has_order || ["lib", "main"].contains(&module) || path.contains(&"tests") {
        return None;
    }

    let code = code(&file.text).replace(&"super::".repeat(path.len()), "crate::");
    let others = imports(&code).into_iter().filter(|import| *import != module);
    Some((module, others.map(str::to_owned).collect()))
}

/// Returns the position of the layer that contains `module`.
fn layer(order: &str, module: &str) -> Option<usize> {
    order.split(',').position(|layer| layer.split('+').any(|name| name.trim() == module))
}

/// Returns the names that follow `crate::`, either directly or as items of a list in braces.
fn imports(code: &str) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for path in code.split("crate::").skip(1) {
        names.extend(first_name(path));

        let mut depth = 0;
        for (at, character) in path.char_indices() {
            depth += i32::from(character == '{') - i32::from(character == '}');
            match (depth, character) {
                (..=0, _) => break,
                (1, '{' | ',') => names.extend(first_name(&path[at + 1..])),
                _ => {}
            }
        }
    }
    names
}

fn first_name(path: &str) -> Option<&str> {
    path.trim_start().split(|character| !is_name_char(character)).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(path: &str, text: &str) -> Vec<String> {
        let path = format!("operator/src/{path}");
        check(&SourceFile { path, part: "operator".into(), text: text.into() })
    }

    #[test]
    fn module_may_import_only_its_own_and_earlier_layers() {
        assert!(problems("plan/mod.rs", "use crate::validate::Defaults;").is_empty());
        assert!(problems("backup/mod.rs", "use crate::reconcile::Result;").is_empty());
        assert_eq!(
            problems("validate.rs", "use crate::plan::Plan;"),
            ["operator/src/validate.rs: `validate` must not import the later `plan`"]
        );
    }

    #[test]
    fn import_is_found_in_every_form() {
        for (path, text) in [
            ("observe/pods.rs", "fn a() { crate::plan::plan() }"),
            ("observe/pods.rs", "use crate::{\n    nodes::{A, B},\n    plan,\n};"),
            ("observe/pods.rs", "use super::super::plan;"),
            ("observe/mod.rs", "use super::plan;"),
        ] {
            assert_eq!(problems(path, text).len(), 1, "{text}");
        }
    }

    #[test]
    fn nested_module_with_the_same_name_is_not_an_import() {
        for text in ["use super::plan;", "use crate::{nodes::{A, plan}};", "// crate::plan"] {
            assert!(problems("observe/pods.rs", text).is_empty(), "{text}");
        }
    }

    #[test]
    fn tests_may_import_anything() {
        assert!(problems("observe/tests.rs", "use crate::plan;").is_empty());
        let text = "\n#[cfg(test)]\nmod tests {\n    use crate::plan;\n}\n";
        assert!(problems("validate.rs", text).is_empty());
    }

    #[test]
    fn second_order_constrains_the_modules_of_one_layer() {
        let path = "crates/data/src/standby/role.rs".into();
        let file = SourceFile { path, part: "data".into(), text: "use crate::apply;".into() };
        assert_eq!(check(&file).len(), 1);
    }

    /// Returns files of the operator in which each module imports one other module.
    fn importing(imports: &[(&str, &str)]) -> Vec<SourceFile> {
        let file = |(module, import): &(&str, &str)| SourceFile {
            path: format!("operator/src/{module}/mod.rs"),
            part: "operator".into(),
            text: format!("use crate::{module}::A;\nuse crate::{import}::B;"),
        };
        imports.iter().map(file).collect()
    }

    #[test]
    fn cycle_within_a_layer_is_found() {
        let chain = [("backup", "user"), ("user", "reconcile"), ("backup", "reconcile")];
        let mut files = importing(&chain);
        assert!(find_cycles(&files, &[]).is_empty());

        files.extend(importing(&[("reconcile", "collection"), ("collection", "user")]));
        assert!(files.iter().all(|file| check(file).is_empty()));
        assert_eq!(
            find_cycles(&files, &[]),
            ["operator: import cycle reconcile -> collection -> user -> reconcile"]
        );
    }

    #[test]
    fn known_cycle_is_accepted_only_while_it_exists() {
        let known = [("operator", "reconcile", &["backup"][..])];
        let files = importing(&[("backup", "reconcile"), ("reconcile", "backup")]);
        assert!(find_cycles(&files, &known).is_empty());
        assert!(find_cycles(&files[..1], &known)[0].contains("no longer imports `backup`"));
    }

    #[test]
    fn new_module_needs_a_layer() {
        assert_eq!(problems("attic.rs", "").len(), 1);
    }
}
