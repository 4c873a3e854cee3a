//! Finds the known name that is most similar to a mistyped one.

/// Returns the name in `known` that is most similar to `name`. Up to a third of the characters may
/// differ, or two characters in short names. Ties go to the first name.
pub(crate) fn nearest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let tolerance = (name.chars().count() / 3).max(2);
    known
        .into_iter()
        .map(|candidate| (strsim::levenshtein(name, candidate), candidate))
        .filter(|(distance, _)| *distance <= tolerance)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_similar_names_are_suggested() {
        let known = ["data_dir", "node_name", "tick_ms"];
        assert_eq!(nearest("datadir", known), Some("data_dir"));
        assert_eq!(nearest("tick_msec", known), Some("tick_ms"));
        assert_eq!(nearest("colour", known), None);
    }
}
