//! Reads an archive that is compressed with gzip or Zstandard.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};

use flate2::bufread::MultiGzDecoder;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

/// Returns the decompressed content, or `None` if the file is not compressed.
pub fn decoder(mut input: BufReader<File>) -> io::Result<Option<Box<dyn Read>>> {
    Ok(match input.fill_buf()? {
        [0x1f, 0x8b, ..] => Some(Box::new(MultiGzDecoder::new(input))),
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            let frame = FrameDecoder::new();
            Some(Box::new(Zstd { input, frame }))
        }
        _ => None,
    })
}

/// Decodes all frames of a Zstandard file.
struct Zstd {
    input: BufReader<File>,
    frame: FrameDecoder,
}

impl Read for Zstd {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let damaged =
            |error| io::Error::other(format!("the archive is damaged or truncated: {error}"));
        while self.frame.can_collect() == 0 {
            if !self.frame.is_finished() {
                let strategy = BlockDecodingStrategy::UptoBytes(buffer.len());
                let decoded = self.frame.decode_blocks(&mut self.input, strategy);
                decoded.map_err(damaged)?;
            } else if self.input.fill_buf()?.is_empty() {
                return Ok(0);
            } else {
                match self.frame.reset(&mut self.input) {
                    Err(FrameDecoderError::ReadFrameHeaderError(
                        ReadFrameHeaderError::SkipFrame { length, .. },
                    )) => self.input.seek_relative(length.into())?,
                    result => result.map_err(damaged)?,
                }
            }
        }
        self.frame.read(buffer)
    }
}
