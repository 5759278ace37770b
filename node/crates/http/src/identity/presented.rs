//! The credential of a request, for the stores that an [`Identity`](super::Identity) can only query asynchronously.

use super::{Authorization, Claims, Digest, Secret, authorization, token};
use banyan_net::{Peer, percent, tls::certificate};

/// The credential that decides who sent a request: its Authorization header, or else its client certificate.
#[derive(Debug)]
#[non_exhaustive]
pub enum Presented {
    /// HTTP Basic.
    Password {
        /// The user as it was sent, followed by its decoded form if it may be percent-encoded.
        users: Vec<String>,
        /// The password.
        password: Secret,
    },
    /// A bearer token.
    Token {
        /// The token.
        token: Secret,
        /// Its SHA-256.
        digest: Digest,
    },
    /// The commonName of a certificate that the listener has verified.
    Certificate(String),
}

impl Presented {
    /// Returns `None` if the request has no credential, or a malformed one.
    pub fn of(peer: &Peer, claims: &Claims<'_>) -> Option<Presented> {
        Some(match authorization(claims).ok()? {
            Some(Authorization::Basic { user, password }) => {
                let decoded = percent::decode(&user, false).filter(|decoded| *decoded != user);
                Presented::Password {
                    users: [user].into_iter().chain(decoded).collect(),
                    password: Secret(password),
                }
            }
            Some(Authorization::Bearer(text)) => {
                Presented::Token { token: Secret(text.to_owned()), digest: token::sha256(text.as_bytes()) }
            }
            Some(Authorization::Other) => return None,
            None => Presented::Certificate(certificate::common_name(peer.certificates.first()?).ok()??),
        })
    }
}
