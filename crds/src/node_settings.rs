//! `spec.config`: the settings that a FlinCluster passes on to its nodes. Its fields, with their
//! types, bounds and descriptions, are those of the table in `flin-settings` that are marked with
//! `in_spec`.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use flin_settings::{Kind, LOG_LEVELS, Setting, field_name, in_spec, least_in_spec};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value, json};

/// Settings of the nodes, by the key that the nodes know them by. One that is absent has the node's
/// default.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeSettings(BTreeMap<&'static str, SettingValue>);

/// The value of a setting as it was written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum SettingValue {
    /// A number, for instance of bytes.
    Number(i64),
    /// True or false.
    Flag(bool),
    /// A text or word.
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
    /// Whether every setting has the node's default.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The value of a setting, if it is set.
    pub fn get(&self, key: &str) -> Option<&SettingValue> {
        self.0.get(key)
    }

    /// The settings that are set, with their keys, in the order of the table.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, &SettingValue)> {
        in_spec().filter_map(|setting| Some((setting.key, self.0.get(setting.key)?)))
    }
}

impl Serialize for NodeSettings {
    /// In the order of the table: the revision of a pod is a hash of this.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter().map(|(key, value)| (field_name(key), value)))
    }
}

impl<'de> Deserialize<'de> for NodeSettings {
    /// Fields that a newer version added are ignored.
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
    if let (Some(least), Some((_, most))) = (least_in_spec(setting), setting.kind.bounds()) {
        schema["minimum"] = least.into();
        schema["maximum"] = most.into();
    }
    schema["description"] = description.into();
    schema["nullable"] = true.into();
    schema
}
