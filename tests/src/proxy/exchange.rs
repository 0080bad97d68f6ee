//! Serves one client connection, forwarding each request over a new connection to the store.
//!
//! Connections are deliberately not pooled, because a stale one would look like an injected fault.

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{
    AsyncBufReadExt, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, copy_buf, sink,
};
use tokio::net::TcpStream;

use super::Shared;
use super::fault::Fault;
use super::head::{Framing, Head};

/// The maximum length of a chunk size line.
const CHUNK_LINE_BYTES_MAX: usize = 1 << 10;

type Link = BufReader<TcpStream>;

pub(super) struct Client {
    link: Link,
}

/// The next step for the client's connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    Request,
    End,
    Reset,
}

/// The portion of a body to forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Portion {
    All,
    Half,
}

impl Client {
    pub(super) fn new(stream: TcpStream) -> Self {
        Self {
            link: BufReader::new(stream),
        }
    }

    pub(super) async fn serve(mut self, shared: &Shared) -> io::Result<()> {
        while let Some(head) = Head::read(&mut self.link).await? {
            let (fault, index) = shared.record(&head);
            match self.exchange(shared, &head, fault, index).await? {
                Next::Request if !head.wants_close() => {}
                Next::Request | Next::End => break,
                Next::Reset => return self.reset(),
            }
        }
        self.link.shutdown().await
    }

    fn reset(self) -> io::Result<()> {
        self.link.into_inner().set_zero_linger()
    }

    async fn exchange(
        &mut self,
        shared: &Shared,
        head: &Head,
        fault: Option<Fault>,
        index: usize,
    ) -> io::Result<Next> {
        match fault {
            Some(Fault::Error) => return self.respond_with(head, INTERNAL).await,
            Some(Fault::SlowDown) => return self.respond_with(head, SLOW_DOWN).await,
            Some(Fault::Conflict) => return self.respond_with(head, CONFLICT).await,
            Some(Fault::ErrorIn200) => return self.respond_with(head, IN_200).await,
            Some(Fault::DoneIn200 | Fault::MaintenancePage) => {
                return self.respond_with(head, DONE).await;
            }
            Some(Fault::InvalidPart) => return self.respond_with(head, INVALID_PART).await,
            Some(Fault::NotFound) => return self.respond_with(head, NOT_FOUND).await,
            Some(Fault::Full) => return self.respond_with(head, FULL).await,
            Some(Fault::Reset) => return Ok(Next::Reset),
            Some(Fault::Hang) => return self.hang().await,
            Some(Fault::Stall(limit)) => pause(limit).await,
            _ => {}
        }
        let mut store = connect(shared.store).await?;
        store.write_all(&head.bytes).await?;
        if head.wants_continue() {
            let early = Head::read(&mut store).await?;
            let early = early.ok_or(io::ErrorKind::UnexpectedEof)?;
            if early.status() != 100 {
                shared.record_status(index, early.status());
                self.response(&mut store, head, &early, None).await?;
                return Ok(Next::End);
            }
            self.link.write_all(&early.bytes).await?;
        }
        let portion = if fault == Some(Fault::ResetInBody) {
            Portion::Half
        } else {
            Portion::All
        };
        let sent = forward_body(&mut self.link, &mut store, head.request_framing(), portion).await;
        if portion == Portion::Half {
            store.into_inner().set_zero_linger()?;
            return Ok(Next::Reset);
        }
        // A store may reject a request without reading all of it, so read its response even if
        // sending failed.
        let Some(response) = Head::read(&mut store).await? else {
            return Ok(Next::Reset);
        };
        shared.record_status(index, response.status());
        let next = self.response(&mut store, head, &response, fault).await?;
        Ok(if sent.is_ok() { next } else { Next::End })
    }

    /// Forwards a response, applying the fault if there is one.
    async fn response(
        &mut self,
        store: &mut Link,
        request: &Head,
        response: &Head,
        fault: Option<Fault>,
    ) -> io::Result<Next> {
        let framing = response.response_framing(request.method());
        match (fault, framing) {
            (Some(Fault::ResponseLost), _) => {
                forward_body(store, &mut sink(), framing, Portion::All).await?;
                return Ok(Next::Reset);
            }
            (Some(Fault::ResponseError), _) => {
                forward_body(store, &mut sink(), framing, Portion::All).await?;
                let is_head = request.method() == "HEAD";
                self.link
                    .write_all(INTERNAL.text(is_head).as_bytes())
                    .await?;
                return Ok(Next::Request);
            }
            (Some(Fault::ResponseShort), Framing::Length(length)) if length > 1 => {
                let half = length / 2;
                self.link.write_all(&response.with_length(half)).await?;
                copy(store, &mut self.link, half).await?;
                return Ok(Next::Request);
            }
            (Some(Fault::ResponseHangs), _) => {
                self.link.write_all(&response.bytes).await?;
                forward_body(store, &mut self.link, framing, Portion::Half).await?;
                return self.hang().await;
            }
            (Some(Fault::ResponseTruncated | Fault::ResponseShort), _) => {
                self.link.write_all(&response.bytes).await?;
                forward_body(store, &mut self.link, framing, Portion::Half).await?;
                return Ok(Next::End);
            }
            _ => {}
        }
        self.link.write_all(&response.bytes).await?;
        forward_body(store, &mut self.link, framing, Portion::All).await?;
        let is_last = framing == Framing::UntilClose || response.wants_close();
        Ok(if is_last { Next::End } else { Next::Request })
    }

    /// Responds instead of the store. Drains the request body first, so that the client gets to
    /// read the response.
    async fn respond_with(&mut self, head: &Head, canned: CannedResponse) -> io::Result<Next> {
        if head.wants_continue() {
            self.link
                .write_all(b"HTTP/1.1 100 Continue\r\n\r\n")
                .await?;
        }
        forward_body(
            &mut self.link,
            &mut sink(),
            head.request_framing(),
            Portion::All,
        )
        .await?;
        let text = canned.text(head.method() == "HEAD");
        self.link.write_all(text.as_bytes()).await?;
        Ok(Next::Request)
    }

    /// Sends nothing until the client disconnects.
    async fn hang(&mut self) -> io::Result<Next> {
        copy_buf(&mut self.link, &mut sink()).await?;
        Ok(Next::Reset)
    }
}

async fn connect(store: SocketAddr) -> io::Result<Link> {
    let stream = TcpStream::connect(store).await?;
    stream.set_nodelay(true)?;
    Ok(BufReader::new(stream))
}

/// Sleeps for `limit`.
async fn pause(limit: Duration) {
    let _ = tokio::time::timeout(limit, pending::<()>()).await;
}

/// Forwards a body with its framing.
async fn forward_body<W: AsyncWrite + Unpin>(
    from: &mut Link,
    to: &mut W,
    framing: Framing,
    portion: Portion,
) -> io::Result<()> {
    match (framing, portion) {
        (Framing::Length(length), Portion::All) => copy(from, to, length).await,
        (Framing::Length(length), Portion::Half) => copy(from, to, length / 2).await,
        (Framing::UntilClose, Portion::All) => {
            copy_buf(from, to).await?;
            to.flush().await
        }
        // The length is unknown, so forward nothing.
        (Framing::UntilClose, Portion::Half) => Ok(()),
        (Framing::Chunked, _) => chunks(from, to, portion).await,
    }
}

async fn copy<W: AsyncWrite + Unpin>(from: &mut Link, to: &mut W, length: u64) -> io::Result<()> {
    let copied = copy_buf(&mut from.take(length), to).await?;
    if copied < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    to.flush().await
}

async fn chunks<W: AsyncWrite + Unpin>(
    from: &mut Link,
    to: &mut W,
    portion: Portion,
) -> io::Result<()> {
    loop {
        let mut line = Vec::new();
        from.read_until(b'\n', &mut line).await?;
        if line.len() > CHUNK_LINE_BYTES_MAX || !line.ends_with(b"\r\n") {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let text = String::from_utf8_lossy(&line);
        let size = text.split(';').next().unwrap_or_default().trim();
        let size = u64::from_str_radix(size, 16).map_err(io::Error::other)?;
        to.write_all(&line).await?;
        if portion == Portion::Half {
            return copy(from, to, size / 2).await;
        }
        if size > 0 {
            // Include the CRLF after the chunk.
            copy(from, to, size + 2).await?;
            continue;
        }
        return trailers(from, to).await;
    }
}

/// Forwards the trailers after the last chunk, up to the empty line.
async fn trailers<W: AsyncWrite + Unpin>(from: &mut Link, to: &mut W) -> io::Result<()> {
    loop {
        let mut line = Vec::new();
        from.read_until(b'\n', &mut line).await?;
        to.write_all(&line).await?;
        if line.len() <= 2 {
            return to.flush().await;
        }
    }
}

/// A response that the proxy generates itself.
#[derive(Debug, Clone, Copy)]
struct CannedResponse {
    status: &'static str,
    // The S3 error code, or empty for a success.
    code: &'static str,
}

const INTERNAL: CannedResponse = CannedResponse {
    status: "500 Internal Server Error",
    code: "InternalError",
};
const SLOW_DOWN: CannedResponse = CannedResponse {
    status: "503 Service Unavailable",
    code: "SlowDown",
};
const FULL: CannedResponse = CannedResponse {
    status: "507 Insufficient Storage",
    code: "XMinioStorageFull",
};
const CONFLICT: CannedResponse = CannedResponse {
    status: "409 Conflict",
    code: "ExistingObjectIsDirectory",
};
const INVALID_PART: CannedResponse = CannedResponse {
    status: "400 Bad Request",
    code: "InvalidPart",
};
const NOT_FOUND: CannedResponse = CannedResponse {
    status: "404 Not Found",
    code: "NoSuchBucket",
};
const IN_200: CannedResponse = CannedResponse {
    status: "200 OK",
    code: "InternalError",
};
const DONE: CannedResponse = CannedResponse {
    status: "200 OK",
    code: "",
};

impl CannedResponse {
    fn text(self, is_head: bool) -> String {
        let Self { status, code } = self;
        let xml = match code {
            "" => "<CompleteMultipartUploadResult></CompleteMultipartUploadResult>".to_owned(),
            code => format!(
                "<Error><Code>{code}</Code><Message>spoiled by the test</Message>\
                 <RequestId>0</RequestId></Error>"
            ),
        };
        let body = format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n{xml}");
        let length = body.len();
        let shown = if is_head { "" } else { &body };
        format!(
            "HTTP/1.1 {status}\r\nContent-Type: application/xml\r\n\
             Content-Length: {length}\r\n\r\n{shown}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canned_response_to_head_has_no_body() {
        assert!(SLOW_DOWN.text(true).ends_with("\r\n\r\n"));
        assert!(SLOW_DOWN.text(false).contains("<Code>SlowDown</Code>"));
    }
}
