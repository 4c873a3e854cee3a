//! Tests that read intact and corrupted copies of RDB files. Redis and Valkey releases saved these
//! files after running `files/commands.txt`. The `flin-node` tests check that Redis can load what
//! this crate writes.

#![allow(clippy::unwrap_used)]

mod listpacks;
mod pages;
mod sparse;

use std::io::Cursor;

use bytes::Bytes;
use flin_rdb::commands::ValueWriter;
use flin_rdb::{Element, Error, Event, FileWriter, Flavor, Key, Loss, read_file, read_payload};

const REDIS_6_2: &[u8] = include_bytes!("files/6.2.rdb");
const REDIS_7_2: &[u8] = include_bytes!("files/7.2.rdb");
const REDIS_7_4: &[u8] = include_bytes!("files/7.4.rdb");
const REDIS_8_8: &[u8] = include_bytes!("files/8.8.rdb");
const VALKEY_9_1: &[u8] = include_bytes!("files/valkey-9.1.rdb");

const IN_ALL_FILES: &str = "\
0 HSET hash f 1 g v
0 RPUSH list a 5 -5 -300 -9000 -70000 -9000000 -9000000000 0123456789012345678901234567890123456789012345678901234567890123456789
0 SADD integers -70000 1
0 SADD set a
0 SET number -70000
0 SET text abcabcabcabcabcabcabcabcabcabcabcabcabcabcabcabcabcabcabcabc until 4102444800123
0 XADD stream 1-5 f 1
0 XADD stream 3-0 g 3 h 4
0 XCLAIM stream group ada 0 1-5 TIME 1000 RETRYCOUNT 3 FORCE JUSTID
0 XGROUP CREATE stream group 1-5
0 XGROUP CREATECONSUMER stream group ada
0 ZADD scores -inf a 1.5e0 b 3e0 c
2 HSET hash f 1
2 ZADD scores inf a";

fn read(mut file: &[u8]) -> Result<Vec<Event>, Error> {
    let mut events = Vec::new();
    read_file(&mut file, |event| {
        events.push(event);
        Ok::<_, Error>(())
    })?;
    events.retain(|event| !matches!(event, Event::Property(..)));
    Ok(events)
}

fn write(events: Vec<Event>) -> Vec<u8> {
    let (file, losses) = write_for(Flavor::Any, events);
    assert_eq!(losses, []);
    file
}

fn write_for(flavor: Flavor, events: Vec<Event>) -> (Vec<u8>, Vec<Loss>) {
    let mut file = Vec::new();
    let mut writer = FileWriter::new(Cursor::new(&mut file), flavor).unwrap();
    let losses = events.into_iter().filter_map(|event| writer.write(event).unwrap()).collect();
    let length = writer.finish().unwrap();
    file.truncate(length as usize);
    (file, losses)
}

/// Returns the commands that would recreate a file's contents, in sorted order.
fn commands(file: &[u8]) -> Vec<String> {
    let mut key = Key::default();
    let mut writer = ValueWriter::default();
    let mut lines = Vec::new();
    for event in read(file).unwrap() {
        match event {
            Event::Key(next) => {
                writer = ValueWriter::new(next.name.clone());
                key = next;
            }
            Event::Element(element) => writer.push(element),
            _ => lines.extend(writer.take().iter().map(|request| {
                let expiry = key.expiry_ms.map(|ms| format!(" until {ms}")).unwrap_or_default();
                format!("{} {}{expiry}", key.database, request.join(&b' ').escape_ascii())
            })),
        }
    }
    lines.sort();
    lines
}

fn key(database: u64, name: &'static str) -> Event {
    Event::Key(Key { database, name: name.into(), expiry_ms: None })
}

#[test]
fn files_from_each_release_contain_the_written_data() {
    let counters = "0 XSETID stream 3-0 ENTRIESADDED 3 MAXDELETEDID 2-0";
    let packed = "0 HPEXPIREAT hash 4102444800789 FIELDS 1 g";
    let plain = "2 HPEXPIREAT hash 4102444800456 FIELDS 1 f";
    for (file, more) in [
        (REDIS_6_2, vec!["0 XSETID stream 3-0 ENTRIESADDED 2 MAXDELETEDID 0-0"]),
        (REDIS_7_2, vec![counters]),
        (REDIS_7_4, vec![counters, packed, plain]),
        (REDIS_8_8, vec![counters, packed, plain]),
        (VALKEY_9_1, vec![counters, packed, plain]),
    ] {
        // Redis stores expiring fields first.
        let fields = if [REDIS_7_4, REDIS_8_8].contains(&file) { "g v f 1" } else { "f 1 g v" };
        let common = IN_ALL_FILES.replace("f 1 g v", fields);
        let mut expected: Vec<_> = common.lines().chain(more).collect();
        expected.sort_unstable();
        assert_eq!(commands(file), expected);
    }
}

#[test]
fn written_file_has_the_same_content_and_the_oldest_possible_version() {
    for (file, signature) in [(REDIS_7_2, b"REDIS0010"), (REDIS_7_4, b"REDIS0012")] {
        let copy = write(read(file).unwrap());
        assert!(copy.starts_with(signature));
        assert_eq!(read(&copy).unwrap(), read(file).unwrap());
    }
    assert!(write(Vec::new()).starts_with(b"REDIS0009"));
}

#[test]
fn expiring_fields_are_written_in_a_format_the_server_can_read() {
    let (valkey, losses) = write_for(Flavor::Valkey9_1, read(REDIS_7_4).unwrap());
    assert!(valkey.starts_with(b"VALKEY080") && losses.is_empty());
    assert_eq!(read(&valkey).unwrap(), read(REDIS_7_4).unwrap());

    let (old, losses) = write_for(Flavor::Redis7_0, read(REDIS_7_4).unwrap());
    assert!(old.starts_with(b"REDIS0010"));
    assert_eq!(losses, [Loss::FieldExpiry; 2]);
    let mut expected = commands(REDIS_7_4);
    expected.retain(|line| !line.contains("HPEXPIREAT"));
    assert_eq!(commands(&old), expected);
}

#[test]
fn checksum_covers_keys_that_are_written_in_parts() {
    let list = |name, count| {
        let items =
            (0..count).map(|byte| Event::Element(Element::Item(vec![byte; 600_000].into())));
        [key(0, name)].into_iter().chain(items).chain([Event::EndOfKey])
    };
    let file = write(list("a", 1).chain(list("b", 4)).chain(list("c", 5)).collect());
    let (content, checksum) = file.split_last_chunk().unwrap();
    let expected = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Redis, content);
    assert_eq!(u64::from_le_bytes(*checksum), expected);
}

#[test]
fn large_key_that_fails_halfway_leaves_no_trace() {
    let items = |count| vec![Event::Element(Element::Item(Bytes::from(vec![7; 600_000]))); count];
    let failure = vec![Event::Unsupported("gone".into()), Event::EndOfKey];
    let kept = [vec![key(3, "kept")], items(3), vec![Event::EndOfKey]].concat();
    let file = write([vec![key(3, "lost")], items(6), failure, kept.clone()].concat());
    assert!(read(&file).unwrap() == kept);
}

#[test]
fn every_truncation_and_every_flipped_bit_is_an_error() {
    for file in [REDIS_6_2, REDIS_7_4, REDIS_8_8, VALKEY_9_1] {
        for at in 0..file.len() {
            assert!(matches!(read(&file[..at]), Err(Error::Truncated)), "cut at {at}");
            for bit in 0..8 {
                let mut damaged = file.to_vec();
                damaged[at] ^= 1 << bit;
                // A flipped bit may change the version to one without checksums, in which case the
                // data is still intact.
                assert!(
                    !read(&damaged).is_ok_and(|events| events != read(file).unwrap()),
                    "{at} {bit}"
                );
            }
        }
    }
}

#[test]
fn foreign_files_are_distinguished_from_corrupted_files() {
    assert!(matches!(read(b"\xef\xbb\xbfREDIS0009"), Err(Error::NotRdb)));
    assert!(matches!(read(b"*2\r\n$6\r\nSELECT\r\n"), Err(Error::NotRdb)));
    assert!(matches!(read(b"REDIS0099"), Err(Error::Version(99))));
    assert!(matches!(read(b"VALKEY081"), Err(Error::Version(81))));
}

#[test]
fn json_document_is_read_and_written_in_the_encoding_of_redis_stack() {
    let value = &b"\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x05\x0b{\"a\":[1e3]}\x00"[..];
    let document = Element::Json(r#"{"a":[1e3]}"#.into());

    let file = [&b"REDIS0011\x07\x01j"[..], value, b"\xff", &[0; 8]].concat();
    let expected = [key(0, "j"), Event::Element(document.clone()), Event::EndOfKey];
    assert_eq!(read(&file).unwrap(), expected);

    let mut encoder = flin_rdb::ValueEncoder::default();
    encoder.push(document.clone());
    let payload = encoder.into_payload().unwrap();
    assert_eq!(&payload[1..=value.len()], value);
    assert_eq!(flin_rdb::read_payload(&payload, 1_000).unwrap(), [document]);
}

fn read_cbor(cbor: &[u8]) -> Result<Vec<Event>, Error> {
    let start = b"REDIS0013\x07\x01j\x81\x45\xe2\x52\x38\xdf\x91\x2c\x04\x05\x80";
    let length = (cbor.len() as u32).to_be_bytes();
    read(&[&start[..], &length, cbor, b"\x00\xff", &[0; 8]].concat())
}

#[test]
fn json_document_of_redis_8_8_is_converted_to_text() {
    for (cbor, text) in [
        (&b"\xa2\x61z\xf6\x62\"\n\x83\xf4\xf5\xa0"[..], r#"{"z":null,"\"\n":[false,true,{}]}"#),
        (
            b"\x83\x20\x1b\xff\xff\xff\xff\xff\xff\xff\xff\xf9\x3c\x00",
            "[-1,18446744073709551615,1.0]",
        ),
        (b"\x3b\x7f\xff\xff\xff\xff\xff\xff\xff", "-9223372036854775808"),
        (b"\xd8\x40\x42\x01\xff", "[1,255]"),
        (b"\xd8\x48\x42\x01\xff", "[1,-1]"),
        (b"\xd8\x45\x42\x00\xff", "[65280]"),
        (b"\xd8\x4d\x42\x00\xff", "[-256]"),
        (b"\xd8\x46\x44\x00\x00\x00\x80", "[2147483648]"),
        (b"\xd8\x4e\x44\x00\x00\x00\x80", "[-2147483648]"),
        (b"\xd8\x47\x48\0\0\0\0\0\0\0\x80", "[9223372036854775808]"),
        (b"\xd8\x4f\x48\0\0\0\0\0\0\0\x80", "[-9223372036854775808]"),
        (b"\xd8\x54\x42\x00\x3e", "[1.5]"),
        (b"\xd8\x55\x44\xcd\xcc\xcc\x3d", "[0.10000000149011612]"),
        (b"\xd8\x56\x48\0\0\0\0\0\0\0\x40", "[2.0]"),
        (b"\xda\x00\x01\x00\x00\x42\xc0\x3f", "[1.5]"),
    ] {
        assert_eq!(read_cbor(cbor).unwrap()[1], Event::Element(Element::Json(text.into())));
    }
}

#[test]
fn malformed_cbor_is_rejected() {
    let deep = [0x81; 100_000];
    let long = b"\x9b\x7f\xff\xff\xff\xff\xff\xff\xff\x01";
    for cbor in
        [&b""[..], b"\x01\x01", b"\xa1\x01\x01", b"\x61\xff", b"\xd8\x45\x41\x00", long, &deep]
    {
        assert!(matches!(read_cbor(cbor), Err(Error::Malformed(_))), "{cbor:?}");
    }
}

#[test]
fn module_value_is_reported_and_skipped() {
    let module = b"\x07\x01j\x81\x45\xe2\x52\x38\xdf\x91\x2c\x00\x05\x02{}\x02\x07\x00";
    let file = [&b"REDIS0009"[..], module, b"\x00\x01k\x01v\xff", &[0; 8]].concat();
    let named = Event::Unsupported("data of the module type ReJSON-RL".into());
    assert_eq!(read(&file).unwrap()[..4], [key(0, "j"), named, Event::EndOfKey, key(0, "k")]);
}

#[test]
fn key_metadata_is_reported_and_the_key_keeps_its_value_and_expiry() {
    let expiry = b"\xfc\x09\0\0\0\0\0\0\0";
    let metadata = b"\xf3\x02wxyz\x02\x07\x00WXYZ\x05\x02{}\x00";
    let file = [&b"REDIS0013"[..], expiry, metadata, b"\x00\x01k\x01v\xff", &[0; 8]].concat();
    let expected = [
        Event::Unsupported("the metadata that modules have attached to keys".into()),
        Event::Key(Key { database: 0, name: "k".into(), expiry_ms: Some(9) }),
        Event::Element(Element::String("v".into())),
        Event::EndOfKey,
    ];
    assert_eq!(read(&file).unwrap(), expected);
}

#[test]
fn valkey_slot_import_is_not_reported_as_corruption() {
    assert!(matches!(read(b"VALKEY080\xf3"), Err(Error::SlotImport)));
}

#[test]
fn malformed_payload_is_rejected_despite_its_checksum() {
    let decode = |content: &[u8]| {
        let checked = [content, b"\x09\x00"].concat();
        let checksum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Redis, &checked);
        read_payload(&[&checked[..], &checksum.to_le_bytes()].concat(), 100)
    };

    assert_eq!(decode(b"\x00\x01a").unwrap(), [Element::String("a".into())]);
    decode(b"\x14\x09\x09\x00\x00\x00\x01\x00\x05\x01\xff").unwrap();
    decode(b"\x0a\x0d\x0d\0\0\0\x0a\0\0\0\x01\0\x00\xf2\xff").unwrap();

    for (mistake, content) in [
        ("missing elements", &b"\x01\x80\xff\xff\xff\xff"[..]),
        ("a type of Valkey from Redis", b"\x16\x01\x01f\x01v\xff\xff\xff\xff\xff\xff\xff\xff"),
        ("no elements", b"\x02\x00"),
        ("too many elements", b"\x01\x04\x00\x00\x00\x00"),
        ("4 GiB when decompressed", b"\x00\xc3\x02\x80\xff\xff\xff\xff\x00a"),
        ("a reference to nothing", b"\x00\xc3\x02\x03\x20\x05"),
        ("integers of no bytes", b"\x0b\x08\x00\x00\x00\x00\xff\xff\xff\xff"),
        ("a field without a value", b"\x10\x09\x09\x00\x00\x00\x01\x00\x05\x01\xff"),
        ("a wrong back-length", b"\x14\x09\x09\x00\x00\x00\x01\x00\x05\x02\xff"),
        ("a wrong size of a listpack", b"\x14\x09\x0a\x00\x00\x00\x01\x00\x05\x01\xff"),
        ("a wrong count of a listpack", b"\x14\x09\x09\x00\x00\x00\x02\x00\x05\x01\xff"),
        ("a wrong previous size", b"\x0a\x0d\x0d\0\0\0\x0a\0\0\0\x01\0\x03\xf2\xff"),
        ("integers out of order", b"\x0b\x0c\x02\0\0\0\x02\0\0\0\x07\0\x05\0"),
        ("a score that is no number", b"\x05\x01\x01a\xff\xff\xff\xff\xff\xff\xff\xff"),
    ] {
        assert!(decode(content).is_err(), "{mistake}");
    }
}
