//! `Transcoder`: reads text of another encoding as UTF-8.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding};

/// Stands for bytes that the encoding does not have. It is invalid in UTF-8 too, so each format treats them alike in all
/// encodings. U+FFFD would pass for text.
const INVALID: u8 = 0xff;

pub(crate) struct Transcoder<R> {
    input: BufReader<R>,
    /// `None` after the end of the input.
    decoder: Option<Decoder>,
    text: Cursor<Vec<u8>>,
}

impl<R: Read> Transcoder<R> {
    pub(crate) fn new(input: R, encoding: &'static Encoding) -> Transcoder<R> {
        let decoder = Some(encoding.new_decoder_with_bom_removal());
        Transcoder { input: BufReader::new(input), decoder, text: Cursor::default() }
    }
}

impl<R: Read> Read for Transcoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.text.fill_buf()?.is_empty()
            && let Some(decoder) = &mut self.decoder
        {
            let bytes = self.input.fill_buf()?;
            let is_last = bytes.is_empty();
            let mut text = std::mem::take(&mut self.text).into_inner();
            text.resize(decoder.max_utf8_buffer_length_without_replacement(bytes.len()).unwrap_or(0), 0);
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(bytes, &mut text, is_last);
            self.input.consume(read);
            text.truncate(written);
            match result {
                DecoderResult::Malformed(..) => text.push(INVALID),
                DecoderResult::InputEmpty if is_last => self.decoder = None,
                DecoderResult::InputEmpty | DecoderResult::OutputFull => {}
            }
            self.text = Cursor::new(text);
        }
        self.text.read(buffer)
    }
}
