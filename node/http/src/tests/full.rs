//! Tests a node at capacity: further clients are told when to retry, and refusing them is cheap.

use roadstead_cluster::read;

use super::*;

/// Claiming the upload first would copy all of its data on every retry.
#[test]
fn upload_is_not_claimed_when_no_session_is_available() {
    serve(Plan::none(), &[], async |fixture| {
        let mut upload = Upload::begin(&fixture.tools, &repository(), Algorithm::Sha256)
            .await
            .expect("it begins");
        let (sender, body) = mpsc::channel(2);
        for piece in [Piece::Data("hello".into()), Piece::End] {
            sender.send(piece).await.expect("there is room");
        }
        let chunk = Chunk {
            start: None,
            length: None,
            body,
        };
        upload.append(chunk).await.expect("the chunk fits");
        upload.acknowledge().await.expect("it is recorded");
        let id = upload.id().to_string();
        // As after a crash, the upload was never released.
        drop(upload);
        let row = async || {
            let row = fixture.tools.metadata.read(|view| read::upload(view, &id));
            row.await.expect("it can be read").expect("it is there")
        };
        let before = row().await;

        let close = ["Connection: close", "Content-Length: 0"];
        let mut active = Vec::new();
        for _ in 0..UPLOADS {
            let begun = fixture
                .request("POST", "/v2/a/b/blobs/uploads/", &close)
                .await;
            assert_eq!(begun.status, 202, "{begun:?}");
            let path = begun
                .header("location")
                .expect("where it goes on")
                .to_owned();
            let path = path.split_once("/v2/").expect("a path").1;
            let mut stream = TcpStream::connect(&fixture.address)
                .await
                .expect("a connection");
            let begun =
                format!("PATCH /v2/{path} HTTP/1.1\r\nHost: r\r\nContent-Length: 9\r\n\r\n");
            stream
                .write_all(begun.as_bytes())
                .await
                .expect("it is sent");
            active.push(stream);
        }
        let path = format!("/v2/a/b/blobs/uploads/{id}");
        // A status request needs no session.
        assert_eq!(fixture.request("GET", &path, &close[..1]).await.status, 204);
        let refused = fixture.request("PATCH", &path, &close).await;
        assert_eq!(refused.status, 429, "{refused:?}");
        assert!(refused.header("retry-after").is_some(), "{refused:?}");
        assert_eq!(row().await, before);
        // Once a session is idle, it is evicted to make space.
        active.pop();
        assert_eq!(fixture.request("PATCH", &path, &close).await.status, 202);
    });
}

/// Tests `BLOBS_IN_CHUNKS_MAX`, through `Capacity::in_chunks`, and `CAPACITY_TIMEOUT`.
#[test]
fn stalled_downloads_exhaust_the_streaming_permits() {
    serve(Plan::none(), &[STREAMED], async |fixture| {
        // Larger than the kernel's socket buffers for a client that does not read.
        let large = fixture.push(vec![7; 32 << 20]).await;
        let small = fixture.push("hello").await;
        let mut slow = Vec::new();
        for _ in 0..IN_CHUNKS {
            let mut stream = TcpStream::connect(&fixture.address)
                .await
                .expect("a connection");
            let request = format!("GET /v2/a/b/blobs/{large} HTTP/1.1\r\nHost: r\r\n\r\n");
            let sent = stream.write_all(request.as_bytes()).await;
            sent.expect("it is asked");
            assert_eq!(stream.read_u8().await.expect("it is answered"), b'H');
            slow.push(stream);
        }
        assert_eq!(fixture.blob("GET", &small, &[]).await.status, 429);
        slow.pop();
        assert_eq!(fixture.blob("GET", &small, &[]).await.status, 200);
    });
}
