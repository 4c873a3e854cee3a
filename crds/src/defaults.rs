//! The defaults of fields. Serde takes them only from functions.

/// The default of a number, as in `#[serde(default = "number::<3>")]`.
pub(crate) const fn number<const DEFAULT: i32>() -> i32 {
    DEFAULT
}
