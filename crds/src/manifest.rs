//! Generates the CustomResourceDefinitions and their admission policies, both as a manifest and as
//! a Helm chart template.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON,
};
use kube::{CustomResourceExt, ResourceExt};
use serde_json::json;

use crate::names::ARGO_CD_KEEP;
use crate::{FlinBackup, FlinBackupSchedule, FlinCluster, FlinQueue, FlinTopic, FlinUser, columns};

const GENERATED_NOTICE: &str =
    "Generated from crds/src by `cargo run -p flin-crds -- --write`. Do not edit.";

/// The admission policies for `spec.deletionProtection`. They are installed and kept together with
/// the definitions.
const POLICIES: &str = include_str!("deletion-protection.yaml");

/// Returns the CustomResourceDefinition for each resource type.
pub fn definitions() -> [CustomResourceDefinition; 6] {
    [
        (FlinCluster::crd(), columns::clusters()),
        (FlinQueue::crd(), columns::queues()),
        (FlinTopic::crd(), columns::topics()),
        (FlinUser::crd(), columns::users()),
        (FlinBackup::crd(), columns::backups()),
        (FlinBackupSchedule::crd(), columns::schedules()),
    ]
    .map(|(mut definition, columns)| {
        definition.spec.versions[0].additional_printer_columns = Some(columns);
        with_default_status(definition)
    })
}

/// Gives a resource a default status from the moment it is created. Without a status, Helm and Flux
/// would consider the resource ready.
fn with_default_status(mut definition: CustomResourceDefinition) -> CustomResourceDefinition {
    let schemas = definition.spec.versions.iter_mut().filter_map(|version| version.schema.as_mut());
    let roots = schemas.filter_map(|schema| schema.open_api_v3_schema.as_mut());
    for status in roots.filter_map(|root| root.properties.as_mut()?.get_mut("status")) {
        status.default = Some(JSON(json!({"observedGeneration": -1})));
    }
    definition
}

/// Returns the contents of `crds/flin.yaml`.
///
/// # Errors
/// Fails if a definition cannot be serialized, which a test rules out.
pub fn manifest() -> Result<String, serde_yaml::Error> {
    Ok(format!("# {GENERATED_NOTICE}\n{}", documents(&keep_annotations())?))
}

/// Returns the contents of `charts/flin/templates/crd.yaml`. This is a template because Helm does
/// not upgrade files in a chart's `crds/` directory. By default, the definitions are kept when the
/// release is uninstalled, because deleting a definition makes Kubernetes delete all resources of
/// that kind.
///
/// # Errors
/// Fails in the same cases as [`manifest`].
pub fn chart_template() -> Result<String, serde_yaml::Error> {
    let metadata = [
        "  labels:\n",
        "    {{- include \"flin.labels\" . | nindent 4 }}\n",
        "  {{- if .Values.crds.keep }}\n",
        &keep_annotations(),
        "    helm.sh/resource-policy: keep\n",
        "  {{- end }}\n",
    ];
    let documents = documents(&metadata.concat())?;
    Ok(format!(
        "{{{{- /* {GENERATED_NOTICE} */ \
         -}}}}\n{{{{- if .Values.crds.install }}}}\n{documents}{{{{- end }}}}\n"
    ))
}

/// Returns the `annotations` field that stops Argo CD from deleting an object. Argo CD ignores
/// Helm's resource policy when it prunes.
fn keep_annotations() -> String {
    let lines = ARGO_CD_KEEP.map(|(key, value)| format!("    {key}: {value}\n"));
    format!("  annotations:\n{}", lines.concat())
}

/// Returns all definitions and policies as one YAML file, adding `more_metadata` to each object.
fn documents(more_metadata: &str) -> Result<String, serde_yaml::Error> {
    let mut documents = Vec::new();
    for definition in definitions() {
        let metadata = format!("metadata:\n  name: {}\n", definition.name_any());
        // Kubernetes parses YAML 1.1, in which an unquoted `Off` is a boolean.
        let text = serde_yaml::to_string(&definition)?.replace("- Off\n", "- 'Off'\n");
        documents.push(text.replacen(&metadata, &format!("{metadata}{more_metadata}"), 1));
    }
    documents.push(POLICIES.replace("\nspec:\n", &format!("\n{more_metadata}spec:\n")));
    Ok(documents.join("---\n"))
}
