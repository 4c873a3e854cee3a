//! Handles `spec.podTemplate`, the user's patch for the pod template.

pub(crate) mod guards;
mod merge;

use flin_crds::{PodTemplate, Quantity};
use k8s_openapi::api::core::v1::PodTemplateSpec;
use serde::Serialize;
use serde_json::Value;

/// A patch that matches the pod template schema and does not touch anything that the pod relies on.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct PodPatch(Value);

impl PodPatch {
    /// Parses and validates a patch for a node's pod. Returns `None` if the patch is empty.
    ///
    /// # Errors
    /// Returns a message that names the first field that is unknown, malformed or protected.
    pub fn parse(template: &PodTemplate) -> Result<Option<Self>, String> {
        Self::parse_with(template, guards::check_node_pod)
    }

    /// Works like [`PodPatch::parse`], but uses `check_pod` to guard the pod's `spec`.
    pub(crate) fn parse_with(
        template: &PodTemplate,
        check_pod: guards::PodCheck,
    ) -> Result<Option<Self>, String> {
        let mut patch = template.0.clone();
        normalize_quantities(&mut patch);

        // Merging into nothing strips the directives and nulls. A round trip through the typed
        // template then drops any unknown fields, which reveals them.
        let mut fields = Value::Null;
        merge::merge(&mut fields, &patch, "");
        let known = serde_json::from_value::<PodTemplateSpec>(fields.clone())
            .and_then(serde_json::to_value)
            .map_err(|error| format!("podTemplate is not a pod template: {error}"))?;
        if let Some(path) = unknown_field(&fields, &known) {
            return Err(format!("podTemplate{path} is not a field of a pod template"));
        }

        guards::check(&patch, check_pod).map_err(|problem| format!("podTemplate.{problem}"))?;
        let is_empty = patch.as_object().is_some_and(serde_json::Map::is_empty);
        Ok((!is_empty).then_some(Self(patch)))
    }

    /// Returns the patched template.
    ///
    /// # Errors
    /// Fails if the result is not a pod template, which [`PodPatch::parse`] rules out.
    pub fn apply(&self, template: &PodTemplateSpec) -> serde_json::Result<PodTemplateSpec> {
        let mut json = serde_json::to_value(template)?;
        merge::merge(&mut json, &self.0, "");
        serde_json::from_value(json)
    }
}

/// Returns the path of a field that is in `written` but not in `known`.
fn unknown_field(written: &Value, known: &Value) -> Option<String> {
    match written {
        _ if known.is_null() => Some(String::new()),
        Value::Object(fields) => fields.iter().find_map(|(key, field)| {
            unknown_field(field, &known[key]).map(|rest| format!(".{key}{rest}"))
        }),
        Value::Array(elements) => elements.iter().enumerate().find_map(|(index, element)| {
            unknown_field(element, &known[index]).map(|rest| format!("[{index}]{rest}"))
        }),
        _ => None,
    }
}

/// Rewrites requests and limits in a canonical form, so that changing only the unit does not
/// restart any node.
fn normalize_quantities(json: &mut Value) {
    match json {
        Value::Array(elements) => elements.iter_mut().for_each(normalize_quantities),
        Value::Object(fields) => {
            for (key, field) in fields {
                match (key.as_str(), field) {
                    ("requests" | "limits", Value::Object(amounts)) => {
                        amounts.values_mut().for_each(normalize_quantity);
                    }
                    (_, field) => normalize_quantities(field),
                }
            }
        }
        _ => {}
    }
}

fn normalize_quantity(amount: &mut Value) {
    const THOUSANDTHS_PER_MEBI: u128 = 1000 << 20;
    let written = amount.as_str().map_or_else(|| amount.to_string(), str::to_owned);
    match Quantity::from(written.as_str()).thousandths() {
        Some(milli) if milli % THOUSANDTHS_PER_MEBI == 0 => {
            *amount = format!("{}Mi", milli / THOUSANDTHS_PER_MEBI).into()
        }
        Some(milli) => *amount = format!("{milli}m").into(),
        None => {}
    }
}
