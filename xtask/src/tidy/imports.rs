//! Checks which packages may import which (see docs/internals/architecture.md), and that certain
//! libraries are only used by designated crates.

use anyhow::{Context, Result};
use toml::Table;

use super::SourceFile;
use super::source::{code, line_with};

/// The parts (package directories) that each part may depend on.
const LAYERS: &[(&str, &[&str])] = &[
    ("powercut", &[]),
    ("kit", &[]),
    ("batch", &[]),
    ("storage", &[]),
    ("data-macros", &[]),
    ("families", &[]),
    ("data", &["storage", "batch", "data-macros", "families"]),
    ("fakes", &["storage", "data"]),
    ("shares", &[]),
    ("meta", &["storage", "data", "shares"]),
    ("resp", &[]),
    ("script", &["resp"]),
    ("rdb", &["resp"]),
    ("resp-client", &["resp", "tls"]),
    ("migrate", &["commands", "data", "rdb", "resp", "resp-client", "tls"]),
    ("check", &[]),
    ("proto", &[]),
    ("text", &[]),
    ("tls", &["text"]),
    ("settings", &["families"]),
    ("crds", &["settings"]),
    ("xtask", &["kit"]),
    ("kubectl-flin", &[]),
    (
        "fuzz",
        &[
            "batch", "storage", "data", "meta", "replica", "engine", "resp", "check", "crds",
            "settings", "text", "tls", "fakes", "commands", "proto",
        ],
    ),
    ("replica", &["storage", "meta"]),
    ("engine", &["storage", "data", "powercut", "fakes"]),
    ("baseline", &[]),
    ("groups", &["storage", "data", "meta", "replica", "proto", "engine", "powercut", "fakes"]),
    ("membership", &["storage", "data", "meta", "replica", "groups", "proto", "engine", "fakes"]),
    ("commands", &["storage", "data", "proto", "resp", "script", "rdb", "batch"]),
    ("dispatch", &["storage", "data", "groups", "proto", "resp", "commands", "batch"]),
    ("backup", &["storage", "data", "engine", "proto", "tls", "fakes", "kit"]),
    ("flin", &["storage", "data", "engine", "backup", "fakes", "baseline", "powercut"]),
    (
        "node",
        &[
            "storage",
            "data",
            "meta",
            "replica",
            "groups",
            "engine",
            "proto",
            "resp",
            "check",
            "client",
            "batch",
            "settings",
            "load",
            "rdb",
            "migrate",
            "script",
            "backup",
            "text",
            "tls",
            "commands",
            "dispatch",
            "fakes",
            "kit",
            "membership",
        ],
    ),
    (
        "sim",
        &[
            "storage",
            "data",
            "meta",
            "replica",
            "groups",
            "engine",
            "proto",
            "check",
            "batch",
            "commands",
            "dispatch",
            "resp",
            "script",
            "fakes",
            "membership",
        ],
    ),
    ("operator", &["crds", "proto", "settings", "shares", "text", "tls"]),
    ("load", &["resp", "tls"]),
    (
        "cli",
        &[
            "backup",
            "commands",
            "data",
            "migrate",
            "proto",
            "load",
            "rdb",
            "resp",
            "resp-client",
            "settings",
            "text",
            "tls",
            "kit",
        ],
    ),
    ("client", &["resp", "batch", "tls", "kit"]),
    ("bench", &["proto", "client", "load", "tls", "kit"]),
    ("e2e", &["crds", "proto", "check", "client", "load", "tls", "bench"]),
];

/// The parts that are not shipped. Shipped parts may only depend on them in tests and examples.
const TEST_TOOLS: [&str; 10] =
    ["baseline", "bench", "check", "e2e", "fakes", "fuzz", "kit", "powercut", "sim", "xtask"];

/// Restricted libraries, each with the parts that may depend on it.
const RESTRICTED_LIBRARIES: &[(&str, &[&str])] = &[
    ("rocksdb", &["engine", "baseline"]),
    ("raft", &["replica"]),
    ("mlua-sys", &["script"]),
    ("kube", &["crds", "operator", "e2e"]),
    ("kube-runtime", &["operator", "e2e"]),
    ("k8s-openapi", &["crds", "operator", "e2e"]),
];

/// Libraries that must not be re-exported, each preceded by the part that uses it.
const NOT_REEXPORTED: [(&str, &str); 2] = [("engine", "rocksdb"), ("replica", "raft")];

/// Checks the dependencies of one package.
pub(super) fn check_manifest(part: &str, manifest: &str) -> Result<Vec<String>> {
    let manifest: Table =
        toml::from_str(manifest).with_context(|| format!("read the manifest of {part}"))?;
    let Some((_, allowed)) = LAYERS.iter().find(|(name, _)| *name == part) else {
        return Ok(vec![format!(
            "{part}: no rule says what it may import; add it to LAYERS in xtask/src/tidy/imports.rs"
        )]);
    };

    let mut problems = Vec::new();
    for table in ["dependencies", "dev-dependencies", "build-dependencies"] {
        let Some(dependencies) = manifest.get(table).and_then(toml::Value::as_table) else {
            continue;
        };
        for name in dependencies.keys() {
            // The embedded library's package is named just `flin`, without the `flin-` prefix.
            if let Some(other) = name.strip_prefix("flin-").or((name == "flin").then_some("flin"))
                && !allowed.contains(&other)
            {
                problems.push(format!("{part}/Cargo.toml: {part} must not depend on {other}"));
            }
            if name.strip_prefix("flin-").is_some_and(|other| TEST_TOOLS.contains(&other))
                && table != "dev-dependencies"
                && !TEST_TOOLS.contains(&part)
            {
                problems.push(format!("{part}/Cargo.toml: {name} belongs in dev-dependencies"));
            }
            if let Some((_, owners)) =
                RESTRICTED_LIBRARIES.iter().find(|(library, _)| library == name)
                && !owners.contains(&part)
            {
                problems.push(format!(
                    "{part}/Cargo.toml: only {} may depend on {name}",
                    owners.join(", ")
                ));
            }
        }
    }
    Ok(problems)
}

/// Checks that a file does not re-export a restricted library.
pub(super) fn check_source(file: &SourceFile) -> Vec<String> {
    let code = code(&file.text);
    let mut problems = Vec::new();
    for (part, library) in NOT_REEXPORTED {
        if part != file.part {
            continue;
        }
        for export in [format!("pub use {library}"), format!("pub extern crate {library}")] {
            if let Some(line) = line_with(&code, &export) {
                problems.push(format!("{}:{line}: {library} must not be re-exported", file.path));
            }
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(dependency: &str) -> String {
        format!("[package]\nname = \"x\"\n\n[dependencies]\n{dependency}.workspace = true\n")
    }

    #[test]
    fn data_crate_depends_only_on_low_level_crates() {
        assert_eq!(check_manifest("data", &manifest("bytes")).unwrap(), [""; 0]);
        assert_eq!(check_manifest("data", &manifest("flin-storage")).unwrap(), [""; 0]);
        let problems = check_manifest("data", &manifest("flin-engine")).unwrap();
        assert_eq!(problems, ["data/Cargo.toml: data must not depend on engine"]);
    }

    #[test]
    fn operator_never_imports_the_data_plane() {
        for part in ["node", "data", "replica", "engine"] {
            let dependency = format!("flin-{part}");
            assert_eq!(check_manifest("operator", &manifest(&dependency)).unwrap().len(), 1);
        }
    }

    #[test]
    fn encapsulated_library_is_not_imported_elsewhere_or_reexported() {
        assert_eq!(check_manifest("node", &manifest("rocksdb")).unwrap().len(), 1);
        assert!(check_manifest("engine", &manifest("rocksdb")).unwrap().is_empty());
        let file = SourceFile {
            path: "crates/replica/src/a.rs".into(),
            part: "replica".into(),
            text: "//! pub use raft\nuse raft::RawNode;\npub use raft::Config;\n".into(),
        };
        assert_eq!(
            check_source(&file),
            ["crates/replica/src/a.rs:3: raft must not be re-exported"]
        );
    }

    #[test]
    fn product_uses_test_tools_only_in_its_tests() {
        let shipped = manifest("flin-fakes");
        let problems = check_manifest("engine", &shipped).unwrap();
        assert_eq!(problems, ["engine/Cargo.toml: flin-fakes belongs in dev-dependencies"]);
        assert!(check_manifest("sim", &shipped).unwrap().is_empty());

        let tested = shipped.replace("[dependencies]", "[dev-dependencies]");
        assert!(check_manifest("engine", &tested).unwrap().is_empty());
    }

    #[test]
    fn new_part_needs_a_rule() {
        assert_eq!(check_manifest("attic", &manifest("bytes")).unwrap().len(), 1);
    }
}
