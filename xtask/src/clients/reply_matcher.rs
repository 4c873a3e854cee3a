//! Compares a library's replies with the replies that the scenario expects.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::scenario::Step;

/// Returns the mismatches between the steps and the replies. `said` is the program's output, which
/// contains one line of JSON for each step, mixed with other lines.
pub(super) fn mismatches(steps: &[&Step], said: &str) -> Vec<String> {
    let mut matcher = ReplyMatcher::default();
    let mut answers = said.lines().filter_map(|line| serde_json::from_str(line).ok());
    let mut mismatches = Vec::new();
    for step in steps {
        let Some(answer) = answers.next() else {
            mismatches.push(format!(
                "{}\n          -> no reply to this step or to any later one",
                describe(step)
            ));
            break;
        };
        if !matcher.accepts(step, &answer) {
            mismatches.push(format!("{}\n          -> {}", describe(step), Value::Object(answer)));
        }
    }
    mismatches
}

fn describe(step: &Step) -> String {
    Value::Object(step.clone()).to_string()
}

/// Matches replies against expectations, and stores the values that later steps refer to.
#[derive(Default)]
struct ReplyMatcher {
    kept: BTreeMap<String, Value>,
}

/// How strictly a reply is compared.
#[derive(Clone, Copy)]
struct Comparison {
    /// Whether the library returned the reply unmodified, in which case hashes are flat lists in
    /// RESP2. Otherwise, the library converted types, and may return true for both 1 and OK.
    raw: bool,
    /// Whether maps may contain additional entries besides the expected ones.
    some: bool,
}

impl ReplyMatcher {
    fn accepts(&mut self, step: &Step, answer: &Map<String, Value>) -> bool {
        if let Some(expected) = step.get("fails") {
            return answer.get("error").is_some_and(|error| same_error(expected, error));
        }

        let Some(reply) = answer.get("reply") else { return false };
        self.store_values(step, reply);

        let raw = answer.get("raw") == Some(&Value::Bool(true));
        let comparison = Comparison { raw, some: false };
        if let Some(expected) = step.get("is") {
            self.equal(expected, reply, comparison)
        } else if let Some(expected) = step.get("has") {
            self.equal(expected, reply, Comparison { some: true, ..comparison })
        } else if let Some(expected) = step.get("holds") {
            let all = |value: &Value| -> Option<BTreeSet<String>> {
                value
                    .as_array()?
                    .iter()
                    .map(|element| element.as_str().map(str::to_owned))
                    .collect()
            };
            all(reply).is_some_and(|found| Some(found) == all(expected))
        } else if let Some([from, to]) =
            step.get("between").and_then(Value::as_array).map(Vec::as_slice)
        {
            reply.as_i64() >= from.as_i64() && reply.is_i64() && reply.as_i64() <= to.as_i64()
        } else {
            step.contains_key("wait")
        }
    }

    fn store_values(&mut self, step: &Step, reply: &Value) {
        for (name, path) in step.get("keep").and_then(Value::as_object).into_iter().flatten() {
            let path = path.as_array().into_iter().flatten().filter_map(Value::as_u64);
            let part = path.fold(reply, |part, index| &part[usize::try_from(index).unwrap_or(0)]);
            self.kept.insert(format!("${name}"), part.clone());
        }
    }

    fn equal(&self, expected: &Value, found: &Value, comparison: Comparison) -> bool {
        match (expected, found) {
            (Value::String(text), _) if text == "*" => true,
            (Value::String(name), _) if self.kept.contains_key(name) => self.kept[name] == *found,
            (Value::Object(wanted), _) if wanted.len() == 1 && wanted.contains_key("error") => {
                found.get("error").is_some_and(|error| same_error(&wanted["error"], error))
            }
            (Value::Object(wanted), Value::Object(found)) => {
                self.same_pairs(wanted, found, comparison)
            }
            (Value::Object(wanted), Value::Array(list)) if comparison.raw => {
                pairs_to_map(list).is_some_and(|found| self.same_pairs(wanted, &found, comparison))
            }
            (Value::Array(wanted), Value::Array(found)) => {
                wanted.len() == found.len()
                    && wanted
                        .iter()
                        .zip(found)
                        .all(|(wanted, found)| self.equal(wanted, found, comparison))
            }
            (_, Value::Bool(true)) if !comparison.raw => *expected == 1 || *expected == "OK",
            (_, Value::Bool(false)) if !comparison.raw => *expected == 0,
            _ => expected == found,
        }
    }

    fn same_pairs(
        &self,
        wanted: &Map<String, Value>,
        found: &Map<String, Value>,
        comparison: Comparison,
    ) -> bool {
        let same = |(name, wanted): (&String, &Value)| {
            found.get(name).is_some_and(|found| self.equal(wanted, found, comparison))
        };
        (comparison.some || wanted.len() == found.len()) && wanted.iter().all(same)
    }
}

/// Builds a map from either a flat list of names and values or a list of pairs.
fn pairs_to_map(list: &[Value]) -> Option<Map<String, Value>> {
    let in_lists = !list.is_empty()
        && list.iter().all(|element| element.as_array().is_some_and(|pair| pair.len() == 2));
    let flat: Vec<&Value> = if in_lists {
        list.iter().filter_map(Value::as_array).flatten().collect()
    } else {
        list.iter().collect()
    };
    let pairs = flat.chunks(2);
    pairs.map(|pair| Some((pair[0].as_str()?.to_owned(), (*pair.get(1)?).clone()))).collect()
}

/// Compares two error messages, ignoring the `ERR` prefix because some libraries remove it.
fn same_error(expected: &Value, found: &Value) -> bool {
    let words = |error: &Value| {
        error.as_str().map(|text| text.strip_prefix("ERR ").unwrap_or(text).to_owned())
    };
    words(expected).is_some() && words(expected) == words(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the mismatches for the given pairs of step and reply.
    fn mismatches_for(pairs: &[(&str, &str)]) -> Vec<String> {
        let steps: Vec<Step> =
            pairs.iter().map(|(step, _)| serde_json::from_str(step).unwrap()).collect();
        let replies: Vec<&str> = pairs.iter().map(|(_, answer)| *answer).collect();
        mismatches(&steps.iter().collect::<Vec<_>>(), &replies.join("\n"))
    }

    fn accepted(step: &str, answer: &str) -> bool {
        mismatches_for(&[(step, answer)]).is_empty()
    }

    #[test]
    fn converted_types_are_accepted_and_raw_replies_are_exact() {
        assert!(accepted(r#"{"is": 1}"#, r#"{"reply": true, "raw": false}"#));
        assert!(!accepted(r#"{"is": 1}"#, r#"{"reply": true, "raw": true}"#));
        assert!(!accepted(r#"{"is": 0}"#, r#"{"reply": true}"#));
        assert!(accepted(r#"{"is": {"a": "1"}}"#, r#"{"reply": ["a", "1"], "raw": true}"#));
        assert!(accepted(r#"{"is": {"a": "1"}}"#, r#"{"reply": [["a", "1"]], "raw": true}"#));
        assert!(!accepted(r#"{"is": {"a": "1"}}"#, r#"{"reply": ["a", "1"], "raw": false}"#));
        assert!(!accepted(r#"{"is": 1}"#, r#"{"reply": "1", "raw": true}"#));
        assert!(!accepted(r#"{"is": null}"#, r#"{"reply": [], "raw": true}"#));
    }

    #[test]
    fn errors_are_compared_by_their_text() {
        assert!(accepted(r#"{"fails": "ERR no such key"}"#, r#"{"error": "no such key"}"#));
        assert!(!accepted(r#"{"fails": "ERR no such key"}"#, r#"{"error": "timeout"}"#));
        assert!(!accepted(r#"{"fails": "ERR no such key"}"#, r#"{"reply": null}"#));
        assert!(!accepted(r#"{"is": null}"#, r#"{"error": "timeout"}"#));
        assert!(accepted(
            r#"{"is": ["OK", {"error": "ERR a"}]}"#,
            r#"{"reply": ["OK", {"error": "ERR a"}]}"#
        ));
    }

    #[test]
    fn bounds_sets_and_partial_maps_are_compared_as_such() {
        assert!(accepted(r#"{"between": [1, 60]}"#, r#"{"reply": 60}"#));
        assert!(!accepted(r#"{"between": [1, 60]}"#, r#"{"reply": 61}"#));
        assert!(!accepted(r#"{"between": [-9, 60]}"#, r#"{"reply": null}"#));
        assert!(accepted(r#"{"holds": ["a", "b"]}"#, r#"{"reply": ["b", "a", "b"]}"#));
        assert!(!accepted(r#"{"holds": ["a", "b"]}"#, r#"{"reply": ["a"]}"#));
        assert!(accepted(r#"{"has": {"a": 1}}"#, r#"{"reply": {"a": 1, "b": 2}}"#));
        assert!(!accepted(r#"{"is": {"a": 1}}"#, r#"{"reply": {"a": 1, "b": 2}}"#));
    }

    #[test]
    fn captured_value_can_be_matched_in_a_later_step() {
        let kept = (r#"{"is": ["*", "b"], "keep": {"id": [0]}}"#, r#"{"reply": [7, "b"]}"#);
        assert!(mismatches_for(&[kept, (r#"{"is": ["$id"]}"#, r#"{"reply": [7]}"#)]).is_empty());
        assert_eq!(mismatches_for(&[kept, (r#"{"is": ["$id"]}"#, r#"{"reply": [8]}"#)]).len(), 1);
    }

    #[test]
    fn step_without_a_reply_is_a_mismatch() {
        let step: Step = serde_json::from_str(r#"{"is": 1}"#).unwrap();
        assert_eq!(mismatches(&[&step, &step], r#"{"reply": 1}"#).len(), 1);
        assert!(mismatches(&[&step], "a warning\n{\"reply\": 1}\n").is_empty());
        assert_eq!(mismatches(&[&step], "Exception in thread").len(), 1);
    }
}
