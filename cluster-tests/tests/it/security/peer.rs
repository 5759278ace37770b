//! Third-party TLS clients: `openssl s_client` and `gnutls-cli` as child processes, with HTTP written to their stdin.

use std::io::{Read, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use banyan_testkit::skip::has_program;
use cluster_tests::process::POLL;
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use parking_lot::Mutex;

/// Timeout for a handshake or a response on a busy machine.
const WITHIN: Duration = Duration::from_secs(15);

/// Returns true if both clients are installed; reports a skip if not.
pub(super) fn are_installed() -> bool {
    has_program("openssl", "openssl") && has_program("gnutls-cli", "gnutls-bin")
}

/// A running client, which is killed on drop.
pub(super) struct Peer {
    child: Child,
    input: Option<ChildStdin>,
    output: Arc<Mutex<Vec<u8>>>,
}

impl Peer {
    /// Starts a client, which connects immediately.
    pub(super) fn start(program: &str, arguments: &[String]) -> Peer {
        let mut command = Command::new(program);
        command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|e| panic!("{program} cannot be started: {e}"));
        let output = Arc::new(Mutex::new(Vec::new()));
        keep(child.stdout.take().expect("piped"), &output);
        keep(child.stderr.take().expect("piped"), &output);
        let input = child.stdin.take();
        Peer { child, input, output }
    }

    /// Starts `openssl s_client`, which prints the key that it exports under `label`.
    pub(super) fn s_client(address: &str, label: &str, more: &[&str]) -> Peer {
        let own = ["s_client", "-connect", address, "-ign_eof", "-keymatexport", label];
        let length = ["-keymatexportlen", "32"];
        let all = own.iter().chain(&length).chain(more).map(|&argument| argument.to_owned());
        Peer::start("openssl", &all.collect::<Vec<_>>())
    }

    /// Returns the client's stdout and stderr so far.
    pub(super) fn output(&self) -> String {
        String::from_utf8_lossy(&self.output.lock()).into_owned()
    }

    /// Sends a request and waits for the complete response; returns its status and body.
    pub(super) fn ask(&mut self, head: &str, body: &str) -> Result<(u16, String), String> {
        let before = self.output.lock().len();
        let head = head.replace('\n', "\r\n");
        let request = format!("{head}\r\nHost: nscl\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        let input = self.input.as_mut().expect("open until it is finished");
        // A rejected client has exited, and its output contains the reason.
        if input.write_all(request.as_bytes()).and_then(|()| input.flush()).is_err() {
            self.wait_end(WITHIN);
            return Err(self.output());
        }
        let until = Instant::now() + WITHIN;
        loop {
            let ended = self.child.try_wait().expect("a child can be waited for").is_some();
            let output = self.output();
            if let Some(answer) = output.get(before..).and_then(answer) {
                return Ok(answer);
            }
            if ended || Instant::now() > until {
                return Err(self.end());
            }
            std::thread::sleep(POLL);
        }
    }

    /// Waits until the client exits because the server closed the connection. Returns the elapsed time.
    pub(super) fn wait_end(&mut self, within: Duration) -> Option<Duration> {
        let start = Instant::now();
        while start.elapsed() < within {
            if self.has_ended() {
                return Some(start.elapsed());
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        None
    }

    pub(super) fn has_ended(&mut self) -> bool {
        self.child.try_wait().expect("a child can be waited for").is_some()
    }

    /// Closes the connection and returns the complete output.
    pub(super) fn end(&mut self) -> String {
        if self.wait_end(Duration::from_millis(200)).is_none() {
            // Otherwise the client would wait for as long as the server allows.
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
        // The reader threads exit once they have drained the pipes.
        let until = Instant::now() + Duration::from_secs(1);
        while Arc::strong_count(&self.output) > 1 && Instant::now() < until {
            std::thread::sleep(Duration::from_millis(1));
        }
        self.output()
    }

    /// Returns the 32 bytes that s_client exported.
    pub(super) fn exported(&self) -> [u8; 32] {
        let output = self.output();
        let bytes = exported(&output).unwrap_or_else(|| panic!("no keying material in\n{output}"));
        bytes.try_into().unwrap_or_else(|bytes: Vec<u8>| panic!("{} bytes in\n{output}", bytes.len()))
    }
}

/// Returns the exported key in the output of s_client.
pub(super) fn exported(output: &str) -> Option<Vec<u8>> {
    let line = output.lines().find_map(|line| line.trim().strip_prefix("Keying material: "))?;
    unhex(line.trim())
}

/// Runs s_client for a handshake only and returns its output.
pub(super) fn probe(address: &str, more: &[&str]) -> String {
    let mut command = Command::new("openssl");
    // Loading the system's CAs takes longer than the handshake.
    command
        .args(["s_client", "-no-CAfile", "-no-CApath", "-no-CAstore", "-connect", address])
        .args(more)
        .stdin(Stdio::null());
    let output = command.output().expect("openssl can be run");
    format!("{}{}", String::from_utf8_lossy(&output.stderr), String::from_utf8_lossy(&output.stdout))
}

/// Returns the number of the alert that aborted a handshake, from the output of s_client.
pub(super) fn alert(output: &str) -> Option<u8> {
    let (_, rest) = output.split_once("SSL alert number ")?;
    rest.lines().next()?.trim().parse().ok()
}

pub(super) fn hex(bytes: &[u8]) -> String {
    HEXLOWER.encode(bytes)
}

pub(super) fn unhex(text: &str) -> Option<Vec<u8>> {
    HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok()
}

fn keep(mut from: impl Read + Send + 'static, output: &Arc<Mutex<Vec<u8>>>) {
    let output = Arc::clone(output);
    std::thread::spawn(move || {
        let mut chunk = [0; 4_096];
        while let Ok(length @ 1..) = from.read(&mut chunk) {
            output.lock().extend_from_slice(&chunk[..length]);
        }
    });
}

/// Returns a complete HTTP/1.1 response with a Content-Length, if there is one.
fn answer(output: &str) -> Option<(u16, String)> {
    let (_, answer) = output.split_once("HTTP/1.1 ")?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    let status = head.get(..3)?.parse().ok()?;
    let length = head.lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("content-length").then(|| value.trim().parse::<usize>().ok())?
    });
    Some((status, body.get(..length.unwrap_or(0))?.to_owned()))
}

impl Drop for Peer {
    fn drop(&mut self) {
        // Both calls fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
