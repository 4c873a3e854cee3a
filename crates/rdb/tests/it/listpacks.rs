use flin_rdb::{Element, EntryId, Event, Flavor, Loss, StreamState};

use crate::{key, read, write_for};

/// Returns a stream whose first entry has a value of the given length, followed by another field.
fn stream(value_bytes: usize) -> Vec<Event> {
    let fields = ["body".into(), vec![b'x'; value_bytes].into(), "paid".into(), "y".into()];
    let state = StreamState { last_id: EntryId(2), entries_added: 2, ..StreamState::default() };
    let elements = [
        Element::Entry(EntryId(1), fields.into()),
        Element::Entry(EntryId(2), vec!["f".into(), "v".into()]),
        Element::StreamState(state),
    ];
    [vec![key(0, "s")], elements.map(Event::Element).into(), vec![Event::EndOfKey]].concat()
}

#[test]
fn both_forms_of_a_back_length_are_written_and_read() {
    for (length, flavor, back_length) in [
        (16_377, Flavor::Any, &b"\x7f\xfe"[..]),
        (16_378, Flavor::Redis7_4, b"\x00\xff\xff"),
        (16_378, Flavor::Redis8_8, b"\x7f\xff"),
        (16_379, Flavor::Any, b"\x01\x80\x80"),
        (2_097_146, Flavor::Redis7_0, b"\x00\xff\xff\xff"),
        (2_097_146, Flavor::Valkey9_1, b"\x7f\xff\xff"),
    ] {
        let (file, losses) = write_for(flavor, stream(length));
        let after_value = file.windows(4).rposition(|bytes| bytes == b"xxxx").unwrap() + 4;
        assert!(file[after_value..].starts_with(&[back_length, b"\x81y"].concat()), "{length}");
        assert!(losses.is_empty() && read(&file).unwrap() == stream(length), "{length}");
    }
}

#[test]
fn stream_that_would_crash_some_servers_is_omitted_for_an_unknown_server() {
    let (file, losses) = write_for(Flavor::Any, [stream(16_378), stream(5)].concat());
    assert_eq!(losses, [Loss::AmbiguousString { bytes: 16_378 }]);
    assert_eq!(read(&file).unwrap(), stream(5));
}

#[test]
fn stream_with_an_entry_without_fields_is_left_out() {
    let mut events = stream(5);
    events[2] = Event::Element(Element::Entry(EntryId(2), Vec::new()));
    let (file, losses) = write_for(Flavor::Redis8_8, events);
    assert_eq!((read(&file).unwrap(), losses), (vec![], vec![Loss::EmptyEntry]));
}

#[test]
fn wrong_size_or_count_in_a_stream_is_noticed_without_a_checksum() {
    let (mut file, _) = write_for(Flavor::Any, stream(5));
    file.last_chunk_mut::<8>().unwrap().fill(0);
    let find = |bytes: &[u8]| file.windows(bytes.len()).position(|at| at == bytes).unwrap();
    for (what, position) in [
        ("the entries of the node", find(b"\x84body") - 6),
        ("the deleted ones", find(b"\x84body") - 4),
        ("the terminator", find(b"\x84paid") + 6),
        ("a back-length", find(b"\x81y") + 2),
        ("the parts of an entry", find(b"\x81y") + 3),
        ("the length of the stream", find(b"\x81v") + 6),
    ] {
        let mut damaged = file.clone();
        damaged[position] += 1;
        assert!(read(&damaged).is_err(), "{what}");
    }
    assert_eq!(read(&file).unwrap(), stream(5));
}
