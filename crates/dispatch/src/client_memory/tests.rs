//! Tests how reservations share the limit and wait for it.

use futures::FutureExt as _;
use tokio::time::{Instant, timeout};

use super::*;
use crate::test_clock::TokioClock;

const MIB: u64 = 1 << 20;

async fn grow(reservation: &MemoryReservation, bytes: u64) -> Result<(), Exhausted> {
    let clock = TokioClock::start();
    reservation.grow_in_turn(Line::Requests, bytes, &clock, WAIT_TIMEOUT).await
}

/// Returns a memory of 16 MiB, and incomplete requests that leave no room for large ones.
fn full_of_requests() -> (Arc<ClientMemory>, [MemoryReservation; 4]) {
    let memory = ClientMemory::new(16 * MIB);
    let requests = [(); 4].map(|()| memory.reservation());
    requests.iter().for_each(|request| request.try_resize(3 * MIB).unwrap());
    (memory, requests)
}

#[tokio::test(start_paused = true)]
async fn requests_that_all_need_more_exceed_the_limit_one_at_a_time() {
    let (memory, [first, second, third, _idle]) = full_of_requests();
    grow(&first, MIB).await.unwrap();
    grow(&first, 8 * MIB).await.unwrap();

    let mut second_waits = Box::pin(grow(&second, 8 * MIB));
    let mut third_waits = Box::pin(grow(&third, 8 * MIB));
    assert!(second_waits.as_mut().now_or_never().is_none());
    assert!(third_waits.as_mut().now_or_never().is_none());

    drop(first);
    assert!(third_waits.as_mut().now_or_never().is_none());
    assert_eq!(second_waits.now_or_never(), Some(Ok(())));
    assert_eq!((memory.reserved_bytes(), memory.refusals()), (17 * MIB, 0));

    second.resize(0);
    assert_eq!(third_waits.now_or_never(), Some(Ok(())));
}

#[tokio::test(start_paused = true)]
async fn request_takes_free_memory_while_another_one_keeps_the_turn() {
    let (_memory, [slow, waiting, first, second]) = full_of_requests();
    grow(&slow, MIB).await.unwrap();

    let mut waits = pin!(grow(&waiting, MIB));
    assert!(waits.as_mut().now_or_never().is_none());
    drop((first, second));
    assert_eq!(waits.await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn large_reply_does_not_exceed_the_limit() {
    let (memory, requests) = full_of_requests();
    let clock = TokioClock::start();
    let reply = memory.reservation();

    let mut waits = pin!(reply.grow_in_turn(Line::Replies, 5 * MIB, &clock, WAIT_TIMEOUT));
    assert!(waits.as_mut().now_or_never().is_none());
    drop(requests);
    assert_eq!(waits.await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn large_reply_is_not_overtaken_by_smaller_ones() {
    let (memory, [first, second, _third, _fourth]) = full_of_requests();
    let clock = TokioClock::start();
    let reply = memory.reservation();
    let mut waits = pin!(reply.grow_in_turn(Line::Replies, 5 * MIB, &clock, WAIT_TIMEOUT));
    assert!(timeout(Duration::from_secs(1), waits.as_mut()).await.is_err());

    drop(first);
    assert!(!memory.reservation().resize_if_free(MIB));
    assert!(timeout(Duration::from_secs(1), waits.as_mut()).await.is_err());
    drop(second);
    assert_eq!(waits.await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn large_reply_lets_the_requests_that_hold_its_memory_finish() {
    let (memory, [first, second, _third, _fourth]) = full_of_requests();
    let clock = TokioClock::start();
    let large = memory.reservation();
    let mut waits = pin!(large.grow_in_turn(Line::Replies, 5 * MIB, &clock, WAIT_TIMEOUT));
    assert!(waits.as_mut().now_or_never().is_none());

    for request in [first, second] {
        let reply = memory.reservation();
        let grown = reply.grow_in_turn(Line::Replies, MIB, &clock, WAIT_TIMEOUT);
        assert_eq!(grown.now_or_never(), Some(Ok(())));
        drop(request);
    }
    assert_eq!(waits.await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn large_reply_that_waits_too_long_gives_up_its_claim() {
    let memory = ClientMemory::new(16 * MIB);
    let request = memory.reservation();
    request.resize(3 * MIB);
    let clock = TokioClock::start();
    let reply = memory.reservation();

    assert!(reply.grow_in_turn(Line::Replies, 10 * MIB, &clock, WAIT_TIMEOUT).await.is_err());
    assert!(reply.resize_if_free(9 * MIB));
}

#[test]
fn reply_that_does_not_fit_is_a_refusal_unless_its_request_waits() {
    let memory = ClientMemory::new(MIB);
    let all = memory.reservation();
    all.resize(2 * MIB);

    for (will_wait, refusals) in [(true, 0), (false, 1)] {
        assert!(memory.reserve_reply(MIB, will_wait).is_err());
        assert_eq!(memory.refusals(), refusals);
    }
}

#[tokio::test(start_paused = true)]
async fn request_fails_if_it_waits_too_long_or_is_too_large_to_wait() {
    let (memory, [large, waiting, _third, _fourth]) = full_of_requests();
    grow(&large, 2 * MIB).await.unwrap();
    assert!(grow(&large, MIB).now_or_never().unwrap().is_err());

    let began = Instant::now();
    assert!(grow(&waiting, MIB).await.is_err());
    assert!(began.elapsed() >= WAIT_TIMEOUT);
    assert_eq!((waiting.bytes(), memory.refusals()), (3 * MIB, 2));
}

#[test]
fn reservation_is_rejected_until_enough_is_released() {
    let memory = ClientMemory::new(16 * MIB);
    let first = memory.reservation();
    let second = memory.reservation();
    first.try_resize(8 * MIB).unwrap();
    let refused = second.try_resize(8 * MIB).unwrap_err();
    assert!(refused.to_string().ends_with("try later"), "{refused}");
    assert_eq!((second.bytes(), memory.reserved_bytes(), memory.refusals()), (0, 8 * MIB, 1));
    first.try_resize(4 * MIB).unwrap();
    second.try_resize(8 * MIB).unwrap();
    drop(first);
    assert_eq!(memory.reserved_bytes(), 8 * MIB);
}

#[test]
fn small_requests_fit_alongside_large_ones() {
    let memory = ClientMemory::new(MIB);
    let large = memory.reservation();
    large.try_resize(MIB - MIB / 4).unwrap();
    assert!(memory.reservation().try_resize(SMALL_BYTES + 1).is_err());
    let small: Vec<MemoryReservation> = (0..4).map(|_| memory.reservation()).collect();
    small.iter().for_each(|reservation| reservation.try_resize(SMALL_BYTES).unwrap());
    assert!(memory.reservation().try_resize(1).is_err());
}

#[test]
fn sole_reservation_may_exceed_the_limit() {
    let memory = ClientMemory::new(MIB);
    let reservation = memory.reservation();
    reservation.try_resize(2 * MIB).unwrap();
    assert!(memory.reservation().try_resize(1).is_err());
    reservation.try_resize(3 * MIB).unwrap();
    drop(reservation);
    assert_eq!(memory.reserved_bytes(), 0);
}

#[test]
fn free_bytes_do_not_count_against_the_limit() {
    let memory = ClientMemory::new(MIB);
    let reservation = memory.reservation_above(100);
    reservation.try_resize(100).unwrap();
    assert_eq!(memory.reserved_bytes(), 0);
    reservation.try_resize(101).unwrap();
    assert_eq!(memory.reserved_bytes(), 101);
    reservation.try_resize(1).unwrap();
    assert_eq!(memory.reserved_bytes(), 0);
}

#[test]
fn connections_get_half_of_the_limit_and_do_not_block_a_large_request() {
    let memory = ClientMemory::new(16 * MIB);
    let connections = memory.reserve_connection(8 * MIB).unwrap();
    assert!(memory.reserve_connection(1).is_none());
    let request = memory.reservation();
    request.try_resize(20 * MIB).unwrap();
    assert_eq!(memory.reserved_bytes(), 28 * MIB);
    drop(connections);
    assert!(memory.reserve_connection(1).is_some());
}
