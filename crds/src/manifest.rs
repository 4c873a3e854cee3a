//! Generates the CustomResourceDefinitions and their admission policies, as a manifest and as a
//! template of the Helm chart.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON,
};
use kube::{CustomResourceExt, ResourceExt};
use serde_json::json;

use crate::{FlinBackup, FlinBackupSchedule, FlinCluster, FlinQueue, FlinTopic, FlinUser, columns};

const GENERATED: &str =
    "Generated from crds/src by `cargo run -p flin-crds -- --write`. Do not edit.";

/// What the chart adds to the metadata of each object.
const CHART_METADATA: &str = "  labels:
    {{- include \"flin.labels\" . | nindent 4 }}
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
";

/// The admission policies of `spec.deletionProtection`. They are installed and kept with the
/// definitions.
const POLICIES: &str = include_str!("deletion-protection.yaml");

/// The CustomResourceDefinition of each type.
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
        with_first_status(definition)
    })
}

/// Gives a resource a status from the moment it exists. Without one, Helm and Flux take it for
/// ready.
fn with_first_status(mut definition: CustomResourceDefinition) -> CustomResourceDefinition {
    let schemas = definition.spec.versions.iter_mut().filter_map(|it| it.schema.as_mut());
    let roots = schemas.filter_map(|schema| schema.open_api_v3_schema.as_mut());
    for status in roots.filter_map(|root| root.properties.as_mut()?.get_mut("status")) {
        status.default = Some(JSON(json!({"observedGeneration": -1})));
    }
    definition
}

/// The content of `crds/flin.yaml`.
///
/// # Errors
/// If a definition cannot be serialized, which a test rules out.
pub fn manifest() -> Result<String, serde_yaml::Error> {
    Ok(format!("# {GENERATED}\n{}", documents("")?))
}

/// The content of `charts/flin/templates/crd.yaml`. It is a template, because Helm does not upgrade
/// files in the chart's `crds/`. The definitions are kept by default when the release is
/// uninstalled, because Kubernetes deletes all resources of a kind with its definition.
///
/// # Errors
/// As [`manifest`].
pub fn chart_template() -> Result<String, serde_yaml::Error> {
    let documents = documents(CHART_METADATA)?;
    Ok(format!(
        "{{{{- /* {GENERATED} */ \
         -}}}}\n{{{{- if .Values.crds.install }}}}\n{documents}{{{{- end }}}}\n"
    ))
}

/// All definitions and policies as one YAML file, with additional metadata.
fn documents(more_metadata: &str) -> Result<String, serde_yaml::Error> {
    let mut documents = Vec::new();
    for definition in definitions() {
        let metadata = format!("metadata:\n  name: {}\n", definition.name_any());
        // Kubernetes reads YAML 1.1, in which a bare Off is a boolean.
        let text = serde_yaml::to_string(&definition)?.replace("- Off\n", "- 'Off'\n");
        documents.push(text.replacen(&metadata, &format!("{metadata}{more_metadata}"), 1));
    }
    documents.push(POLICIES.replace("\nspec:\n", &format!("\n{more_metadata}spec:\n")));
    Ok(documents.join("---\n"))
}
