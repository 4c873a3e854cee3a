//! Tests for the plugin, with `tests/bin/kubectl` standing in for kubectl.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

struct Namespace(TempDir);

impl Namespace {
    /// Creates a namespace with the two-node cluster `demo`, whose second node has crashed.
    fn new() -> Self {
        let namespace = Self(TempDir::new().expect("a temporary directory"));
        namespace.list(
            "get-flinclusters",
            json!([{
                "metadata": {"name": "demo", "namespace": "shop"},
                "status": {"phase": "Degraded", "ready": "1/2", "members": [
                    {"name": "demo-0", "ready": true, "replicas": 8, "leaders": 8},
                    {"name": "demo-1", "replicas": 8, "leaders": 0, "message": "it crashes"},
                ]},
            }]),
        );

        let pod = |number| {
            json!({
                "metadata": {
                    "name": format!("demo-{number}"),
                    "labels": {"app.kubernetes.io/component": "node"},
                },
                "spec": {"nodeName": "worker"},
                "status": {"containerStatuses": [
                    {"name": "istio-proxy", "restartCount": 9},
                    {"name": "node", "restartCount": number},
                ]},
            })
        };
        namespace.list("get-pods", json!([pod(0), pod(1)]));
        namespace
    }

    fn put(&self, file: &str, text: &str) {
        fs::write(self.0.path().join(file), text).expect("the directory is writable");
    }

    fn list(&self, file: &str, items: Value) {
        self.put(file, &json!({"items": items}).to_string());
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join(file)).expect("it was written")
    }

    fn run(&self, arguments: &str) -> Result<String, String> {
        let output = Command::new(env!("CARGO_BIN_EXE_kubectl-flin"))
            .args(arguments.split(' '))
            .env("PATH", format!("{}/tests/bin:/usr/bin:/bin", package_dir()))
            .current_dir(&self.0)
            .output()
            .expect("it starts");
        let text = |bytes| String::from_utf8(bytes).expect("it is text");
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }
}

fn package_dir() -> String {
    std::env::var("CARGO_MANIFEST_DIR").expect("cargo runs the tests")
}

#[test]
fn status_shows_nodes_and_the_resources_of_this_cluster() {
    let namespace = Namespace::new();
    let status = json!({"conditions": [{"type": "Ready", "reason": "Settled"}]});
    namespace.list(
        "get-flinqueues",
        json!([
            {"metadata": {"name": "mails"}, "spec": {"cluster": "demo"}, "status": status},
            {"metadata": {"name": "foreign"}, "spec": {"cluster": "other"}},
        ]),
    );

    let tree = "\
shop/demo: Degraded, ready 1/2
├─ nodes
│  ├─ demo-0  ready      replicas 8  leaders 8  restarts 0  on worker
│  └─ demo-1  NOT READY  replicas 8  leaders 0  restarts 1  on worker  it crashes
└─ queues
   └─ mails  Settled
";
    assert_eq!(namespace.run("status").unwrap(), tree);
}

#[test]
fn status_shows_raft_groups_and_their_hint() {
    let namespace = Namespace::new();
    let status = json!({"phase": "Running", "raftGroups": {"count": 5, "hint": "use hash tags"}});
    let metadata = json!({"name": "demo", "namespace": "shop"});
    namespace.list("get-flinclusters", json!([{"metadata": metadata, "status": status}]));
    let tree = "shop/demo: Running, Raft groups 5\n└─ hints\n   └─ use hash tags\n";
    assert_eq!(namespace.run("status").unwrap(), tree);
}

#[test]
fn logs_have_warnings_and_crashes_of_this_cluster_in_order() {
    let namespace = Namespace::new();
    let at = |second, line: &str| format!("2026-01-01T00:00:0{second}Z {line}\n");
    let pass =
        |namespace| format!("t WARN object.ref=FlinCluster.v1alpha1.flin.io/demo.{namespace}");
    namespace.put("logs-demo-0", &(at(1, "t  INFO no ERROR") + &at(4, "t  WARN slow")));
    namespace.put("logs-demo-1", &(at(5, r#"{"level":"ERROR"}"#) + &at(6, r#"{"user":"a"}"#)));
    namespace.put("previous", &at(2, "t  INFO last words"));
    namespace.list("operators", json!([{"metadata": {"name": "operator"}}]));
    namespace.put("logs-operator", &(at(3, &pass("shop")) + &at(3, &pass("shop-2"))));

    let expected = [
        "demo-1 t  INFO last words",
        &format!("operator {}", pass("shop")),
        "demo-0 t  WARN slow",
        r#"demo-1 {"level":"ERROR"}"#,
    ];
    assert_eq!(namespace.run("logs").unwrap().lines().collect::<Vec<_>>(), expected);
}

#[test]
fn backup_inherits_store_pod_and_class_from_the_schedule_but_not_retention() {
    let namespace = Namespace::new();
    assert!(namespace.run("backup").unwrap_err().contains("has no FlinBackupSchedule"));

    let labels = json!({"flin.io/operator-class": "canary"});
    let schedule = |name| {
        json!({
            "metadata": {"name": name, "labels": labels},
            "spec": {"cluster": "demo", "store": name, "podTemplate": name, "retention": {}},
        })
    };
    namespace.list("get-flinbackupschedules", json!([schedule("daily"), schedule("weekly")]));
    assert!(namespace.run("backup").unwrap_err().contains("daily, weekly"));

    namespace.run("backup --schedule weekly").unwrap();
    let backup: Value = serde_json::from_str(&namespace.read("created")).unwrap();
    assert_eq!(
        backup["spec"],
        json!({"cluster": "demo", "store": "weekly", "podTemplate": "weekly"})
    );
    assert_eq!(backup["metadata"]["labels"], labels);
}

/// Creates a namespace whose cluster archives its log, and whose next Job ends with `exit_code`.
fn archiving_namespace(exit_code: i32) -> Namespace {
    let namespace = Namespace::new();
    let status = json!({"bootstrap": {"clusterId": "c1"}});
    namespace.list("get-flinclusters", json!([{"metadata": {"name": "demo"}, "status": status}]));

    let deployment = |cluster, task| {
        let labels = json!({"app.kubernetes.io/instance": cluster, "flin.io/backup-task": "t"});
        let env = json!([
            {"name": "FLIN_BACKUP_STORE", "value": format!("{cluster}-{task}")},
            {"name": "FLIN_BACKUP_RESULT_FILE", "value": "/dev/termination-log"},
        ]);
        let pod = json!({"containers": [{"name": "flin", "args": [task], "env": env}]});
        json!({"spec": {"template": {"metadata": {"labels": labels}, "spec": pod}}})
    };
    let deployments = [("demo", "archive"), ("demo", "restore"), ("other", "archive")];
    namespace.list("get-deployments", json!(deployments.map(|(of, task)| deployment(of, task))));

    let state = json!({"terminated": {"exitCode": exit_code, "reason": "Error"}});
    let status = json!({"containerStatuses": [{"name": "flin", "state": state}]});
    namespace.list("job-pods", json!([{"metadata": {"name": "new-0"}, "status": status}]));
    namespace.put("logs-new-0", "Added 3\n");
    namespace
}

#[test]
fn restore_runs_in_a_copy_of_the_archiving_pod_and_deletes_it() {
    let namespace = archiving_namespace(0);
    assert!(namespace.run("restore --time T").unwrap_err().contains("--db or --match"));

    let output = namespace.run("restore --time T --db 1 --match $(FLIN_BACKUP_KEY)* --dry-run");
    assert_eq!(output.unwrap(), "Added 3\n");

    let job: Value = serde_json::from_str(&namespace.read("created")).unwrap();
    let template = &job["spec"]["template"];
    let container = &template["spec"]["containers"][0];
    let arguments =
        "restore --cluster-id=c1 --time=T --db=1 --match=$$(FLIN_BACKUP_KEY)* --dry-run";
    assert_eq!(container["args"], json!(arguments.split(' ').collect::<Vec<_>>()));
    assert_eq!(container["env"][0]["value"], "demo-archive");
    assert!(!container.to_string().contains("termination-log"));
    assert_eq!(container["terminationMessagePolicy"], "File");
    assert_eq!(template["metadata"]["labels"], json!({"app.kubernetes.io/instance": "demo"}));
    assert!(namespace.read("calls").ends_with("delete jobs new --wait=false\n"));
}

#[test]
fn history_fails_if_its_job_fails_or_the_cluster_has_no_backups() {
    let namespace = archiving_namespace(2);
    assert!(namespace.run("history -- --time").unwrap_err().contains("status 2"));
    assert!(namespace.read("created").contains(r#""--","--time"]"#));
    assert!(namespace.read("calls").ends_with("delete jobs new --wait=false\n"));

    assert!(Namespace::new().run("history cart").unwrap_err().contains("has no log archive"));
}

#[test]
fn restart_that_would_not_happen_is_an_error() {
    let namespace = Namespace::new();
    assert!(namespace.run("restart dem").unwrap_err().contains("only: demo"));
    namespace.put("patch-flinclusters", "");
    assert!(namespace.run("restart demo").unwrap_err().contains("upgrade the operator"));
    namespace.list(
        "get-flinclusters",
        json!([{"metadata": {"name": "demo"}, "spec": {"paused": true}}]),
    );
    assert!(namespace.run("restart demo").unwrap_err().contains("demo is paused"));
}

#[test]
fn bundle_has_no_credentials() {
    let namespace = Namespace::new();
    namespace.list(
        "get-jobs",
        json!([{
            "metadata": {"annotations": {"last-applied": "hunter2", "flin.io/revision": "abc"}},
            "spec": {"template": {"metadata": {"labels": {"app.kubernetes.io/instance": "demo"}}}},
            "containers": [{"env": [{"name": "TOKEN", "value": "hunter2"}], "args": ["hunter2"]}],
        }]),
    );
    namespace.list("get-flinusers", json!([{"spec": {"cluster": "demo", "rules": [">hunter2"]}}]));
    namespace.put("logs-demo-0", "t cannot reach https://me:a/b@hunter2@store/path");

    namespace.run("bundle -o out").unwrap();

    let files = fs::read_dir(namespace.0.path().join("out")).unwrap();
    let all: String = files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap()).collect();
    assert!(!all.contains("hunter2"), "{all}");
    for kept in ["TOKEN", "abc", "rules", "https://REDACTED@store/path"] {
        assert!(all.contains(kept), "{kept}");
    }
    assert!(!namespace.read("calls").contains("secret"));
    assert!(namespace.run("bundle -o out").unwrap_err().contains("exists"));
}
