//! Tests of long strings that are stored without their zeros.

use flin_rdb::{Element, Error, SparseString, read_payload, read_string_payload};

fn sparse(bytes: &[u8]) -> SparseString {
    let mut string = SparseString::default();
    bytes.chunks(1_000_003).for_each(|part| string.push(part));
    string
}

#[test]
fn payload_contains_the_string_regardless_of_where_its_zeros_are() {
    for length in [1, 9, 10, 265, 266, 274, 4_096, 4_097, 4_106, 3 << 20] {
        for ones in [vec![], vec![0], vec![length - 1], vec![length / 3, length / 2]] {
            let mut bytes = vec![0; length];
            ones.iter().for_each(|at| bytes[*at] = 1);
            let payload = sparse(&bytes).into_payload();
            assert!(payload.len() < 9_000 + length / 80);
            assert_eq!(
                read_payload(&payload, usize::MAX).unwrap(),
                [Element::String(bytes.clone().into())]
            );
            assert_eq!(
                read_string_payload(&payload, 2 << 12).unwrap().unwrap().into_bytes(),
                bytes
            );
        }
    }
}

#[test]
fn only_non_zero_data_counts_against_the_limit() {
    let payload = sparse(&[1; 10_000]).into_payload();
    assert!(matches!(read_string_payload(&payload, 9_999), Err(Error::TooLarge)));
    assert!(matches!(read_string_payload(&payload[..50], 10_000), Err(Error::Checksum)));
}
