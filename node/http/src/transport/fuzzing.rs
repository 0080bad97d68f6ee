//! Fuzz checks of the connection filters. Their results must not depend on the size of reads.

use std::task::{Context, Waker};

use roadstead_fuzzing::{Parser, samples};
use tokio::io::ReadBuf;

use super::frames::{DATA, Frames, HEAD, PADDED, PREFACE};
use super::http10::FirstRequest;

roadstead_fuzzing::parsers! {
    fuzz_frames: FRAMES,
    fuzz_first_request: FIRST_REQUEST,
}

const FRAMES: Parser = Parser {
    seeds: || {
        let frames = [
            frame(1, 4, 5),
            frame(DATA, 0, 1),
            frame(DATA, PADDED, 3),
            frame(DATA, 0, 130),
        ];
        vec![frames.concat()]
    },
    check: |input| {
        let counted = tiny(&[input.to_vec()]);
        assert!(counted <= input.len() / HEAD);
        counted > 0
    },
};

pub(super) fn frame(kind: u8, flags: u8, length: u16) -> Vec<u8> {
    let [high, low] = length.to_be_bytes();
    let mut frame = vec![0, high, low, kind, flags, 0, 0, 0, 1];
    frame.resize(HEAD + usize::from(length), b'x');
    frame
}

/// Counts the tiny frames, and asserts that every read size gives the same count.
pub(super) fn tiny(sent: &[Vec<u8>]) -> usize {
    let bytes = [vec![b'p'; PREFACE], sent.concat()].concat();
    let counted = [1, 7, 10, bytes.len()].map(|size| {
        let mut frames = Frames::new();
        assert!(bytes.chunks(size).all(|part| frames.scan(part)));
        frames.tiny
    });
    assert_eq!(counted, [counted[0]; 4]);
    counted[0]
}

const FIRST_REQUEST: Parser = Parser {
    seeds: || samples(&["POST / HTTP/1.0\r\nHost: a\r\n\r\nnext"]),
    check: |input| {
        let output = filter(input, 4096);
        assert_eq!(filter(input, 3), output);
        assert_eq!(filter(&output, 4096), output);
        let rest = |bytes| String::from_utf8_lossy(bytes).replace("Content-Length: 0\r\n", "");
        assert_eq!(rest(&output), rest(input));
        output != input
    },
};

/// Passes `input` through [`FirstRequest`] in reads of `read_size` bytes.
pub(super) fn filter(mut input: &[u8], read_size: usize) -> Vec<u8> {
    let (mut first, mut output) = (FirstRequest::default(), Vec::new());
    let mut storage = vec![0; read_size];
    loop {
        let mut buffer = ReadBuf::new(&mut storage);
        let context = &mut Context::from_waker(Waker::noop());
        assert!(first.poll_read(&mut input, context, &mut buffer).is_ready());
        if buffer.filled().is_empty() {
            return output;
        }
        output.extend_from_slice(buffer.filled());
    }
}
