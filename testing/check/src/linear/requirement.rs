//! Constraints on a key's value at some point in a linearization. The subsequent operations are
//! only possible if the key meets these constraints.

use super::model::Entry;
use super::op::{Effect, ModelOp};
use super::operation::Value;

/// The constraint that the subsequent operations place on one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Requirement {
    /// No subsequent operation touches the key.
    Untouched,
    /// The next operation on the key is a blind write.
    Overwritten,
    /// The next operation on the key reads an unknown value.
    UnknownRead,
    /// The next operation on the key reads `value`. If `absent` is set, it may instead have found
    /// the key absent.
    Holds { value: Option<Value>, absent: bool },
}

impl Requirement {
    fn from_read_value(value: Option<Value>) -> Self {
        Self::Holds { value, absent: value.is_none() }
    }

    /// Returns the requirements that the keys must meet before the completed operation `op`.
    pub fn of(op: &ModelOp, keys: usize) -> Vec<Self> {
        let mut requirements = vec![Self::Untouched; keys];
        match &op.effect {
            Effect::Reads(reads) => {
                reads
                    .iter()
                    .for_each(|(key, value)| requirements[*key] = Self::from_read_value(*value));
            }
            Effect::Writes(pairs) => {
                pairs.iter().for_each(|(key, _)| requirements[*key] = Self::Overwritten)
            }
            Effect::WritesWithTtl { key, .. } => requirements[*key] = Self::Overwritten,
            Effect::Replaces { key, old, .. } => requirements[*key] = Self::from_read_value(*old),
            Effect::Adds { key, sum: None, .. } => requirements[*key] = Self::UnknownRead,
            Effect::Adds { key, by, sum: Some(sum) } => {
                requirements[*key] = Self::Holds { value: sum.checked_sub(*by), absent: sum == by };
            }
            Effect::Removes { keys, .. } => {
                keys.iter().for_each(|key| requirements[*key] = Self::UnknownRead)
            }
            Effect::Impossible => {}
        }
        requirements
    }

    /// Converts the requirements that hold after the pending `effect` into the requirements that
    /// must hold before it. Returns false if the effect makes them unsatisfiable, or if it could
    /// just as well come later or be left out.
    pub fn step_back(requirements: &mut [Self], effect: &Effect) -> bool {
        match effect {
            Effect::Writes(pairs) => {
                let touched = || pairs.iter().map(|(key, _)| requirements[*key]);
                let is_read_back = touched().any(Self::is_read);
                let is_partly_overwritten = touched()
                    .any(|requirement| requirement == Self::Overwritten)
                    && touched().any(|requirement| requirement == Self::Untouched);
                let fits = pairs.iter().all(|(key, value)| requirements[*key].admits(*value));
                pairs.iter().for_each(|(key, _)| requirements[*key] = Self::Overwritten);
                fits && (is_read_back || is_partly_overwritten)
            }
            Effect::WritesWithTtl { key, value, .. } => {
                let requirement = std::mem::replace(&mut requirements[*key], Self::Overwritten);
                requirement.is_read()
                    && (requirement.admits(Some(*value)) || requirement.admits(None))
            }
            Effect::Replaces { key, old, new } => {
                let requirement =
                    std::mem::replace(&mut requirements[*key], Self::from_read_value(*old));
                requirement.is_read() && requirement.admits(*new)
            }
            Effect::Adds { key, by, .. } => match requirements[*key] {
                Self::UnknownRead => true,
                Self::Holds { value: Some(sum), .. } => {
                    requirements[*key] =
                        Self::Holds { value: sum.checked_sub(*by), absent: sum == *by };
                    true
                }
                _ => false,
            },
            Effect::Reads(_) | Effect::Removes { .. } | Effect::Impossible => false,
        }
    }

    fn is_read(self) -> bool {
        matches!(self, Self::UnknownRead | Self::Holds { .. })
    }

    fn admits(self, held: Option<Value>) -> bool {
        match self {
            Self::Untouched | Self::Overwritten | Self::UnknownRead => true,
            Self::Holds { value, absent } => match held {
                Some(_) => held == value,
                None => absent,
            },
        }
    }

    /// Returns whether a key in the state `entry` meets the requirement.
    pub fn fits(self, entry: Entry) -> bool {
        self.admits(entry.value()) || (entry.may_expire() && self.admits(None))
    }

    /// Returns whether `key`, currently in the state `entry`, can meet the requirement after some
    /// of the effects in `left` are applied. The check only considers individual values and the
    /// range of possible sums, so it can return false positives but no false negatives.
    pub fn can_be_met<'d>(
        self,
        key: usize,
        entry: Entry,
        left: impl Iterator<Item = &'d Effect>,
    ) -> bool {
        if self.fits(entry) {
            return true;
        }

        // Collect the values that the key can be set to, and the range by which additions can shift
        // them.
        let mut starts = vec![entry.value()];
        starts.extend(entry.may_expire().then_some(None));
        let mut delta_min = 0_i128;
        let mut delta_max = 0_i128;
        let mut adds = false;
        for effect in left {
            match effect {
                Effect::Writes(pairs) => {
                    starts.extend(pairs.iter().filter(|pair| pair.0 == key).map(|pair| pair.1));
                }
                Effect::WritesWithTtl { key: other, value, .. } if *other == key => {
                    starts.extend([Some(*value), None]);
                }
                Effect::Replaces { key: other, new, .. } if *other == key => starts.push(*new),
                Effect::Removes { keys, .. } if keys.contains(&key) => starts.push(None),
                Effect::Adds { key: other, by, .. } if *other == key => {
                    adds = true;
                    delta_min += i128::from(*by).min(0);
                    delta_max += i128::from(*by).max(0);
                }
                _ => {}
            }
        }

        let reaches = |start: &Option<Value>| match self {
            Self::Holds { value: Some(value), .. } if adds => {
                let distance = i128::from(value) - i128::from(start.unwrap_or(0));
                (delta_min..=delta_max).contains(&distance)
            }
            _ => false,
        };
        starts.iter().any(|start| self.admits(*start) || reaches(start))
    }
}
