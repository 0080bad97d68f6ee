//! Tests slow, endless and stalled request bodies on a paused clock that advances automatically.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use actix_web::error::PayloadError;
use actix_web::test::TestRequest;
use futures::{Stream, stream};
use roadstead_config::Reserve;
use roadstead_registry::limits::CAPACITY_TIMEOUT;
use tokio::time::Instant;

use super::*;

const PIECE: usize = 64 * 1024;

type BodyItem = Result<Bytes, PayloadError>;

fn payload(pieces: impl Stream<Item = BodyItem> + 'static) -> Payload {
    let payload = pieces.boxed_local();
    Payload::Stream { payload }
}

/// Returns an endless body that yields a piece after each `pause`, and a count of the pieces read.
fn endless(pause: Duration) -> (impl Stream<Item = BodyItem>, Rc<Cell<usize>>) {
    let taken = Rc::new(Cell::new(0));
    let counter = Rc::clone(&taken);
    let pieces = stream::unfold(counter, move |counter| async move {
        if !pause.is_zero() {
            // Sleep on the paused clock.
            let _ = timeout(pause, std::future::pending::<()>()).await;
        }
        counter.set(counter.get() + 1);
        Some((Ok(Bytes::from_static(&[b'x'; PIECE])), counter))
    });
    (pieces, taken)
}

/// Returns a pump that reads ahead for at most `permits` bodies.
fn pump(permits: usize) -> Pump {
    let space = Space::watch(Vec::new(), Reserve::Bytes(0), |_| true);
    Pump {
        space: space.expect("it watches nothing"),
        ahead: Semaphore::new(permits),
        windows: Semaphore::new(1),
    }
}

/// Consumes a body to its end and returns its length.
async fn consume(mut chunk: Chunk) -> Result<usize, RegistryError> {
    let mut bytes = 0;
    loop {
        match chunk.body.recv().await {
            Some(Piece::Data(data)) => bytes += data.len(),
            Some(Piece::End) => return Ok(bytes),
            None => return Err(RegistryError::BodyBroken),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn manifest_timeout_covers_the_whole_body() {
    let budget = ManifestBudget::new();
    let (slow, _) = endless(Duration::from_secs(20));
    for mut payload in [payload(slow), payload(stream::pending())] {
        let began = Instant::now();
        let result = read_manifest(&mut payload, None, &budget).await;
        assert!(matches!(result, Err(RegistryError::ManifestSlow)));
        assert_eq!(began.elapsed(), MANIFEST_BODY_TIME);
    }
}

#[tokio::test(start_paused = true)]
async fn only_large_manifests_wait_for_the_receive_budget() {
    let budget = ManifestBudget::new();
    let _others = budget
        .receiving(MANIFEST_BYTES_IN_FLIGHT)
        .await
        .expect("it is free");
    let body = |length| {
        let pieces = (0..length / 1024).map(|_| Ok(Bytes::from_static(&[b'x'; 1024])));
        payload(stream::iter(pieces))
    };
    let small = read_manifest(&mut body(MANIFEST_BYTES_FREE), None, &budget).await;
    let (small, _) = small.expect("it needs no room");
    assert_eq!(small.len(), MANIFEST_BYTES_FREE);
    assert!(budget.processing(&small).await.is_ok());

    let began = Instant::now();
    let large = read_manifest(&mut body(2 * MANIFEST_BYTES_FREE), None, &budget).await;
    assert!(matches!(large, Err(RegistryError::TooMany(_))));
    assert_eq!(began.elapsed(), CAPACITY_TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn stops_reading_a_manifest_at_the_size_limit() {
    let (fast, taken) = endless(Duration::ZERO);
    let budget = ManifestBudget::new();
    let result = read_manifest(&mut payload(fast), None, &budget).await;
    assert!(matches!(result, Err(RegistryError::ManifestTooLarge)));
    assert_eq!(taken.get(), MANIFEST_BYTES_MAX / PIECE + 1);
}

#[tokio::test(start_paused = true)]
async fn stalled_body_times_out() {
    let began = Instant::now();
    let mut payload = payload(stream::pending());
    let result = pump(1).run(&mut payload, None, None, None, consume).await;
    assert!(matches!(result, Err(RegistryError::BodySlow)));
    assert_eq!(began.elapsed(), BODY_IDLE);
}

#[tokio::test(start_paused = true)]
async fn slow_body_that_makes_progress_does_not_time_out() {
    const PIECES: usize = 100;
    let (slow, _) = endless(BODY_IDLE / 2);
    let mut payload = payload(slow.take(PIECES));
    let result = pump(1).run(&mut payload, None, None, None, consume).await;
    assert_eq!(result.expect("it came whole"), PIECES * PIECE);
}

#[tokio::test(start_paused = true)]
async fn read_ahead_is_bounded_when_the_consumer_stalls() {
    // Run with and without a free read-ahead permit.
    for (permits, waiting) in [(1, BODY_PIECES_WAITING), (0, 1)] {
        let (fast, taken) = endless(Duration::ZERO);
        let (mut payload, pump) = (payload(fast), pump(permits));
        let result = pump.run(&mut payload, None, None, None, |chunk| async move {
            // Wait long enough for the pump to queue as many pieces as it can.
            let _ = timeout(BODY_IDLE / 2, std::future::pending::<()>()).await;
            drop(chunk);
            Ok(())
        });
        result.await.expect("nobody wanted it");
        assert_eq!(taken.get(), waiting);
        assert_eq!(pump.ahead.available_permits(), permits);
    }
}

#[tokio::test]
async fn http2_bodies_need_a_permit() {
    let pump = pump(1);
    let admit = |method, version, body: &mut Payload| {
        let request = TestRequest::default().method(method).version(version);
        pump.admit(&request.to_http_request(), body)
    };
    let body = &mut payload(stream::pending());
    let permit = admit(Method::PATCH, Version::HTTP_2, body).expect("there is one");
    assert!(permit.is_some());
    let refused = admit(Method::PUT, Version::HTTP_2, body);
    assert!(matches!(refused, Err(RegistryError::TooMany(_))));
    assert!(matches!(
        admit(Method::PUT, Version::HTTP_11, body),
        Ok(None)
    ));
    assert!(matches!(body, Payload::Stream { .. }));

    assert!(matches!(
        admit(Method::GET, Version::HTTP_2, body),
        Ok(None)
    ));
    assert!(matches!(body, Payload::None), "nobody reads it");
    drop(permit);
    assert!(matches!(
        admit(Method::POST, Version::HTTP_2, body),
        Ok(Some(_))
    ));
}

#[tokio::test(start_paused = true)]
async fn draining_is_bounded_by_time_and_size() {
    let began = Instant::now();
    drain(&mut payload(stream::pending())).await;
    assert_eq!(began.elapsed(), DRAINED_TIME);

    let (fast, taken) = endless(Duration::ZERO);
    drain(&mut payload(fast)).await;
    assert_eq!(taken.get(), DRAINED_BYTES_MAX / PIECE + 1);
}

#[tokio::test]
async fn frames_that_have_arrived_are_joined_up_to_an_error() {
    let data = |text: &'static str| Ok(Bytes::from(text));
    let frames = ["a", "b", "c", "d", "e"].map(data).into_iter();
    let frames = stream::iter(frames.chain([Err(())]));
    let pieces: Vec<_> = joined(frames, 3).collect().await;
    assert_eq!(pieces, [data("abc"), data("de"), Err(())]);

    let stalled = stream::iter([data("a")]).chain(stream::pending());
    assert_eq!(joined(stalled, 3).next().await, Some(data("a")));
}
