//! Tests commands that visit whole collections or all keys.

use std::collections::BTreeSet;
use std::ops::Range;

use flin_commands::Mode;
use flin_resp::Value;
use futures::future::join_all;

use super::ports::{follower, open, proxy};
use super::wire::{Wire, encode, shown};
use crate::test_cluster::{Layout, TestCluster};

async fn add_members(wire: &mut Wire, key: &str, numbers: Range<u32>) {
    let command = ["SADD".to_owned(), key.to_owned()].into_iter();
    let words: Vec<_> = command.chain(numbers.clone().map(|number| number.to_string())).collect();
    wire.send(encode(&words)).await;
    assert_eq!(wire.reply().await, Some(Value::Integer(numbers.len() as i64)));
}

/// Returns the numbers in the reply to `request` in ascending order, including any duplicates.
async fn numbers(wire: &mut Wire, request: &str) -> Vec<u32> {
    let reply = wire.query(request).await;
    let words = reply.split(['[', ']', '"', ' ']).filter(|word| !word.is_empty());
    let mut numbers: Vec<u32> = words.map(|word| word.parse().expect("a number")).collect();
    numbers.sort_unstable();
    numbers
}

async fn eval(wire: &mut Wire, script: &str, arguments: &[&str]) -> String {
    wire.send(encode(&[&["EVAL", script], arguments].concat())).await;
    shown(&wire.reply().await.expect("a reply"))
}

async fn set_keys(wire: &mut Wire, prefix: &str, count: u32) {
    let pairs = (0..count).flat_map(|number| [format!("{prefix}{number}"), "1".to_owned()]);
    wire.send(encode(&["MSET".to_owned()].into_iter().chain(pairs).collect::<Vec<_>>())).await;
    assert_eq!(wire.reply().await, Some(Value::OK));
}

#[tokio::test(flavor = "multi_thread")]
async fn set_operations_combine_large_and_small_sets_in_one_or_many_groups() {
    for layout in [Layout::ONE_GROUP, Layout::MANY_GROUPS] {
        let (_cluster, port) = follower(layout).await;
        let mut wire = Wire::connect(port.address).await;
        add_members(&mut wire, "a", 0..9_000).await;
        add_members(&mut wire, "b", 4_000..13_000).await;
        add_members(&mut wire, "small", 8_990..9_020).await;

        for (operator, keys, expected) in [
            ("SINTER", "a b", 4_000..9_000),
            ("SINTER", "b small a", 8_990..9_000),
            ("SUNION", "small a missing b a", 0..13_000),
            ("SDIFF", "a b", 0..4_000),
            ("SDIFF", "a small", 0..8_990),
            ("SDIFF", "small a", 9_000..9_020),
        ] {
            let expected: Vec<_> = expected.collect();
            assert_eq!(numbers(&mut wire, &format!("{operator} {keys}")).await, expected);

            let stored = wire.query(&format!("{operator}STORE result {keys}")).await;
            assert_eq!(stored, format!(":{}", expected.len()));
            assert_eq!(numbers(&mut wire, "SMEMBERS result").await, expected, "{operator} {keys}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sorted_set_operations_read_their_inputs_in_several_pages() {
    let (_cluster, port) = follower(Layout::MANY_GROUPS).await;
    let mut wire = Wire::connect(port.address).await;
    add_members(&mut wire, "a", 0..9_000).await;
    add_members(&mut wire, "b", 8_000..13_000).await;

    let pipeline = "
        ZUNIONSTORE z 2 a b WEIGHTS 1 2 => :13000
        ZCOUNT z 3 3 => :1000
        ZINTERCARD 2 z b => :5000
        ZINTERCARD 2 a b LIMIT 999 => :999
        ZINTERCARD 2 a b LIMIT 1001 => :1000
        SINTERCARD 2 a b LIMIT 999 => :999
        SINTERCARD 2 a b LIMIT 1001 => :1000
        ZDIFFSTORE rest 2 z a => :4000
        ZINTERSTORE z 2 z a => :9000
        ZRANGESTORE part z +inf -inf BYSCORE REV LIMIT 500 5000 => :5000
        ZCOUNT part 4 4 => :500";
    wire.check_pipeline(pipeline).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sort_returns_the_same_window_as_a_complete_sort() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let values: Vec<u32> = (0..9_000).map(|number| number * 7_919 % 5_003).collect();
    let words = ["RPUSH".to_owned(), "list".to_owned()].into_iter();
    wire.send(encode(&words.chain(values.iter().map(u32::to_string)).collect::<Vec<_>>())).await;
    assert_eq!(wire.reply().await, Some(Value::Integer(9_000)));

    let mut by_number = values.clone();
    by_number.sort_unstable();
    let mut by_text = values.clone();
    by_text.sort_by_key(u32::to_string);

    for (options, ascending) in [("", by_number), ("ALPHA", by_text), ("BY nosort", values)] {
        let descending: Vec<_> = ascending.iter().rev().copied().collect();
        for (order, all) in [("ASC", &ascending), ("DESC", &descending)] {
            for (offset, count) in [(0, 0), (0, 1), (7, 30), (4_000, 4_500), (8_990, 20)] {
                let request = format!("SORT list {options} {order} LIMIT {offset} {count}");
                let window = all.iter().skip(offset).take(count);
                let expected = window.map(|value| Value::bulk(value.to_string())).collect();
                assert!(wire.query(&request).await == shown(&Value::Array(expected)), "{request}");
            }
        }
    }

    assert_eq!(wire.query("SORT list STORE sorted").await, ":9000");
    assert_eq!(wire.query("LINDEX sorted -1").await, r#""5002""#);
}

#[tokio::test(flavor = "multi_thread")]
async fn sorted_set_that_loses_most_of_its_members_keeps_the_others() {
    let (_cluster, port) = follower(Layout::ONE_GROUP).await;
    let mut wire = Wire::connect(port.address).await;
    let long = "x".repeat(1_000);

    // The kept members fit in the record, or need a tree. The second kind of request runs as an
    // optimistic transaction.
    for (kept, is_slow) in [(2, false), (600, false), (2, true), (600, true)] {
        let members = (0..9_000).flat_map(|number| [number.to_string(), format!("m{number}")]);
        let words = ["ZADD", "z", "-1", &long].map(str::to_owned).into_iter().chain(members);
        wire.send(encode(&words.collect::<Vec<_>>())).await;
        assert_eq!(wire.reply().await, Some(Value::Integer(9_001)));

        let remove = format!("redis.call('ZREMRANGEBYSCORE', KEYS[1], {kept}, 8998)");
        let before = if is_slow { "redis.call('DBSIZE')" } else { "" };
        let removed = eval(&mut wire, &format!("{before} return {remove}"), &["1", "z"]).await;
        assert_eq!(removed, format!(":{}", 8_999 - kept));

        let pipeline = format!(
            "ZCARD z => :{}
            ZRANK z {long} => :0
            ZRANK z m8999 => :{}
            ZRANK z m{kept} => nil
            ZADD z 5000 m5000 1 m1 => :1
            DEL z => :1",
            kept + 2,
            kept + 1
        );
        wire.check_pipeline(&pipeline).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_read_sees_the_earlier_writes_of_its_pipeline_and_none_of_the_later_ones() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    add_members(&mut wire, "a", 0..9_000).await;
    add_members(&mut wire, "b", 0..9_000).await;

    let pipeline = "
        SREM a 1 => :1
        SCARD a => :8999
        SINTERCARD 2 a b => :8999
        SINTERCARD 2 b a LIMIT 5 => :5
        SREM b 2 => :1
        SINTERCARD 2 a b => :8998
        SET b text => OK
        SINTERCARD 2 a b => -WRONGTYPE*";
    wire.check_pipeline(pipeline).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn script_that_loops_over_scan_sees_each_key_once_in_short_pages() {
    const LIST: &str = "
        local cursor, seen, total, longest = 0, {}, 0, 0
        repeat
            local page = redis.call('SCAN', tostring(cursor), 'MATCH', 'post:*')
            for _, key in ipairs(page[2]) do
                assert(not seen[key], key)
                seen[key], total = true, total + 1
            end
            cursor, longest = tonumber(page[1]), math.max(longest, #page[2])
        until cursor == 0
        return {total, longest <= 30}";

    let (_cluster, port) = follower(Layout::MANY_GROUPS).await;
    let mut wire = Wire::connect(port.address).await;
    set_keys(&mut wire, "post:", 3_000).await;
    set_keys(&mut wire, "menu:", 1_000).await;
    assert_eq!(eval(&mut wire, LIST, &["0"]).await, "[:3000 :1]");
}

#[tokio::test(flavor = "multi_thread")]
async fn scan_in_a_script_omits_the_keys_that_the_script_has_removed_meanwhile() {
    const REMOVE_PAIRS: &str = "
        local cursor, removed = '0', 0
        repeat
            local page = redis.call('SCAN', cursor, 'COUNT', 1)
            for _, key in ipairs(page[2]) do assert(redis.call('EXISTS', key) == 1, key) end
            for _, key in ipairs(page[2]) do
                removed = removed + redis.call('DEL', 'a:' .. key:sub(3), 'b:' .. key:sub(3))
            end
            cursor = page[1]
        until cursor == '0'
        return removed";

    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    set_keys(&mut wire, "a:", 300).await;
    set_keys(&mut wire, "b:", 300).await;
    assert_eq!(eval(&mut wire, REMOVE_PAIRS, &["0"]).await, ":600");
    assert_eq!(wire.query("DBSIZE").await, ":0");
}

#[tokio::test(flavor = "multi_thread")]
async fn client_can_continue_a_scan_that_a_script_has_read_ahead_for() {
    const FIRST_PAGES: &str = "
        local cursor, keys = '0', {}
        for _ = 1, 8 do
            local page = redis.call('SCAN', cursor)
            for _, key in ipairs(page[2]) do keys[#keys + 1] = key end
            cursor = page[1]
        end
        return cursor .. ' ' .. table.concat(keys, ' ')";

    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    set_keys(&mut wire, "", 2_000).await;

    let first = eval(&mut wire, FIRST_PAGES, &["0"]).await;
    let (cursor, keys) = first.trim_matches('"').split_once(' ').expect("a cursor and keys");
    let mut seen: BTreeSet<u32> = keys.split(' ').map(|key| key.parse().unwrap()).collect();

    // The reply includes the final cursor 0, which is also a key.
    seen.extend(numbers(&mut wire, &format!("SCAN {cursor} COUNT 10000")).await);
    assert!(seen.into_iter().eq(0..2_000));
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_that_count_keys_grant_no_more_seats_than_there_are() {
    for layout in [Layout::ONE_GROUP, Layout::TWO_GROUPS] {
        let cluster = TestCluster::start(layout).await;
        let ports = [open(&cluster, 1, Mode::Proxy).await, open(&cluster, 2, Mode::Proxy).await];
        let mut admin = Wire::connect(ports[0].address).await;

        for is_sold_out in [
            "#redis.call('KEYS', 'seat:*') >= 1",
            "#redis.call('SCAN', 0, 'COUNT', 1000)[2] >= 1",
            "redis.call('DBSIZE') >= 1",
            "redis.call('RANDOMKEY')",
        ] {
            let script = &format!(
                "if {is_sold_out} then return 0 end redis.call('SET', KEYS[1], 1) return 1"
            );
            let requests = (0..8).map(|client: usize| {
                let address = ports[client % 2].address;
                async move {
                    let mut wire = Wire::connect(address).await;
                    eval(&mut wire, script, &["1", &format!("seat:{client}")]).await
                }
            });

            let mut replies = join_all(requests).await;
            replies.sort();
            assert_eq!(replies.concat(), ":0".repeat(7) + ":1", "{is_sold_out}");
            assert_eq!(admin.query("FLUSHALL").await, "OK");
        }
    }
}
