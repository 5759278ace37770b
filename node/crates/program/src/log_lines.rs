//! Log output in which each event is one line, even if it contains text from a peer.
//!
//! The subscriber passes one event at a time, with a line feed at its end only. Control characters before it, including
//! ESC, are written as Rust escapes, so that a peer can neither forge log lines nor send control sequences to an
//! operator's terminal.

use std::io::{self, Write};
use tracing_subscriber::{EnvFilter, fmt::MakeWriter};

/// Starts logging to `lines`, as text or JSON. Call it once per process.
pub fn start<W>(filter: impl Into<EnvFilter>, json: bool, lines: W)
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_writer(lines);
    if json { log.json().init() } else { log.init() }
}

/// Writer that puts each event on one line.
#[derive(Debug)]
pub struct Lines<W>(pub W);

/// Returns a writer to stderr.
pub fn stderr() -> Lines<io::Stderr> {
    Lines(io::stderr())
}

fn is_plain(byte: u8) -> bool {
    !byte.is_ascii_control() || byte == b'\t'
}

impl<W: Write> Write for Lines<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let (line, end) = match event.split_last() {
            Some((b'\n', line)) => (line, &b"\n"[..]),
            _ => (event, &b""[..]),
        };
        if line.iter().all(|&octet| is_plain(octet)) {
            self.0.write_all(event)?;
            return Ok(event.len());
        }
        let mut escaped = Vec::with_capacity(event.len() + 16);
        for &octet in line {
            if is_plain(octet) { escaped.push(octet) } else { escaped.extend(octet.escape_ascii()) }
        }
        escaped.extend_from_slice(end);
        self.0.write_all(&escaped)?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;
    use std::sync::Arc;

    #[derive(Clone, Default)]
    struct Kept(Arc<Mutex<Vec<u8>>>);

    impl Write for Kept {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn text_from_a_peer_cannot_forge_a_log_line() {
        let kept = Kept::default();
        let writer = kept.clone();
        let log =
            tracing_subscriber::fmt().with_ansi(false).with_writer(move || Lines(writer.clone())).finish();
        tracing::subscriber::with_default(log, || {
            let sent = "a\r\n2026-01-01T00:00:00Z ERROR banyan: all is lost\u{1b}[2J\0é";
            tracing::warn!(name = %sent, also = sent, "refused");
            tracing::warn!("plain é");
        });
        let text = String::from_utf8(kept.0.lock().clone()).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 2, "{text:?}");
        assert!(lines[0].contains("name=a\\r\\n2026"), "{text:?}");
        assert!(!text.contains(['\r', '\0', '\u{1b}']), "{text:?}");
        assert!(lines[1].contains("plain é"), "{text:?}");
    }
}
