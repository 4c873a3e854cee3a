//! Hides the names of keys and users that a reader of the cluster's status may not see.

use bytes::Bytes;
use flin_commands::acl::User;
use flin_proto::admin::{Cluster, TieCause};

use super::Login;

/// Removes the names that `reader` may not see from the status. Without a reader, removes all.
pub(crate) fn redact_status(cluster: &mut Cluster, reader: Option<&Login>) {
    if !reader.is_some_and(|reader| reader.user().sees_all_under(b"")) {
        cluster.advice_with_keys.clear();
    }

    match reader {
        Some(reader) => redact_tie_causes(&mut cluster.tie_causes, reader.name(), reader.user()),
        None => cluster.tie_causes.clear(),
    }
}

/// Removes the key prefixes and the names of other users that `reader` may not see.
fn redact_tie_causes(causes: &mut [TieCause], reader_name: &str, reader: &User) {
    let sees_users = reader.check(&["acl", "users"].map(Bytes::from)).is_ok();

    for cause in causes {
        cause.key_prefixes.retain(|prefix| reader.sees_prefix(prefix.as_bytes()));
        if !sees_users && cause.user != reader_name {
            cause.user.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reader_sees_only_permitted_prefixes_and_users() {
        let seen_by = |name: &str, rules: &[&str]| {
            let mut causes = [TieCause {
                user: "shop".into(),
                key_prefixes: vec!["cart:".into(), "user:".into()],
                ..TieCause::default()
            }];
            redact_tie_causes(&mut causes, name, &User::default().with(rules).unwrap());
            format!("{}/{}", causes[0].user, causes[0].key_prefixes.concat())
        };

        assert_eq!(seen_by("admin", &["+@all", "~*"]), "shop/cart:user:");
        assert_eq!(seen_by("shop", &["+cluster", "~cart:*"]), "shop/cart:");
        assert_eq!(seen_by("monitor", &["+cluster"]), "/");
    }
}
