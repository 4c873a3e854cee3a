use std::borrow::Cow;

use bytes::{Bytes, BytesMut};
use flin_resp::{Limit, Limits, Protocol, ProtocolError, ReplyDecoder, RequestDecoder, Value};
use proptest::prelude::*;

const SMALL: Limits = Limits {
    request_bytes_max: 400,
    bulk_bytes_max: 60,
    payload_bytes_max: 0,
    arguments_max: 6,
    inline_bytes_max: 40,
};

type Decoded = (Vec<Vec<Bytes>>, Option<ProtocolError>);

/// Feeds `pieces` to a decoder one at a time. Returns the decoded requests and the error, if any.
fn decode(limits: Limits, pieces: &[&[u8]]) -> Decoded {
    let mut decoder = RequestDecoder::new(limits);
    let mut input = BytesMut::new();
    let mut requests = Vec::new();
    for piece in pieces {
        input.extend_from_slice(piece);
        loop {
            match decoder.decode(&mut input) {
                Ok(Some(request)) => requests.push(request),
                Ok(None) => break,
                Err(error) => {
                    assert_eq!(
                        decoder.decode(&mut input),
                        Err(error.clone()),
                        "the decoder keeps returning the error"
                    );
                    return (requests, Some(error));
                }
            }
        }
    }
    (requests, None)
}

fn cut<'a>(input: &'a [u8], cuts: &[prop::sample::Index]) -> Vec<&'a [u8]> {
    let mut at: Vec<usize> = cuts.iter().map(|cut| cut.index(input.len() + 1)).collect();
    at.sort_unstable();
    let mut pieces = Vec::new();
    let mut start = 0;
    for end in at.into_iter().chain([input.len()]) {
        pieces.push(&input[start..end]);
        start = end;
    }
    pieces
}

fn multi_bulk(requests: &[Vec<Vec<u8>>]) -> Vec<u8> {
    let mut wire = Vec::new();
    for request in requests {
        wire.extend_from_slice(format!("*{}\r\n", request.len()).as_bytes());
        for argument in request {
            wire.extend_from_slice(format!("${}\r\n", argument.len()).as_bytes());
            wire.extend_from_slice(argument);
            wire.extend_from_slice(b"\r\n");
        }
    }
    wire
}

/// Generates bytes that are almost valid RESP, which finds more bugs than random noise does.
fn nearly_resp() -> impl Strategy<Value = Vec<u8>> {
    let token = prop_oneof![
        Just(b"\r\n".to_vec()),
        Just(b"\n".to_vec()),
        Just(b"*2\r\n".to_vec()),
        Just(b"*-1\r\n*0\r\n".to_vec()),
        Just(b"$3\r\nGET\r\n".to_vec()),
        Just(b"$1\r\n".to_vec()),
        Just(b"$61\r\n".to_vec()),
        Just(b"$99999999999999999999\r\n".to_vec()),
        Just(b"PING \"a\\x00\" 'b'\r\n".to_vec()),
        Just(b"\"".to_vec()),
        Just(b"%1\r\n+a\r\n_\r\n".to_vec()),
        Just(b"#t\r\n,1.5\r\n".to_vec()),
        Just(b"=5\r\ntxt:a\r\n".to_vec()),
        prop::collection::vec(any::<u8>(), 0..40),
    ];
    prop::collection::vec(token, 0..12).prop_map(|tokens| tokens.concat())
}

fn reply() -> impl Strategy<Value = Value> {
    let text = "[a-z ]{0,8}";
    let leaf = prop_oneof![
        text.prop_map(|text| Value::Simple(Cow::Owned(text))),
        text.prop_map(|text| Value::Error(Cow::Owned(text))),
        any::<i64>().prop_map(Value::Integer),
        prop::collection::vec(any::<u8>(), 0..20).prop_map(Value::bulk),
        Just(Value::Null),
        any::<bool>().prop_map(Value::Boolean),
        any::<f64>().prop_filter("NaN equals nothing", |n| !n.is_nan()).prop_map(Value::Double),
        text.prop_map(|text| Value::Verbatim(text.into())),
    ];
    leaf.prop_recursive(3, 24, 4, |inner| {
        let items = prop::collection::vec(inner.clone(), 0..4);
        prop_oneof![
            items.clone().prop_map(Value::Array),
            items.clone().prop_map(Value::Set),
            items.prop_map(Value::Push),
            prop::collection::vec((inner.clone(), inner), 0..3).prop_map(Value::Map),
        ]
    })
}

proptest! {
    #[test]
    fn requests_round_trip(
        requests in prop::collection::vec(
            prop::collection::vec(prop::collection::vec(any::<u8>(), 0..80), 1..6), 0..6),
        cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..12),
    ) {
        let wire = multi_bulk(&requests);
        let (decoded, error) = decode(Limits::default(), &cut(&wire, &cuts));
        prop_assert_eq!(error, None);
        prop_assert_eq!(decoded, requests);
    }

    #[test]
    fn decoding_does_not_depend_on_how_the_input_is_split(
        input in nearly_resp(),
        cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..12),
    ) {
        let bytewise: Vec<&[u8]> = input.chunks(1).collect();
        let whole = decode(SMALL, &[&input]);
        prop_assert_eq!(&decode(SMALL, &bytewise), &whole);
        prop_assert_eq!(&decode(SMALL, &cut(&input, &cuts)), &whole);
    }

    #[test]
    fn abandoned_request_is_skipped_and_the_next_one_is_decoded(
        request in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..80), 1..6),
        received in any::<prop::sample::Index>(),
    ) {
        let next = vec![b"PING".to_vec()];
        let wire = multi_bulk(&[request.clone(), next.clone()]);
        let request_bytes = multi_bulk(std::slice::from_ref(&request)).len();
        let (before, after) = wire.split_at(received.index(request_bytes));

        let mut decoder = RequestDecoder::new(Limits::default());
        let mut input = BytesMut::from(before);
        prop_assert_eq!(decoder.decode(&mut input), Ok(None));

        let expected = if decoder.skip() { vec![next] } else { vec![request, next] };
        let mut decoded = Vec::new();
        for byte in after {
            input.extend_from_slice(&[*byte]);
            decoded.extend(decoder.decode(&mut input).expect("it is well formed"));
        }
        prop_assert_eq!(decoded, expected);
    }

    #[test]
    fn replies_round_trip_in_resp3(
        replies in prop::collection::vec(reply(), 1..4),
        cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..8),
    ) {
        let mut wire = BytesMut::new();
        for reply in &replies {
            reply.encode(Protocol::Resp3, &mut wire);
        }

        let decoder = ReplyDecoder::default();
        let mut input = BytesMut::new();
        let mut decoded = Vec::new();
        for piece in cut(&wire, &cuts) {
            input.extend_from_slice(piece);
            while let Some(reply) = decoder.decode(&mut input).expect("we encoded it ourselves") {
                decoded.push(reply);
            }
        }
        prop_assert_eq!(decoded, replies);
    }

    #[test]
    fn garbage_is_safely_rejected_as_a_reply(input in nearly_resp()) {
        let decoder = ReplyDecoder::new(SMALL);
        let mut input = BytesMut::from(&input[..]);
        while let Ok(Some(reply)) = decoder.decode(&mut input) {
            let mut out = BytesMut::new();
            reply.encode(Protocol::Resp2, &mut out);
        }
    }
}

fn error_of(limits: Limits, input: &str) -> Option<String> {
    decode(limits, &[input.as_bytes()]).1.map(|error| error.to_string())
}

#[test]
fn long_array_is_decoded_with_its_strings_once_it_is_complete() {
    let string = |byte| Value::bulk(vec![byte; 1_000]);
    let reply =
        Value::Array((0..200).map(string).chain([Value::Verbatim("text".into())]).collect());
    let decoder = ReplyDecoder::default();
    let mut input = BytesMut::new();
    reply.encode(Protocol::Resp3, &mut input);
    let last = input.split_off(input.len() - 1);
    assert_eq!(decoder.decode(&mut input), Ok(None));
    input.unsplit(last);
    assert_eq!(decoder.decode(&mut input), Ok(Some(reply)));
    assert!(input.is_empty());
}

#[test]
fn exceeded_limit_is_reported() {
    for (input, limit) in [
        ("*7\r\n", "more than 6 arguments"),
        ("*1\r\n$61\r\n", "an argument exceeds 60 bytes"),
        ("GET aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa", "the line exceeds 40 bytes"),
    ] {
        let error = error_of(SMALL, input).expect("the limit is exceeded");
        assert!(error.contains(limit), "{error}");
    }
    let tight = Limits { request_bytes_max: 100, ..SMALL };
    let argument = format!("${}\r\n{}\r\n", 50, "x".repeat(50));
    let error = error_of(tight, &format!("*3\r\n{argument}{argument}"))
        .expect("the total exceeds the limit");
    assert!(error.contains("max_request_bytes (100)"), "{error}");
}

#[test]
fn request_that_exceeds_a_limit_can_be_skipped() {
    let limits = Limits { request_bytes_max: 200, ..SMALL };
    for lengths in [&[1, 61, 1][..], &[61, 90], &[1; 7], &[60; 4]] {
        let request = lengths.iter().map(|length| vec![b'x'; *length]).collect();
        let wire = multi_bulk(&[request, vec![b"PING".to_vec()]]);

        let mut decoder = RequestDecoder::new(limits);
        let mut input = BytesMut::from(&wire[..]);
        assert!(decoder.decode(&mut input).is_err());
        assert!(decoder.skip());
        assert_eq!(decoder.decode(&mut input), Ok(Some(vec!["PING".into()])), "{lengths:?}");
    }
}

#[test]
fn request_without_a_plausible_end_cannot_be_skipped() {
    for input in ["*1\r\n$536870913\r\n", "*1\r\nGET\r\n", &"a".repeat(41)] {
        let mut decoder = RequestDecoder::new(SMALL);
        assert!(decoder.decode(&mut BytesMut::from(input)).is_err());
        assert!(!decoder.skip(), "{input}");
    }
}

#[test]
fn only_the_payload_of_restore_may_be_longer_than_a_request() {
    let limits = Limits { payload_bytes_max: 500, ..SMALL };
    let error = |words: [&str; 4]| {
        let arguments = words.map(|word| format!("${}\r\n{word}\r\n", word.len()));
        error_of(limits, &format!("*4\r\n{}", arguments.concat()))
    };
    let longest = &"x".repeat(500);
    let longer = &"x".repeat(501);
    assert_eq!(error(["Restore", "k", "0", longest]), None);
    for words in
        [["restore", "k", "0", longer], ["restore", longest, "0", "x"], ["hset", "k", "f", longest]]
    {
        assert!(error(words).is_some_and(|error| error.contains("an argument exceeds")));
    }
}

#[test]
fn many_empty_arguments_are_charged_for_what_they_cost() {
    let limits = Limits { request_bytes_max: 64 << 10, ..Limits::default() };
    let input = format!("*100000\r\n{}", "$0\r\n\r\n".repeat(10_000));
    let error = decode(limits, &[input.as_bytes()]).1;
    assert_eq!(error, Some(ProtocolError::TooBig { limit: Limit::RequestBytes, max: 64 << 10 }));
}

#[test]
fn malformed_requests_get_the_same_errors_as_in_redis() {
    for (input, words) in [
        ("*x\r\n", "invalid multibulk length"),
        ("*1\r\n$-1\r\n", "invalid bulk length"),
        ("*1\r\n$abc\r\n", "invalid bulk length"),
        ("*1\r\nGET\r\n", "expected '$', got 'G'"),
        ("*1\r\n$1\r\nab\r\n", "expected CRLF at the end of an argument"),
        ("GET \"a\r\n", "unbalanced quotes in request"),
    ] {
        assert_eq!(error_of(Limits::default(), input).as_deref(), Some(words));
    }
}

#[test]
fn empty_requests_are_skipped() {
    let (requests, error) = decode(Limits::default(), &[b"\r\n*0\r\n*-1\r\n  \nPING\n"]);
    assert_eq!((requests, error), (vec![vec![Bytes::from_static(b"PING")]], None));
}
