//! The order of a crate's top-level modules, which rules out import cycles between them.
//!
//! The check reads the paths that start at the crate's root. It does not follow re-exports, and it
//! ignores tests, which may import anything.

use std::collections::BTreeSet;

use super::SourceFile;
use super::source::{code, is_name_char};

/// The top-level modules of each part, from the lowest layer to the highest. A module must not
/// import a module of a later layer. Commas separate the layers, and `+` joins the modules of one
/// layer, which may import each other.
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
         connection, kv, user, backup, bench, cluster, migration, queue, topic, group, command, \
         shell, watch, top, arguments",
    ),
    (
        "data",
        "codec, glob, key_map, limits, slot, handover, refusal, apply + collection + command + \
         database + digest + envelope + event + keys + legacy + list + members + operation + \
         partitioner + queue + read + reply + reply_form + restore + sorted_set + standby + \
         stream + string + timers + topic + transaction",
    ),
    (
        "data",
        "reply, reply_form, collection, database, partitioner, operation + event, command, digest, \
         envelope, standby, apply",
    ),
    (
        "groups",
        "clock, agreed_clock, disk_usage, error, eviction_policy, metrics, batch + dependencies + \
         executor + handover + installer + mailbox + membership + prefetch + raft + read + \
         routing + snapshot + wait, transaction, raft_store",
    ),
    (
        "node",
        "answer, bootstrap, clock, error_chain, procfs, settings, api + metrics + peer + \
         self_repair, dev, server, command",
    ),
    (
        "operator",
        "cache, concurrency, error_chain, failpoint, not_ready, object_parts, platform, \
         pod_template, requests, units, version, metrics, nodes, capacity, rejection, pod_config, \
         http, secrets, leadership, validate, tls, observe, plan, desired, apply, status, backup + \
         collection + controller + reconcile + user, settings, run",
    ),
];

pub(super) fn check(file: &SourceFile) -> Vec<String> {
    let orders = ORDERS.iter().filter(|(part, _)| *part == file.part);
    let orders: Vec<&str> = orders.map(|(_, order)| *order).collect();
    let Some((_, path)) = file.path.split_once("/src/") else { return Vec::new() };
    let path: Vec<&str> =
        path.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
    let module = path[0];
    if orders.is_empty() || ["lib", "main"].contains(&module) || path.contains(&"tests") {
        return Vec::new();
    }
    if orders.iter().all(|order| layer(order, module).is_none()) {
        return vec![format!(
            "{}: add `{module}` to ORDERS in xtask/src/tidy/module_order.rs",
            file.path
        )];
    }

    let code = code(&file.text).replace(&"super::".repeat(path.len()), "crate::");
    let is_later = |import: &&str| {
        let mut layers = orders.iter().map(|order| layer(order, module).zip(layer(order, import)));
        layers.any(|layers| layers.is_some_and(|(own, imported)| imported > own))
    };
    imports(&code)
        .into_iter()
        .filter(is_later)
        .map(|import| format!("{}: `{module}` must not import the later `{import}`", file.path))
        .collect()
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

    #[test]
    fn new_module_needs_a_layer() {
        assert_eq!(problems("attic.rs", "").len(), 1);
    }
}
