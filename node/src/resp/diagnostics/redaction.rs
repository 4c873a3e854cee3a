//! Which of the recorded names of keys a user may see.

use bytes::Bytes;
use flin_acl::User;
use flin_commands::{Command, Keys};

/// Longer keys and names of clients are cut.
pub(super) const NAME_BYTES_MAX: usize = 128;

/// Whether `user` sees the key that was recorded as `name`, which may be only its beginning.
pub(crate) fn sees_recorded_key(user: &User, name: &[u8]) -> bool {
    if name.len() < NAME_BYTES_MAX { user.sees_key(name) } else { user.sees_all_under(name) }
}

/// The words of an entry of the slow log, without its key unless `user` sees it.
pub(crate) fn redacted_words(user: &User, words: &[Bytes]) -> Vec<Bytes> {
    let mut words = words.to_vec();
    if let [command, key, ..] = words.as_mut_slice()
        && Command::find(command).is_none_or(|command| command.keys != Keys::None)
        && !sees_recorded_key(user, key)
    {
        *key = Bytes::from_static(b"(redacted)");
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_that_was_cut_is_not_matched_by_its_end() {
        let cut = [b'a'; NAME_BYTES_MAX];
        let user = |rule: &str| User::default().with(&[rule]).unwrap();
        assert!(!sees_recorded_key(&user("~*a"), &cut));
        assert!(sees_recorded_key(&user("~*a"), &cut[1..]));
        assert!(sees_recorded_key(&user("~a*"), &cut));
    }
}
