//! Tests Flin's extensions to Redis's ACL rules, and the limits on rules. The `flin-node` tests
//! compare the remaining behaviour with Redis.

use bytes::Bytes;
use flin_commands::acl::{CATEGORIES, CommandInfo, PasswordHash, RULES_BYTES_MAX, RuleError, User};

fn words(line: &str) -> Vec<Bytes> {
    line.split(' ').map(|word| word.to_owned().into()).collect()
}

fn user(rules: &str) -> User {
    User::default().with(&words(rules)).expect("the rules are valid")
}

/// Asserts that `rules` allow the `allowed` requests and deny the `denied` ones. Both are
/// comma-separated lists.
#[track_caller]
fn assert_permissions(rules: &str, allowed: &str, denied: &str) {
    let user = user(rules);
    for (requests, expected) in [(allowed, true), (denied, false)] {
        for request in requests.split(", ") {
            assert!(CommandInfo::of(&words(request)).is_some(), "{request} is unknown");
            assert_eq!(user.check(&words(request)).is_ok(), expected, "{rules}: {request}");
        }
    }
}

#[test]
fn readers_and_writers_can_connect_and_cannot_administer() {
    for role in ["role:read ~* &*", "role:write ~* &*"] {
        assert_permissions(
            role,
            "hello 3, info, echo a, ping, select 1, client setinfo a b, cluster slots, command, \
             acl whoami",
            "flushall, flushdb, acl setuser a, acl list, config set a b, client kill a, function \
             load a, script flush",
        );
    }
}

#[test]
fn only_writers_change_data() {
    let writes = "set a b, del a, q.push a b, q.take a, t.publish a k f v, publish a b, sort a";
    assert_permissions(
        "role:read ~* &*",
        "get a, q.peek a, t.info a, subscribe a, eval s 0",
        writes,
    );
    assert_permissions("role:write ~a &a", writes, "set b a, publish b a");
}

#[test]
fn role_replaces_earlier_command_rules_but_keeps_key_patterns() {
    assert_permissions("~a +@all role:read +incr", "get a, incr a", "set a 1, get b");
    assert_permissions("~a role:admin", "config set a b, acl setuser a", "get b");
}

#[test]
fn permission_on_a_queue_or_topic_covers_its_shards() {
    assert_permissions(
        "+@all ~jobs",
        "q.take jobs[12], xrange jobs[0] - +, t.read streams jobs[1] 0",
        "get jobs[1], q.take jobs[], q.take jobs[a], q.take jobs1], q.take jobs2[1]",
    );
    assert_permissions(
        "+@all ~jobs",
        "xlen jobs[255], type jobs[0], exists jobs[0], watch jobs[0], eval script 1 jobs[0]",
        "xlen jobs[256], xlen jobs[20240101], xlen jobs[01], xlen jobs[+1], del jobs[0]",
    );
}

#[test]
fn producer_cannot_read_messages() {
    assert_permissions(
        "+@queue +@topic %W~jobs",
        "q.push jobs a, q.len jobs, t.publish jobs k f v, t.mpublish jobs entry k 0, t.shards jobs",
        "q.take jobs, q.pop jobs, q.peek jobs, q.dead jobs, t.read streams jobs 0, t.fetch jobs 0",
    );
}

#[test]
fn keys_in_options_are_checked() {
    assert_permissions(
        "+@all ~a* %W~w",
        "sort a by nosort get # store w, sort a by store alpha, set w get",
        "sort a by a*, sort_ro a get a*, sort a get get STORE b, georadius a 0 0 1 m storedist b, \
         set w 1 ifeq 2",
    );
    assert_permissions("+@all %R~*", "sort a by b* get c*", "sort a store b");
}

#[test]
fn flush_needs_write_permission_on_all_keys() {
    for rules in ["~a*", "~[^s]*", "~?*", "%R~*", "~a (+set ~*)"] {
        assert_permissions(&format!("+@all {rules}"), "dbsize", "flushall, flushdb async");
    }
    assert_permissions("+@all %W~*", "flushall, flushdb", "get a");
}

#[test]
fn writes_that_return_values_need_read_permission() {
    assert_permissions(
        "+@all %W~w ~a",
        "xclaim w g c 0 1-1 JUSTID, xautoclaim w g c 0 0 justid, zadd w 1 incr, xclaim a g c 0 \
         1-1, zadd a incr 1 m",
        "xclaim w g c 0 1-1, xautoclaim w g justid 0 0, zadd w xx INCR 0 m",
    );
}

#[test]
fn only_a_final_wildcard_covers_a_prefix() {
    for (rules, prefix, expected) in [
        ("+get ~*", "", true),
        ("+get %R~**", "", true),
        ("+get ~a*", "ab", true),
        ("+get ~[^s]*", "a", true),
        ("+get ~*:a*", "x:a", true),
        ("(+get ~a*)", "a", true),
        ("+get ~[^s]*", "", false),
        ("+get ~?*", "", false),
        ("+get ~*[^y]", "a", false),
        ("+get ~a[^s]*", "a", false),
        ("+get ~a", "a", false),
        ("+get ~a\\*", "a*", false),
        ("+get ~a[*", "a*", false),
        ("+get %W~*", "", false),
        ("~* (+get ~a*)", "", false),
    ] {
        assert_eq!(user(rules).reads_all_under(prefix.as_bytes()), expected, "{rules}: {prefix}");
    }
}

#[test]
fn user_sees_the_names_that_any_of_its_patterns_match() {
    let user = user("~shop:eu:* %W~jobs &news.* (~*:public &chat)");
    let keys = ["shop:eu:1", "jobs", "jobs[3]", "hr:public", "shop:us:1", "jobs2", ""];
    let seen = keys.map(|key| user.sees_key(key.as_bytes()));
    assert_eq!(seen, [true, true, true, true, false, false, false]);
    let prefixes = ["shop:", "shop:eu:a:", "shop:us:", "hr:"];
    assert_eq!(
        prefixes.map(|prefix| user.sees_prefix(prefix.as_bytes())),
        [true, true, false, false]
    );
    let channels = ["news.a", "chat", "jobs"];
    assert_eq!(channels.map(|channel| user.sees_channel(channel.as_bytes())), [true, true, false]);
    assert!(!user.sees_all_channels() && !user.sees_all_under(b""));
}

#[test]
fn key_iteration_skips_ranges_that_no_pattern_can_match() {
    for (rules, from, expected) in [
        ("~b* ~d?", "a", Some("b")),
        ("~b* ~d?", "bz", Some("bz")),
        ("~b* ~d?", "c", Some("d")),
        ("~b* ~d?", "e", None),
        ("~[^s]*", "s", Some("s")),
    ] {
        let user = user(rules);
        assert_eq!(user.next_visible(from.as_bytes()), expected.map(str::as_bytes), "{from}");
    }
}

#[test]
fn user_round_trips_through_its_rules() {
    let first = user("on >a >b <a ~k %R~* %W~* &c role:read -get +select|1 -debug (+set %W~x))");
    assert_eq!(User::default().with(&first.rules()).as_ref(), Ok(&first));
    assert!(first.accepts(PasswordHash::of(b"b")) && !first.accepts(PasswordHash::of(b"a")));
    assert_eq!(
        first.permissions().join(" "),
        "~* resetchannels &c role:read -get +select|1 -debug (%W~x) resetchannels -@all +set)"
    );
}

#[test]
fn errors_do_not_show_passwords() {
    for rule in ["<secret", "#secret", "(>secret)", "(+get >secret", "on >secret"] {
        let error = User::default().with(&[rule]).unwrap_err().to_string();
        assert!(!error.contains("secret"), "{error}");
    }
}

#[test]
fn user_cannot_grow_without_limit() {
    let half = |letter: &str| format!("~{}", letter.repeat(RULES_BYTES_MAX / 2));
    assert_eq!(user(&half("a")).with(&[half("b")]), Err(RuleError::TooLong));
}

#[test]
fn rules_can_name_every_category_of_a_command() {
    for command in CommandInfo::all() {
        assert!(
            command.categories.iter().all(|name| CATEGORIES.contains(name)),
            "{}",
            command.name
        );
    }
}

#[test]
fn comparing_a_value_needs_read_permission() {
    let writer = user("+@all %W~*");
    let allows = |line: &'static str| {
        writer.check(&line.split(' ').map(Into::into).collect::<Vec<_>>()).is_ok()
    };
    assert!(["SET k v", "DELEX k", "MSETEX 1 k v"].into_iter().all(allows));
    assert!(
        !["SET k v IFNE a", "SET k v IFDEQ a", "DELEX k IFEQ a", "DIGEST k"]
            .into_iter()
            .any(allows)
    );
}

#[test]
fn unordered_flag_is_kept_in_the_rules_until_it_is_cleared() {
    let unordered = user("on nopass UNORDERED role:read ~*");
    assert_eq!(unordered.flags(), ["on", "nopass", "unordered"]);
    assert!(User::default().with(&unordered.rules()).unwrap().is_unordered());

    for rules in ["on", "unordered ordered", "unordered reset"] {
        assert!(!user(rules).is_unordered(), "{rules}");
    }
    assert_eq!(user("on unordered ordered").rules(), user("on").rules());
}
