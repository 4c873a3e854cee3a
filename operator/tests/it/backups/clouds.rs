//! Tests for the pods that use Google Cloud Storage and Azure Blob Storage.

use flin_crds::TransferPhase::Running;

use super::single::{create, pass};
use super::*;

async fn job_for(store: Value) -> Value {
    let test = TestCluster::running().await;
    create(&test, store);
    assert_eq!(pass(&test).await.phase, Running);
    test.only(JOBS)
}

fn value<'a>(job: &'a Value, name: &str) -> Option<&'a str> {
    variable(job, name)?["value"].as_str()
}

/// Returns the references of all variables that come from a Secret.
fn secret_references(job: &Value) -> Vec<Value> {
    let variables = container(job)["env"].as_array().expect("a list of variables").iter();
    variables.filter_map(|entry| entry.pointer("/valueFrom/secretKeyRef")).cloned().collect()
}

#[tokio::test]
async fn pod_requires_the_key_of_its_secret_and_gets_no_identity() {
    let azure = |field: &str| json!({"azure": {"account": "acct", "container": "c", field: "s"}});
    let gcs = json!({"gcs": {"bucket": "b", "credentialsSecretName": "s"}});
    for (store, location, key) in [
        (gcs, "gs://b", "GOOGLE_SERVICE_ACCOUNT_KEY"),
        (azure("credentialsSecretName"), "az://c", "AZURE_STORAGE_ACCOUNT_KEY"),
        (azure("sasSecretName"), "az://c", "AZURE_STORAGE_SAS_TOKEN"),
    ] {
        let job = job_for(store).await;
        assert_eq!(value(&job, "FLIN_BACKUP_STORE"), Some(location));
        assert_eq!(secret_references(&job), [json!({"name": "s", "key": key, "optional": false})]);
        assert!(variable(&job, key).is_some());
        assert_eq!(variable(&job, "FLIN_BACKUP_AMBIENT_CREDENTIALS"), None);
        assert_eq!(variable(&job, "AZURE_FEDERATED_TOKEN_FILE"), None);
    }
}

#[tokio::test]
async fn pod_with_a_google_identity_runs_as_the_service_account() {
    let gcs = json!({"bucket": "b", "endpoint": "https://gcs.invalid", "serviceAccountName": "a"});
    let job = job_for(json!({"gcs": gcs, "path": "daily/"})).await;

    assert_eq!(job["spec"]["template"]["spec"]["serviceAccountName"], "a");
    assert_eq!(value(&job, "FLIN_BACKUP_STORE"), Some("gs://b/daily"));
    assert_eq!(value(&job, "GOOGLE_BASE_URL"), Some("https://gcs.invalid"));
    assert_eq!(value(&job, "FLIN_BACKUP_AMBIENT_CREDENTIALS"), Some("true"));
    assert!(secret_references(&job).is_empty());
}

#[tokio::test]
async fn pod_with_an_azure_identity_has_the_label_and_a_token_for_azure_only() {
    let azure = json!({"account": "acct", "container": "c", "serviceAccountName": "a"});
    let job = job_for(json!({"azure": azure})).await;
    let pod = &job["spec"]["template"];

    assert_eq!(pod["metadata"]["labels"]["azure.workload.identity/use"], "true");
    assert_eq!(pod["spec"]["serviceAccountName"], "a");
    assert_eq!(pod["spec"]["automountServiceAccountToken"], false);
    assert_eq!(value(&job, "AZURE_STORAGE_ACCOUNT_NAME"), Some("acct"));
    assert_eq!(value(&job, "FLIN_BACKUP_AMBIENT_CREDENTIALS"), Some("true"));

    let volume = &pod["spec"]["volumes"][0];
    let mount = &container(&job)["volumeMounts"][0];
    let token = &volume["projected"]["sources"][0]["serviceAccountToken"];
    let file = [&mount["mountPath"], &token["path"]].map(|part| part.as_str().unwrap()).join("/");
    assert_eq!(mount["name"], volume["name"]);
    assert_eq!(token["audience"], "api://AzureADTokenExchange");
    assert_eq!(value(&job, "AZURE_FEDERATED_TOKEN_FILE"), Some(&*file));
}
