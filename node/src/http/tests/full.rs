//! Tests a node at capacity: further clients are told when to retry, and refusing them is cheap.

use roadstead_cluster::read;

use super::*;

/// Claiming the upload first would copy all of its data on every retry.
#[test]
fn upload_that_finds_no_session_is_not_claimed() {
    serve(Plan::none(), &[], async |site| {
        let mut upload = Upload::begin(&site.tools, &repository(), Algorithm::Sha256)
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
            let row = site.tools.metadata.read(|view| read::upload(view, &id));
            row.await.expect("it can be read").expect("it is there")
        };
        let before = row().await;

        let close = ["Connection: close", "Content-Length: 0"];
        let mut at_work = Vec::new();
        for _ in 0..UPLOADS {
            let begun = site.ask("POST", "/v2/a/b/blobs/uploads/", &close).await;
            assert_eq!(begun.status, 202, "{begun:?}");
            let path = begun
                .header("location")
                .expect("where it goes on")
                .to_owned();
            let path = path.split_once("/v2/").expect("a path").1;
            let mut stream = TcpStream::connect(&site.address)
                .await
                .expect("a connection");
            let begun =
                format!("PATCH /v2/{path} HTTP/1.1\r\nHost: r\r\nContent-Length: 9\r\n\r\n");
            stream
                .write_all(begun.as_bytes())
                .await
                .expect("it is sent");
            at_work.push(stream);
        }
        let path = format!("/v2/a/b/blobs/uploads/{id}");
        // A status request needs no session.
        assert_eq!(site.ask("GET", &path, &close[..1]).await.status, 204);
        let refused = site.ask("PATCH", &path, &close).await;
        assert_eq!(refused.status, 429, "{refused:?}");
        assert!(refused.header("retry-after").is_some(), "{refused:?}");
        assert_eq!(row().await, before);
        // Once a session is idle, it is evicted to make space.
        at_work.pop();
        assert_eq!(site.ask("PATCH", &path, &close).await.status, 202);
    });
}

/// Tests `BLOBS_IN_CHUNKS_MAX`, through `Capacity::in_chunks`, and `ROOM_TIME`.
#[test]
fn blobs_that_nobody_takes_leave_others_waiting_for_a_time() {
    serve(Plan::none(), &[STREAMED], async |site| {
        // Larger than the kernel's socket buffers for a client that does not read.
        let large = site.push(vec![7; 32 << 20]).await;
        let small = site.push("hello").await;
        let mut slow = Vec::new();
        for _ in 0..IN_CHUNKS {
            let mut stream = TcpStream::connect(&site.address)
                .await
                .expect("a connection");
            let request = format!("GET /v2/a/b/blobs/{large} HTTP/1.1\r\nHost: r\r\n\r\n");
            let asked = stream.write_all(request.as_bytes()).await;
            asked.expect("it is asked");
            assert_eq!(stream.read_u8().await.expect("it is answered"), b'H');
            slow.push(stream);
        }
        assert_eq!(site.blob("GET", &small, &[]).await.status, 429);
        slow.pop();
        assert_eq!(site.blob("GET", &small, &[]).await.status, 200);
    });
}
