//! Decides which recorded key names a user may see.

use bytes::Bytes;
use flin_commands::acl::User;
use flin_commands::{Command, Keys};

/// The length at which key names and client names are truncated.
pub(super) const NAME_BYTES_MAX: usize = 128;

/// Returns whether `user` may see the key that was recorded as `name`, which may be truncated.
pub(crate) fn may_see_recorded_key(user: &User, name: &[u8]) -> bool {
    if name.len() < NAME_BYTES_MAX { user.sees_key(name) } else { user.sees_all_under(name) }
}

/// Returns the words of a slow log entry, with the key redacted unless `user` may see it. The
/// entry's `detail` follows the command.
pub(crate) fn redacted_words(user: &User, words: &[Bytes], detail: Option<&Bytes>) -> Vec<Bytes> {
    let mut words = words.to_vec();
    if let [command, key, ..] = words.as_mut_slice()
        && Command::find(command).is_none_or(|command| command.keys != Keys::None)
        && !may_see_recorded_key(user, key)
    {
        *key = Bytes::from_static(b"(redacted)");
    }
    if let Some(detail) = detail {
        words.insert(words.len().min(1), detail.clone());
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_name_does_not_match_a_suffix_pattern() {
        let cut = [b'a'; NAME_BYTES_MAX];
        let user = |rule: &str| User::default().with(&[rule]).unwrap();
        assert!(!may_see_recorded_key(&user("~*a"), &cut));
        assert!(may_see_recorded_key(&user("~*a"), &cut[1..]));
        assert!(may_see_recorded_key(&user("~a*"), &cut));
    }
}
