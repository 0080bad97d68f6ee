//! Slow uploads, whose bytes are spilled to the store when they exceed their share of memory.

use super::*;

/// The bytes that arrive between two reported waits: one second at 1 Mbit/s.
const STEP: usize = 128 << 10;

/// Reports a wait, and lets the requests that it starts run.
async fn wait(writer: &mut Box<dyn BlobWriter>) {
    writer.yield_memory().await.expect("yield_memory");
    tokio::task::yield_now().await;
}

async fn trickle(writer: &mut Box<dyn BlobWriter>, mut bytes: Bytes) {
    while !bytes.is_empty() {
        write(writer, bytes.split_to(bytes.len().min(STEP))).await;
        wait(writer).await;
    }
}

fn tails(store: &Strict) -> usize {
    let state = store.state();
    let names = state.objects.keys();
    names.filter(|name| name.contains(".tail-")).count()
}

#[tokio::test(start_paused = true)]
async fn slow_uploads_leave_memory_for_small_and_large_fast_ones() {
    let (store, budget) = (Arc::new(Strict::default()), Budget::new(64 << 20));
    let opener = Opener::new(
        Arc::<Strict>::clone(&store),
        Handle::current(),
        Arc::clone(&budget),
        PART_BYTES_MIN,
    );
    let (whole, slow) = (pattern(21 * MIB), 3 * MIB);
    let mut writers = Vec::new();
    for number in 0..30 {
        let name = key(&format!("slow{number}"));
        writers.push((opener.create(&name).await.unwrap(), name));
    }
    for start in (0..slow).step_by(STEP) {
        for (writer, _) in &mut writers {
            trickle(writer, whole.slice(start..start + STEP)).await;
        }
        assert!(budget.buffer().try_reserve(25 << 20), "at {start}");
    }
    store.requests();
    for (name, size) in [("small", MIB), ("large", whole.len())] {
        let mut writer = opener.create(&key(name)).await.unwrap();
        write(&mut writer, whole.slice(..size)).await;
        writer.finish().await.unwrap();
        assert!(store.object(name) == whole.slice(..size));
    }
    assert!(!store.requests().contains(&"put tail".to_owned()));
    for (writer, name) in writers {
        writer.finish().await.unwrap();
        opener.settled(&name).await;
        assert!(store.object(name.as_str()) == whole.slice(..slow));
    }
    assert_eq!(tails(&store), 0);
}

#[tokio::test]
async fn slow_upload_within_the_share_costs_no_extra_request() {
    let Fixture { store, opener } = fixture();
    let mut writer = opener.create(&key("a")).await.unwrap();
    trickle(&mut writer, pattern(4 * MIB)).await;
    writer.finish().await.unwrap();
    assert_eq!(store.requests(), ["put"]);
}

#[tokio::test]
async fn spilled_bytes_survive_parts_checkpoints_and_resumes() {
    let whole = pattern(20 * MIB + 5);
    for equal_bytes in [None, Some(6 << 20)] {
        let rules = PartRules {
            equal_bytes,
            ..PartRules::default()
        };
        let store = Strict {
            rules,
            ..Strict::default()
        };
        let Fixture { store, opener } = fixture_with(store, 0);
        let mut writer = opener.create(&key("a")).await.unwrap();
        trickle(&mut writer, whole.slice(..4 * MIB)).await;
        assert!(tails(&store) > 0, "the share is smaller than a part");
        trickle(&mut writer, whole.slice(4 * MIB..10 * MIB)).await;
        let checkpoint = applied(&mut writer).await;
        // Spills after the checkpoint are lost with the writer.
        trickle(&mut writer, Bytes::from(vec![0xff; MIB / 2])).await;
        drop(writer);
        let mut writer = opener.resume(&key("a"), &checkpoint).await.unwrap();
        trickle(&mut writer, whole.slice(10 * MIB..)).await;
        writer.finish().await.unwrap();
        assert!(store.object("a") == whole);
    }
}

#[tokio::test]
async fn failed_spill_stops_the_writer() {
    let Fixture { store, opener } = fixture_with(Strict::default(), 0);
    let mut writer = opener.create(&key("a")).await.unwrap();
    write(&mut writer, pattern(4 * MIB)).await;
    store.state().failing = Some("put tail");
    wait(&mut writer).await;
    wait(&mut writer).await;
    assert!(writer.checkpoint().await.unwrap_err().is_transient());
    assert_eq!(writer.finish().await.unwrap_err().kind(), "stopped");
}
