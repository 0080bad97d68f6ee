//! Golden encodings of commands.

use expect_test::expect;
use roadstead_proto::rpc::metadata::Command;

use super::commands::samples;
use crate::golden::encoded;

#[test]
fn commands_keep_their_encoding() {
    let mut lines = String::new();
    for action in samples() {
        let debug = format!("{action:?}");
        let command = Command {
            action: Some(action),
            ..Command::default()
        };
        let name = debug.split('(').next().unwrap_or_default();
        lines += &format!("{name} {}\n", encoded(&command));
    }
    expect![[r#"
        FoundCluster 52100a07636c75737465721080b899291801
        StartNode 5a2008031208696e7374616e63651a09686f73743a373030
            3020022a05302e312e30
        ConfirmMarker 620b0a07636c75737465721002
        ChangeSettings 6a020800
        RaiseFeatureLevel 72020802
        BeginUpload a201190a01751203612f621a016b22067368613235362a04
            08031005
        CheckpointUpload aa01100a0175100218ac02220201022a020304
        ReleaseUpload b201100a0175100218ac02220201022a020304
        ClaimUpload ba010e0a017510021a040803100522016c
        CommitUpload c201170a017510021a087368613235363a6420ac022a0361
            2f62
        CancelUpload ca01050a01751002
        MountBlob f201120a03612f621201631a087368613235363a64
        DeleteBlob fa010f0a03612f6212087368613235363a64
        RenewHold 8202190a03612f6212087368613235363a64120873686132
            35363a65
        MarkDamaged 8a020d0a087368613235363a6412016b
        PutManifest c202660a03612f6212087368613235363a6d1a05696d6167
            6522027b7d2a087368613235363a7332097369676e617475
            72653a060a01781201313a060a0179120132420c0a087368
            613235363a641801420c0a087368613235363a6310014a06
            6c61746573744a0131
        DeleteManifest ca020f0a03612f6212087368613235363a6d
        ContinueDeletion d2020f0a03612f6212087368613235363a6d
        DeleteTag da020d0a03612f6212066c6174657374
        Condemn 9203110a0f0a03612f6212087368613235363a64
        Forget 9a03060a016b0a016c
        DeleteRepository e202050a03612f62
        ExpireUploads a203070a050a01751002
        ExpireManifests aa03110a0f0a03612f6212087368613235363a6d
        AdmitNode 7a1e0a08696e7374616e63651209686f73743a3734303018
            022205302e312e30
        RemoveNode 8201020803
        RestoreCluster 8a01220a07636c7573746572100418052208696e7374616e
            63652a09686f73743a37343030
        ConfirmVerified 920100
        CreateRobot e203240a0263691201641a0201022201632a110a03612f2a
            120470756c6c12047075736830ac02
        RotateRobot ea030d0a026369120201021a01632000
        RevokeRobot f203040a026369
        PublishSigningKey fa0310080312016b1a05455332353622020102
        OpenCursor b204030a0163
        AdvanceCursor ba04090a016310ac021a0165
        DeleteCursor c204030a0163
        TrimEvents ca040408011002
        RecordAdminCall d204090a016d1201611a0165
        SetTag da04120a03612f621201741a087368613235363a6d
        SetPolicy c207270a0d0a03612f2a1202762a1a027630120e0a016210
            01180220032a017430011a060a016110ac02
        RecordPulls ca07130a0f0a03612f6212087368613235363a6d1001
        ApplyRetention d2071908011203612f621a100a017412087368613235363a
            6d18ac02
        BackfillUsage da0700
        ChangeAccount 820a030a0175
        AdvanceImport a206020a00
        ImportEntries aa061e0a0172121908021201741a016d22016e280332080a
            016212016b18013a00
        ReleaseImported b206070a050a016b1001
        ForceCondemn d205040a001007
        ForceExpireManifests da05040a001007
        EvictEvents 820f040a020102
        RestoreTrash f2100d0a016112080a017412016d1801
        PurgeTrash fa100d0a016112080a017412016d1801
        ExpireTrash 8211020800
        ChangeInUse 8a11160a01732211080112080a016d12030a01771a016e20
            01
        RecordScrub 82140708071201641805
        DeleteLastBlob 8a14060a0161120164
        RecordNotice a21a1e0a01611201721a01642201742a017332060a016b12
            01763a050a016e1001
        RecordDeliveries aa1a250a01771219080110021a01612201722a0174320164
            3803420165480450051a050a01771001
        LeaseScan 921c0d0a057472697679100718642001
        RenewScan 9a1c140a080a016112016d180510c8011a057472697679
        FinishScan a21c4b0a080a016112016d180512290a01732a0500010001
            0130023a08c9b8fc8c8e5e996642080706474853412d7849
            030000000000000022090a01611201722a016d2a090a0161
            1201732a016d
        RequestScans aa1c0a0a016112016f18012001
        RecordUse d21e061201751a0163
        RecordSighting b21d080a016112016d1805
        ChangeMove a21f120807120e0a01611201621805220408011001
        ChangeResources 8219310801122d08041203702b721a120a03702b722a0b0a
            016412060a017012016122017328013201623a080a016812
            01631809
        SetDescription c21b080a01611201741800
        RenewTrash c225050a01611200
        AcceptRestore ca2500
        AdvanceCursors a229070a050a01631001
    "#]]
    .assert_eq(&lines);
}
