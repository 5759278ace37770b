//! An identity provider, as a Python process. Its JWT library is independent of the edge's.

use std::cell::RefCell;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use banyan_program::clock;
use banyan_testkit::certificates::Factory;
use banyan_testkit::skip;
use serde_json::{Value as Json, json};

use super::Account;
use crate::guards::client::Login;

/// Debian installs its Python packages only for this interpreter.
const PYTHON: &str = "/usr/bin/python3";
const AUDIENCE: &str = "m2m";

/// The ID and the algorithm of a key. The issuer generates the key when it is first used.
pub(crate) type SigningKey = (&'static str, &'static str);

pub(crate) struct Issuer {
    url: String,
    authority: Factory,
    process: RefCell<(Child, BufReader<ChildStdout>)>,
}

impl Issuer {
    /// Starts an issuer that publishes these keys, or reports a skip if PyJWT is not installed.
    pub(crate) fn start(keys: &[SigningKey]) -> Option<Issuer> {
        let probe = Command::new(PYTHON).args(["-c", "import cryptography, jwt"]).output();
        if !probe.is_ok_and(|output| output.status.success()) {
            skip::report("pyjwt", "apt-get install python3-jwt python3-cryptography");
            return None;
        }
        let mut command = Command::new(PYTHON);
        let authority = Factory::new();
        command.args(["-c", include_str!("issuer.py")]).args(authority.pair("edge"));
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("Python can be started");
        let mut output = BufReader::new(child.stdout.take().expect("the output is a pipe"));
        let issuer =
            Issuer { url: read_line(&mut output), authority, process: RefCell::new((child, output)) };
        issuer.publish(keys);
        Some(issuer)
    }

    /// Returns the issuer's entry in `issuers`, as an inline table. `further` starts with a comma.
    pub(crate) fn entry(&self, further: &str) -> String {
        format!("{{ issuer = '{}', audience = '{AUDIENCE}'{further} }}", self.url)
    }

    /// Returns the setting that trusts the issuer's TLS certificate, for [`Issuer::entry`].
    pub(crate) fn trust(&self) -> String {
        format!(", ca = {:?}", self.authority.path("ca.pem"))
    }

    /// Replaces the published keys, and returns them as a JSON Web Key Set.
    pub(crate) fn publish(&self, keys: &[SigningKey]) -> String {
        self.call(&json!(["publish", keys]))
    }

    /// Makes the issuer respond to every HTTP request with 503.
    pub(crate) fn fail(&self) {
        self.call(&json!(["fail"]));
    }

    /// Returns the claims of a valid token for an account.
    pub(crate) fn claims(&self, account: &Account, lifetime: Duration) -> Json {
        let expiry = (clock::since_1970() + lifetime).as_secs();
        json!({"iss": self.url, "aud": AUDIENCE, "sub": account.name(), "exp": expiry})
    }

    pub(crate) fn sign(&self, key: SigningKey, claims: &Json) -> Login {
        Login::Token(self.call(&json!(["sign", key, claims])))
    }

    fn call(&self, request: &Json) -> String {
        let (child, output) = &mut *self.process.borrow_mut();
        writeln!(child.stdin.as_mut().expect("the input is a pipe"), "{request}")
            .expect("the issuer is running");
        read_line(output)
    }
}

impl Drop for Issuer {
    fn drop(&mut self) {
        // `wait` closes the issuer's input, at which it exits.
        self.process.get_mut().0.wait().expect("a child can be waited for");
    }
}

fn read_line(output: &mut impl BufRead) -> String {
    output.lines().next().and_then(Result::ok).expect("the issuer responds")
}
