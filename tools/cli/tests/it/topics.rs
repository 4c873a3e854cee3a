use std::io::{BufRead as _, BufReader};

use serde_json::{Value, json};

use crate::{answer, command, expect_success, run_err, run_with_input};

fn read(json: &str) -> Value {
    serde_json::from_str(json).unwrap()
}

fn fields(line: &str) -> Value {
    read(line)["fields"].clone()
}

#[test]
fn json_output_has_the_expected_field_names() {
    answer("topic create names --shards 1 --retention 1h");
    let settings = answer("topic configure names --max-bytes 1GiB --retention 1h -o json");
    let empty = json!({"stream": "names[0]", "length": 0, "bytes": 0, "lastId": null});
    let topic = json!({
        "name": "names",
        "maxLength": 0,
        "retentionMs": 3_600_000,
        "maxBytes": 1 << 30,
        "compact": false,
        "shards": [empty]
    });
    assert_eq!(read(&settings), topic);

    let published = read(&answer("topic publish names a=1 -o json"));
    let id = &published["id"];
    assert_eq!(published, json!({"stream": "names[0]", "id": id}));
    let entry = json!({"id": id, "stream": "names[0]", "fields": [{"name": "a", "value": "1"}]});
    assert_eq!(read(&answer("topic read names -o json")), entry);

    let group = json!({
        "name": "billing", "lag": 7,
        "members": [{"name": "worker-1", "shards": 1, "idleMs": 2_000}],
        "shards": [{"shard": 0, "owner": "worker-1", "position": null, "lag": 7}],
    });
    assert_eq!(read(&answer("group show names billing -o json")), group);
    assert_eq!(read(&answer("group list names -o json")), json!([group]));
}

#[test]
fn entry_is_printed_with_its_key() {
    answer("topic create keyed --shards 1");
    answer("topic publish keyed --key gold eur=71");
    assert_eq!(read(&answer("topic read keyed -o json"))["key"], "gold");
    assert!(answer("topic read keyed").ends_with("\teur=71\t(key gold)\n"));
}

#[test]
fn entries_of_all_shards_are_read_in_arrival_order() {
    answer("topic create orders --shards 4 --retention 7d");
    let lines: String =
        (0..50).map(|n| format!("{{\"n\": {n}, \"by\": \"{}\"}}\n", n % 7)).collect();
    let places = expect_success(
        "publish",
        run_with_input("topic publish orders --file - --key-field by", lines.as_bytes()),
    );
    assert_eq!(places.lines().count(), 50);
    assert!(places.contains("\torders[0]\n") && places.contains("\torders[3]\n"), "{places}");
    let entries = answer("topic read orders");
    let numbers: Vec<_> = entries.lines().map(|line| line.split('\t').nth(2).unwrap()).collect();
    assert_eq!(numbers, (0..50).map(|n| format!("n={n}")).collect::<Vec<_>>());
}

#[test]
fn invalid_line_is_reported_and_all_earlier_lines_are_published() {
    let output = run_with_input(
        "topic publish lines --file -",
        b"{\"a\": 1}\n{\"a\": 2}\na=3\n{\"a\": 4}\n",
    );
    assert_eq!(output.status.code(), Some(2));
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(errors.contains("line 3"), "{errors}");
    let entries = answer("topic read lines -o json");
    let values: Vec<_> = entries.lines().map(|line| fields(line)[0]["value"].clone()).collect();
    assert_eq!(values, ["1", "2"]);
}

/// Publishes a file with this content, passing it either by name or as standard input.
fn publish_file(topic: &str, content: &[u8], is_standard: bool) -> std::process::Output {
    let path = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join(topic);
    std::fs::write(&path, content).unwrap();
    answer(&format!("topic create {topic} --shards 1"));
    let mut publish = command(&format!("topic publish {topic} --file"));
    match is_standard {
        true => publish.arg("-").stdin(std::fs::File::open(&path).unwrap()),
        false => publish.arg(&path),
    };
    publish.output().unwrap()
}

#[test]
fn file_from_a_windows_shell_with_blank_lines_is_published_completely() {
    let text = "\u{feff}{\"a\": \"ä\"}\r\n \r\n{\"a\": 2}\r\n\r\n";
    let content: Vec<_> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    expect_success("publish", publish_file("windows", &content, false));
    let entries = answer("topic read windows -o json");
    let values: Vec<_> = entries.lines().map(|line| fields(line)[0]["value"].clone()).collect();
    assert_eq!(values, ["ä", "2"]);
}

#[test]
fn file_with_an_invalid_line_publishes_nothing() {
    for (topic, is_standard) in [("named-file", false), ("redirected-file", true)] {
        let output = publish_file(topic, b"{\"a\": 1}\n\n{\"a\": \n", is_standard);
        let errors = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2));
        assert!(errors.contains("line 3") && errors.contains("nothing was published"), "{errors}");
        assert_eq!(answer(&format!("topic read {topic}")), "");
    }
}

#[test]
fn follow_prints_new_entries_and_exits_when_its_output_is_closed() {
    answer("topic create news --shards 1");
    answer("topic publish news n=1");
    let mut follower = command("topic read news --follow -o json").spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    let mut next = || fields(&lines.next().unwrap().unwrap())[0]["value"].clone();
    assert_eq!(next(), "1");
    answer("topic publish news n=2");
    assert_eq!(next(), "2");
    drop(lines);
    answer("topic publish news n=3");
    assert!(follower.wait().unwrap().success());
}

#[test]
fn publishing_to_a_mistyped_topic_says_that_it_created_a_stream() {
    answer("topic create invoices --shards 1");
    let output = command("topic publish invoice a=1").output().unwrap();
    assert!(output.status.success());
    let note = String::from_utf8(output.stderr).unwrap();
    assert!(note.contains("no topic or stream `invoice`"), "{note}");
    answer("topic publish invoice a=2");
}

#[test]
fn topic_is_deleted_only_with_confirmation() {
    answer("topic create old --shards 1");
    answer("topic publish old a=1");
    let (code, message) = run_err("topic delete old");
    assert_eq!(code, 11);
    assert!(message.contains("its entries (1)") && message.contains("--yes"), "{message}");
    assert!(answer("topic show old").contains("old[0]"));
    answer("topic delete old --yes");
    assert_eq!(run_err("topic show old").0, 2);
}

#[test]
fn consumer_group_can_be_listed_repositioned_and_deleted() {
    answer("topic create shared --shards 1");
    let table = answer("group list shared");
    assert_eq!(table, "GROUP    MEMBERS  LAG\nbilling        1    7\n");
    let group = read(&answer("group seek shared billing now -o json"));
    assert_eq!(group["shards"][0]["position"], "$");
    assert_eq!(run_err("group show shared nobody").0, 2);
    assert_eq!(run_err("group delete shared billing").0, 11);
    answer("group delete shared billing --yes");
    assert_eq!(answer("group list shared -o json"), "[]\n");
}
