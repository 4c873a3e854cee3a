use crate::{RESP, answer, expect_success, run_err, run_with_input};

#[test]
fn script_stops_at_the_first_failure_with_its_exit_code() {
    let script = "kv set script 'two words' # a note\n\nkv get script -o json\nkv set script x \
        --if-absent\nkv delete script\n";
    let output = run_with_input("shell", script.as_bytes());
    assert_eq!(output.status.code(), Some(11));
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(errors.contains("already exists") && errors.contains("line 4"), "{errors}");
    assert!(output.stdout.starts_with(b"{\n  \"value\": \"two words\""));
    assert_eq!(answer("kv get script"), "two words");
}

#[test]
fn script_saved_by_a_windows_editor_is_run() {
    let text = "\u{feff}kv increment windows\r\n\r\nkv increment windows\r\n";
    let utf16: Vec<_> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(expect_success("shell", run_with_input("shell", text.as_bytes())), "1\n2\n");
    assert_eq!(expect_success("shell", run_with_input("shell", &utf16)), "3\n4\n");
}

#[test]
fn script_is_never_mistaken_for_a_value() {
    let output = run_with_input("shell", b"kv set stolen --file -\nkv set stolen x\n");
    assert_eq!(output.status.code(), Some(2));
    assert_eq!(run_err("kv get stolen").0, 2);
}

#[test]
fn each_line_may_have_its_own_output_format() {
    let script =
        b"kv increment forms\nkv increment forms -o json\nhelp kv\nexit\nkv delete forms\n";
    let lines = expect_success("shell", run_with_input("shell -o yaml", script));
    assert!(lines.starts_with("value: 1\n{\n  \"value\": 2\n}\n"), "{lines}");
    assert_eq!(answer("kv get forms"), "2");
}

#[test]
fn redis_commands_are_typed_and_answered_as_in_redis_cli() {
    let script = b"set greeting \"hello\\tworld\" EX 60\nget greeting\nkv increment mixed\n";
    let lines =
        expect_success("shell", run_with_input(&format!("shell --resp-address {}", *RESP), script));
    assert_eq!(lines, "OK\nhello\tworld\n1\n");
}

#[test]
fn redis_error_stops_a_script() {
    let output = run_with_input(&format!("shell --resp-address {}", *RESP), b"incr a\nget a\n");
    assert_eq!(output.status.code(), Some(2));
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(errors.starts_with("(error) ERR unknown command\n"), "{errors}");
    assert!(errors.contains("line 1"), "{errors}");
}
