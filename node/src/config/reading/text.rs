//! Decodes text files as editors and shells save them.

/// Decodes UTF-8, or the UTF-16 that Windows PowerShell writes. Invalid sequences become U+FFFD.
pub(crate) fn decode(bytes: &[u8]) -> String {
    let (text, ..) = encoding_rs::UTF_8.decode(bytes);
    // Concatenated files have byte order marks in the middle too.
    text.replace('\u{feff}', "")
        .replace("\r\n", "\n")
        .replace('\r', "\n")
}
