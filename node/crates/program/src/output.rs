//! Output of interactive commands.
//!
//! `println!` and `eprintln!` panic when the reader closes the pipe, as `head` does after its last line. This module
//! ignores a broken pipe.

use std::{
    fmt::Display,
    io::{self, Write},
};

/// Writes text to standard output.
///
/// # Errors
/// The write failed for a reason other than a broken pipe.
pub fn print(text: impl Display) -> io::Result<()> {
    let mut out = LenientWriter(io::stdout().lock());
    write!(out, "{text}")?;
    out.flush()
}

/// Writes a status line to standard error, and ignores write errors. Control characters other than tabs and line feeds are
/// escaped, because the line may quote a file or a peer.
pub fn note(line: impl Display) {
    let mut text = String::new();
    for character in line.to_string().chars() {
        if character.is_control() && !matches!(character, '\n' | '\t') {
            text.extend(character.escape_default());
        } else {
            text.push(character);
        }
    }
    let _ = writeln!(io::stderr().lock(), "{text}");
}

/// A writer that discards output once the pipe is broken.
#[derive(Debug)]
pub struct LenientWriter<W>(pub W);

impl<W: Write> Write for LenientWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        unless_closed(self.0.write(bytes), bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        unless_closed(self.0.flush(), ())
    }
}

fn unless_closed<T>(written: io::Result<T>, dropped: T) -> io::Result<T> {
    match written {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(dropped),
        written => written,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::OpenOptions;

    #[test]
    fn a_broken_pipe_is_ignored_and_a_full_disk_is_an_error() {
        let (reader, writer) = io::pipe().unwrap();
        drop(reader);
        LenientWriter(writer).write_all(b"text").unwrap();
        let full = OpenOptions::new().write(true).open("/dev/full").unwrap();
        assert!(LenientWriter(full).write_all(b"text").is_err());
    }
}
