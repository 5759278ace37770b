//! Password hashes from other brokers. The registry stores each as text, in one of these forms:
//!
//! | form | from | meaning |
//! | --- | --- | --- |
//! | `$6$SALT$DIGEST` | Mosquitto | SHA-512 of the password and the salt; both parts in Base64 |
//! | `$7$ITERATIONS$SALT$DIGEST` | Mosquitto | PBKDF2 with SHA-512; both parts in Base64 |
//! | `$2a$`, `$2b$`, `$2y$` | EMQX and others | bcrypt |
//! | `$hex$SCHEME$SALT$DIGEST` | EMQX | a [`Scheme`]; both parts in hexadecimal |

use aws_lc_rs::{constant_time::verify_slices_are_equal, digest, pbkdf2};
use data_encoding::{BASE64, HEXLOWER, HEXLOWER_PERMISSIVE};
use md5::{Digest, Md5};
use std::{fmt, num::NonZeroU32, str::FromStr};

/// The highest costs. Either takes about a second.
const ITERATIONS_MAX: u32 = 1_000_000;
const BCRYPT_COST_MAX: u32 = 14;
/// Limits for the length of a salt, and of a key that PBKDF2 has derived.
const BYTES_MAX: usize = 128;
const KEY_BYTES_MIN: usize = 16;

const DAMAGED: &str = "the password hash is incomplete or damaged";
const SCHEMES: &str = "expected md5, sha, sha256 or sha512, followed by :prefix or :suffix if there is a salt, or \
                       pbkdf2:sha256:ITERATIONS, with sha, sha256, sha384 or sha512";

/// A parsed hash.
#[derive(Clone)]
pub struct PasswordHash(Form);

#[derive(Clone)]
enum Form {
    Bcrypt(String),
    Salted { scheme: Scheme, salt: Vec<u8>, digest: Vec<u8> },
}

/// How the hashes in a file were computed, if they do not say so themselves: the settings of EMQX.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Scheme {
    function: Function,
    usage: Usage,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Function {
    Md5,
    Sha1,
    Sha256,
    Sha384,
    Sha512,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Usage {
    Unsalted,
    SaltFirst,
    SaltLast,
    Pbkdf2(NonZeroU32),
}

const FUNCTIONS: [(&str, Function); 5] = [
    ("md5", Function::Md5),
    ("sha", Function::Sha1),
    ("sha256", Function::Sha256),
    ("sha384", Function::Sha384),
    ("sha512", Function::Sha512),
];

impl PasswordHash {
    /// Returns true if a text has the prefix and the separators of a hash, even if it cannot be parsed.
    pub fn is_hash(text: &str) -> bool {
        let parts: Vec<&str> = text.split('$').collect();
        matches!(parts[..], ["", "6" | "7" | "2a" | "2b" | "2y" | "argon2id" | "hex", _, _, ..])
    }

    /// Parses the stored form.
    ///
    /// # Errors
    /// The reason why the hash cannot be used, which does not quote it.
    pub fn parse(text: &str) -> Result<PasswordHash, String> {
        let parts: Vec<&str> = text.split('$').collect();
        let sha512 = |usage| Scheme { function: Function::Sha512, usage };
        let (scheme, encoding, salt, digest) = match parts[..] {
            ["", "6", salt, digest] => (sha512(Usage::SaltLast), BASE64, salt, digest),
            ["", "7", count, salt, digest] => {
                (sha512(Usage::Pbkdf2(iterations(count)?)), BASE64, salt, digest)
            }
            ["", "hex", scheme, salt, digest] => (scheme.parse()?, HEXLOWER_PERMISSIVE, salt, digest),
            ["", "2a" | "2b" | "2y", ..] => {
                let cost = text.parse::<bcrypt::HashParts>().map_err(|_| DAMAGED)?.get_cost();
                if !(4..=BCRYPT_COST_MAX).contains(&cost) {
                    return Err(format!("the cost of a bcrypt hash must be from 4 to {BCRYPT_COST_MAX}"));
                }
                return Ok(PasswordHash(Form::Bcrypt(text.to_owned())));
            }
            ["", "argon2id", ..] => {
                return Err(
                    "Argon2 hashes are not supported; use mosquitto_passwd -H sha512-pbkdf2".to_owned()
                );
            }
            _ => return Err(DAMAGED.to_owned()),
        };
        let decode = |part: &str| encoding.decode(part.as_bytes()).map_err(|_| DAMAGED);
        let (salt, digest) = (decode(salt)?, decode(digest)?);
        let fits = match scheme.usage {
            Usage::Pbkdf2(_) => (KEY_BYTES_MIN..=BYTES_MAX).contains(&digest.len()),
            _ => digest.len() == scheme.function.digest(&[]).len(),
        };
        if !fits || salt.len() > BYTES_MAX {
            return Err(format!("the password hash or its salt has the wrong length for {scheme}"));
        }
        Ok(PasswordHash(Form::Salted { scheme, salt, digest }))
    }

    /// Returns true if this is the hash of a password. That can take a second.
    pub fn matches(&self, password: &str) -> bool {
        let password = password.as_bytes();
        let (Scheme { function, usage }, salt, expected) = match &self.0 {
            Form::Bcrypt(text) => return bcrypt::verify(password, text).is_ok_and(|is_match| is_match),
            Form::Salted { scheme, salt, digest } => (*scheme, salt.as_slice(), digest),
        };
        let input = match usage {
            Usage::Unsalted | Usage::SaltLast => [password, salt].concat(),
            Usage::SaltFirst => [salt, password].concat(),
            Usage::Pbkdf2(count) => {
                let verify = |algorithm| pbkdf2::verify(algorithm, count, salt, password, expected).is_ok();
                return function.pbkdf2().is_some_and(verify);
            }
        };
        verify_slices_are_equal(&function.digest(&input), expected).is_ok()
    }
}

impl Scheme {
    /// Returns the stored form of a hash in hexadecimal. As in EMQX, the salt is used as text, even if it looks hexadecimal.
    ///
    /// # Errors
    /// The salt contradicts the scheme.
    pub(crate) fn stored_form(self, digest: &str, salt: &str) -> Result<String, String> {
        if self.usage == Usage::Unsalted && !salt.is_empty() {
            return Err(format!(
                "the password has a salt; pass --hash {self}:prefix or --hash {self}:suffix"
            ));
        }
        Ok(format!("$hex${self}${}${}", HEXLOWER.encode(salt.as_bytes()), digest.to_ascii_lowercase()))
    }
}

impl FromStr for Scheme {
    type Err = String;

    fn from_str(text: &str) -> Result<Scheme, String> {
        let (name, usage) = match text.split(':').collect::<Vec<_>>()[..] {
            [name] | [name, "disable"] => (name, Usage::Unsalted),
            [name, "prefix"] => (name, Usage::SaltFirst),
            [name, "suffix"] => (name, Usage::SaltLast),
            ["pbkdf2", name, count] if name != "md5" => (name, Usage::Pbkdf2(iterations(count)?)),
            _ => return Err(SCHEMES.to_owned()),
        };
        let (_, function) = FUNCTIONS.into_iter().find(|(known, _)| *known == name).ok_or(SCHEMES)?;
        Ok(Scheme { function, usage })
    }
}

impl fmt::Display for Scheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, _) = FUNCTIONS[self.function as usize];
        match self.usage {
            Usage::Unsalted => f.write_str(name),
            Usage::SaltFirst => write!(f, "{name}:prefix"),
            Usage::SaltLast => write!(f, "{name}:suffix"),
            Usage::Pbkdf2(count) => write!(f, "pbkdf2:{name}:{count}"),
        }
    }
}

impl Function {
    fn digest(self, input: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Function::Md5 => return Md5::digest(input).to_vec(),
            Function::Sha1 => &digest::SHA1_FOR_LEGACY_USE_ONLY,
            Function::Sha256 => &digest::SHA256,
            Function::Sha384 => &digest::SHA384,
            Function::Sha512 => &digest::SHA512,
        };
        digest::digest(algorithm, input).as_ref().to_vec()
    }

    fn pbkdf2(self) -> Option<pbkdf2::Algorithm> {
        match self {
            Function::Md5 => None,
            Function::Sha1 => Some(pbkdf2::PBKDF2_HMAC_SHA1),
            Function::Sha256 => Some(pbkdf2::PBKDF2_HMAC_SHA256),
            Function::Sha384 => Some(pbkdf2::PBKDF2_HMAC_SHA384),
            Function::Sha512 => Some(pbkdf2::PBKDF2_HMAC_SHA512),
        }
    }
}

fn iterations(text: &str) -> Result<NonZeroU32, String> {
    let count = text.parse().ok().filter(|count: &NonZeroU32| count.get() <= ITERATIONS_MAX);
    count.ok_or_else(|| format!("the number of PBKDF2 iterations must be from 1 to {ITERATIONS_MAX}"))
}
