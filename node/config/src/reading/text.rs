//! Decodes text files as editors and shells save them.

const MARK: &str = "\u{feff}";

/// Decodes UTF-8, or the UTF-16 that Windows PowerShell writes. Invalid sequences become U+FFFD.
pub fn decode(bytes: &[u8]) -> String {
    let (text, ..) = encoding_rs::UTF_8.decode(bytes);
    // Concatenated files have byte order marks in the middle too.
    text.replace(MARK, "")
        .replace("\r\n", "\n")
        .replace('\r', "\n")
}

/// Skips a byte order mark, and keeps every other character.
pub(crate) fn unmarked(text: &str) -> &str {
    text.trim_start_matches(MARK)
}

/// Like [`unmarked`], for a parser that borrows bytes.
pub fn unmarked_bytes(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(MARK.as_bytes()).unwrap_or(bytes)
}

/// Returns the secret in a line of input. Only a byte order mark and the line ending are removed.
pub fn secret_line(input: &str) -> &str {
    unmarked(input).trim_end_matches(['\r', '\n'])
}
