//! Services that are stricter than Amazon S3.

use super::*;

fn fixture_with_rules(rules: PartRules, budget: u64) -> Fixture {
    fixture_with(
        Strict {
            rules,
            ..Strict::default()
        },
        budget,
    )
}

#[tokio::test]
async fn parts_stay_equal_across_checkpoints_resumes_and_takeovers() {
    let whole = pattern(33 * MIB + 5);
    let rules = PartRules {
        equal_bytes: Some(6 << 20),
        ..PartRules::default()
    };
    for budget in [0, 64 << 20] {
        let Fixture { store, opener } = fixture_with_rules(rules, budget);
        let mut writer = opener.create(&key("a")).await.unwrap();
        write(&mut writer, whole.slice(..11 * MIB + 3)).await;
        let checkpoint = applied(&mut writer).await;
        drop(writer);
        let mut writer = opener.resume(&key("a"), &checkpoint).await.unwrap();
        // One write that spans several parts.
        writer
            .write(whole.slice(11 * MIB + 3..25 * MIB))
            .await
            .unwrap();
        let checkpoint = applied(&mut writer).await;
        let mut writer = opener
            .take_over(&key("a"), &checkpoint, &key("b"))
            .await
            .unwrap();
        writer.write(whole.slice(25 * MIB..)).await.unwrap();
        writer.finish().await.unwrap();
        assert!(store.object("b") == whole);
    }
}

#[tokio::test]
async fn unwanted_parts_block_the_key_where_they_cannot_be_skipped() {
    let rules = PartRules {
        needs_all_parts: true,
        ..PartRules::default()
    };
    let opener = fixture_with_rules(rules, 64 << 20).opener;
    let mut writer = opener.create(&key("a")).await.unwrap();
    write(&mut writer, pattern(7 * MIB)).await;
    let mut checkpoint = applied(&mut writer).await;
    drop(writer);
    let mut writer = opener.resume(&key("a"), &checkpoint).await.unwrap();
    write(&mut writer, pattern(7 * MIB)).await;
    drop(writer);
    for _ in 0..2 {
        let mut writer = opener.resume(&key("a"), &checkpoint).await.unwrap();
        assert_eq!(writer.write(pattern(1)).await.unwrap_err().kind(), "sealed");
        checkpoint = writer.checkpoint().await.unwrap();
    }
}
