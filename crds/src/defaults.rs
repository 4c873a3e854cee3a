//! Default values for fields. Serde only accepts defaults from functions.

/// Returns a numeric default, as in `#[serde(default = "number::<3>")]`.
pub(crate) const fn number<const DEFAULT: i32>() -> i32 {
    DEFAULT
}
