//! Tests for the credentials, resources and `podTemplate` of backup pods.

use flin_crds::TransferPhase::Failed;

use super::single::{BACKUP, create, pass};
use super::*;

fn create_with_template(test: &TestCluster, template: &Value) {
    let spec = json!({"cluster": "demo", "store": store(), "podTemplate": template});
    test.api.put(BACKUP, json!({"spec": spec}));
}

#[tokio::test]
async fn pod_logs_in_as_the_operator_and_gets_no_other_key_of_its_secret() {
    let test = TestCluster::running().await;
    create(&test, store());
    pass(&test).await;
    let job = test.only(JOBS);
    assert_eq!(variable(&job, "FLIN_USER").unwrap()["value"], "flin-operator");
    let file = &variable(&job, "FLIN_CLIENT_PASSWORD_FILE").unwrap()["value"];
    assert_eq!(file, "/etc/flin/credentials/operator-password");
    let items = json!([{"key": "operator-password", "path": "operator-password"}]);
    assert_eq!(
        job["spec"]["template"]["spec"]["volumes"][1]["projected"]["sources"],
        json!([{"secret": {"name": "demo-internal", "items": items}}])
    );
}

#[tokio::test]
async fn pod_has_a_cpu_limit_if_the_nodes_have_one() {
    for (node_limit, expected) in
        [(None, None), (Some("500m"), Some("500m")), (Some("16"), Some("1000m"))]
    {
        let mut spec = json!({"storage": {"size": "2Gi"}});
        if let Some(cpu) = node_limit {
            spec["resources"] = json!({"limits": {"cpu": cpu, "memory": "2Gi"}});
        }
        let test = TestCluster::with_spec(spec).started().await;
        create(&test, store());
        pass(&test).await;
        assert_eq!(container(&test.only(JOBS))["resources"]["limits"]["cpu"].as_str(), expected);
    }
}

#[tokio::test]
async fn template_adds_to_the_pod() {
    let test = TestCluster::running().await;
    let flin = json!({
        "name": "flin",
        "resources": {"limits": {"cpu": 2}},
        "env": [{"name": "SSL_CERT_FILE", "value": "/etc/ca/ca.crt"}],
        "volumeMounts": [{"name": "ca", "mountPath": "/etc/ca"}],
    });
    let template = json!({
        "metadata": {"labels": {"inject": "false"}, "annotations": {"team": "shop"}},
        "spec": {"containers": [flin], "volumes": [{"name": "ca", "configMap": {"name": "ca"}}]},
    });
    create_with_template(&test, &template);
    pass(&test).await;

    let job = test.only(JOBS);
    let pod = &job["spec"]["template"];
    assert_eq!(pod["metadata"]["labels"]["inject"], "false");
    assert_eq!(pod["metadata"]["labels"]["flin.io/backup-task"], name(&job));
    assert_eq!(pod["metadata"]["annotations"]["team"], "shop");
    assert_eq!(pod["spec"]["volumes"][2]["name"], "ca");
    assert_eq!(container(&job)["volumeMounts"][2]["mountPath"], "/etc/ca");
    assert_eq!(container(&job)["resources"]["limits"], json!({"cpu": "2000m", "memory": "1Gi"}));
    assert!(variable(&job, "SSL_CERT_FILE").and(variable(&job, "FLIN_BACKUP_STORE")).is_some());
}

#[tokio::test]
async fn template_that_would_break_the_backup_is_rejected_with_its_field() {
    let test = TestCluster::running().await;
    let flin = |field: &str, value: Value| json!({"containers": [{"name": "flin", field: value}]});
    for (pod, field) in [
        (json!({"containers": [{"name": "proxy", "image": "p"}]}), "containers[proxy].name"),
        (json!({"volumes": [{"name": "backups", "emptyDir": {}}]}), "volumes[backups]"),
        (json!({"restartPolicy": "Always"}), "restartPolicy"),
        (json!({"tolerance": []}), "tolerance is not a field"),
        (flin("args", json!(["list"])), "args cannot"),
        (flin("env", json!([{"name": "FLIN_BACKUP_STORE", "value": "/tmp"}])), "env[FLIN_BACKUP"),
        (flin("env", json!([{"name": "AWS_ENDPOINT_URL_S3", "value": "x"}])), "env[AWS_ENDPOINT"),
        (flin("env", json!([{"name": "GOOGLE_BASE_URL", "value": "x"}])), "env[GOOGLE_BASE"),
        (flin("env", json!([{"name": "AZURE_STORAGE_SAS_TOKEN", "value": "x"}])), "env[AZURE"),
        (flin("volumeMounts", json!([{"name": "x", "mountPath": "/backups/a"}])), "[/backups/a]"),
    ] {
        create_with_template(&test, &json!({"spec": pod}));
        let status = pass(&test).await;
        assert!(status.phase == Failed && status.message.contains(field), "{status:?}");
    }
    assert!(test.api.all(JOBS).is_empty());
}
