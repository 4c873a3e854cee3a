use crate::{answer, command, run_err, run_with_input};

#[test]
fn binary_value_round_trips_exactly() {
    let bytes: Vec<u8> = (0..=u8::MAX).chain(*b"\n").collect();
    assert!(run_with_input("kv set binary --file -", &bytes).status.success());
    assert_eq!(command("kv get binary").output().unwrap().stdout, bytes);
    let json: serde_json::Value = serde_json::from_str(&answer("kv get binary -o json")).unwrap();
    let base64 = json["value"]["base64"].as_str().unwrap();
    assert!(base64.starts_with("AAECAwQF") && base64.ends_with("/P3+/wo="), "{base64}");
}

#[test]
fn value_is_not_mistaken_for_an_option() {
    assert_eq!(answer("kv set temperature -5 --ttl 10m"), "");
    assert_eq!(answer("kv get temperature"), "-5");
    assert_eq!(answer("kv increment temperature -3"), "-8\n");
    assert_eq!(answer("kv set flag -- --yes"), "");
    assert_eq!(answer("kv get flag -o json"), "{\n  \"value\": \"--yes\",\n  \"ttlMs\": null\n}\n");
}

#[test]
fn exit_code_shows_whether_a_condition_held() {
    assert_eq!(run_err("kv set lock a --if-present").0, 11);
    assert_eq!(answer("kv set lock a --if-absent --ttl 30s"), "");
    let (code, message) = run_err("kv set lock b --if-absent");
    assert_eq!((code, &*message), (11, "flin: refused: key `lock` already exists\n"));
    assert_eq!(answer("kv get lock -o yaml"), "value: a\nttlMs: 30000\n");
    assert_eq!(answer("kv delete lock nobody"), "1 key deleted\n");
    assert_eq!(run_err("kv get lock"), (2, "flin: there is no key `lock`\n".into()));
}

#[test]
fn scan_goes_through_all_pages() {
    let script: String = (0..25).map(|key| format!("kv set page:{key:02} {key}\n")).collect();
    assert!(run_with_input("shell", script.as_bytes()).status.success());
    let lines = answer("kv scan page:");
    assert_eq!(lines.lines().count(), 25);
    assert!(lines.starts_with("page:00\t0\n") && lines.ends_with("page:24\t24\n"), "{lines}");
    let lines = answer("kv scan page: --count 11 -o json");
    assert_eq!(lines.lines().count(), 11);
    assert!(lines.ends_with("{\"key\":\"page:10\",\"value\":\"10\"}\n"), "{lines}");
}
