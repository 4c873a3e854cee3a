//! `spec.config`, which holds the settings that a FlinCluster passes to its nodes. Its fields,
//! including their types, bounds and descriptions, come from the entries marked `in_spec` in the
//! `flin-settings` table.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use flin_settings::{Kind, LOG_LEVELS, Setting, field_name, in_spec, min_in_spec};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value, json};

/// Node settings, keyed by the names that the nodes use. An absent setting uses the node's default.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeSettings(BTreeMap<&'static str, SettingValue>);

/// The value of a setting as it was written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum SettingValue {
    /// A number, such as a size in bytes.
    Number(i64),
    /// A boolean.
    Flag(bool),
    /// A string or keyword.
    Text(String),
}

impl fmt::Display for SettingValue {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(out),
            Self::Flag(flag) => flag.fmt(out),
            Self::Text(text) => text.fmt(out),
        }
    }
}

impl NodeSettings {
    /// Returns whether all settings use the node's defaults.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the value of a setting, if it is set.
    pub fn get(&self, key: &str) -> Option<&SettingValue> {
        self.0.get(key)
    }

    /// Resets a setting to the node's default.
    pub fn remove(&mut self, key: &str) {
        self.0.remove(key);
    }

    /// Returns the keys and values of the settings that are set, in table order.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, &SettingValue)> {
        in_spec().filter_map(|setting| Some((setting.key, self.0.get(setting.key)?)))
    }
}

impl Serialize for NodeSettings {
    /// Serializes the settings in table order. The order must be stable because a pod's revision is
    /// a hash of this output.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter().map(|(key, value)| (field_name(key), value)))
    }
}

impl<'de> Deserialize<'de> for NodeSettings {
    /// Deserializes the settings, ignoring fields that were added by a newer version.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut fields = Map::<String, Value>::deserialize(deserializer)?;
        let mut settings = BTreeMap::new();
        for key in in_spec().map(|setting| setting.key) {
            let name = field_name(key);
            let value = fields.remove(&name).unwrap_or_default();
            let value = serde_json::from_value::<Option<SettingValue>>(value)
                .map_err(|_| D::Error::custom(format!("{name} must be a number, word or flag")))?;
            settings.extend(value.map(|value| (key, value)));
        }
        Ok(Self(settings))
    }
}

impl JsonSchema for NodeSettings {
    fn schema_name() -> Cow<'static, str> {
        "NodeSettings".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let fields = in_spec().map(|setting| (field_name(setting.key), field_schema(setting)));
        json_schema!({"type": "object", "properties": fields.collect::<Map<_, _>>()})
    }
}

fn field_schema(setting: &Setting) -> Value {
    let mut description = setting.description().to_owned();
    if setting.kind.is_size() {
        description += " In bytes.";
    }

    let mut schema = match setting.kind {
        Kind::Number { max, .. } if i32::try_from(max).is_ok() => {
            json!({"type": "integer", "format": "int32"})
        }
        Kind::Number { .. } | Kind::Bytes { .. } | Kind::OptionalBytes { .. } => {
            json!({"type": "integer", "format": "int64"})
        }
        Kind::Flag => json!({"type": "boolean"}),
        Kind::OneOf(words) => json!({"type": "string", "enum": words}),
        Kind::LogFilter => json!({"type": "string", "enum": LOG_LEVELS}),
        Kind::Text
        | Kind::OptionalText
        | Kind::OptionalKeyFamilies
        | Kind::Path
        | Kind::OptionalPath
        | Kind::Address
        | Kind::OptionalHostPort => json!({"type": "string"}),
    };

    if let (Some(min), Some((_, max))) = (min_in_spec(setting), setting.kind.bounds()) {
        schema["minimum"] = min.into();
        schema["maximum"] = max.into();
    }
    schema["description"] = description.into();
    schema["nullable"] = true.into();
    schema
}
