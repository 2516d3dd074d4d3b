//! Hexadecimal, for bytes that a word of a request could not hold otherwise.

/// Encodes each byte as two hexadecimal digits.
pub(crate) fn hex(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut text = String::with_capacity(2 * bytes.len());
    for byte in bytes {
        text.push(DIGITS[usize::from(byte >> 4)].into());
        text.push(DIGITS[usize::from(byte & 0xf)].into());
    }
    text
}

/// Decodes two hexadecimal digits for each byte.
pub(crate) fn decode_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.as_bytes().chunks(2);
    let byte = |two: &[u8]| match two {
        [_, _] => u8::from_str_radix(str::from_utf8(two).ok()?, 16).ok(),
        _ => None,
    };
    digits.map(byte).collect()
}
