//! `banyan ctl token`: the bearer tokens of applications.
//!
//! A token is generated locally and shown once. The cluster receives only its SHA-256 and cannot show the token again.

use crate::{
    CtlError, NodeArguments,
    keys::{self, SOURCE, write},
    output::Output,
    table,
};
use aws_lc_rs::{digest, rand};
use banyan_model::{
    Path as ResourcePath,
    security::{KEY_OCTETS, TOKEN_PREFIX},
};
use banyan_proto::v1::{
    CreateToken, ListTokens, ListedToken, RevokeToken, keys_answer::Kind as Answer,
    keys_question::Kind as Question,
};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use clap::Subcommand;
use data_encoding::HEXLOWER;
use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
    time::Duration,
};
use zeroize::Zeroizing;

/// Number of tokens per response.
const PAGE: u32 = 500;

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Create a token for an application; the token is shown only once
    Create {
        /// Application ID, or any requestingEntity as a URI or a path that includes sclBase
        #[arg(long = "for", value_name = "APPLICATION")]
        entity: String,
        /// Lifetime of the token: a number followed by `m`, `h` or `d`. If omitted, the token is valid until revoked
        #[arg(long, value_parser = lifetime, value_name = "TIME")]
        expires: Option<Duration>,
        /// Label that identifies the token in `list` and `revoke`
        #[arg(long, default_value = "", value_name = "TEXT")]
        label: String,
        /// File to write the token to, readable only by its owner; must not exist. `-` is standard output
        #[arg(long, default_value = "-", value_name = "FILE")]
        out: PathBuf,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// List all tokens by their digests
    List {
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Revoke a token; every edge rejects it within a second
    Revoke {
        /// The token's label, or at least 8 digits of its digest as shown by `list`; must match exactly one token
        token: String,
        #[command(flatten)]
        node: NodeArguments,
    },
}

fn lifetime(text: &str) -> Result<Duration, &'static str> {
    const WRONG: &str = "must be a positive number followed by m, h or d, such as 90d";
    let seconds = match text.as_bytes().last() {
        Some(b'm') => 60,
        Some(b'h') => 3_600,
        Some(b'd') => 86_400,
        _ => return Err(WRONG),
    };
    let number: u64 = text[..text.len() - 1].parse().map_err(|_| WRONG)?;
    let whole = number.checked_mul(seconds).filter(|whole| *whole > 0);
    whole.map(Duration::from_secs).ok_or(WRONG)
}

pub(crate) async fn run(command: Command, output: Output) -> Result<(), CtlError> {
    match command {
        Command::Create { entity, expires, label, out, node } => {
            make(entity, expires, label, &out, &node, output).await
        }
        Command::List { node } => {
            let tokens = all(&node).await?;
            let json: Vec<_> = tokens.iter().map(json).collect();
            output.print(json, || table::tokens(&tokens))
        }
        Command::Revoke { token, node } => {
            let revoked = revoke(token, &node).await?;
            output.print(serde_json::json!({ "revoked": json(&revoked) }), || {
                format!("{}revoked\n", table::tokens(std::slice::from_ref(&revoked)))
            })
        }
    }
}

fn json(token: &ListedToken) -> serde_json::Value {
    let record = token.record.clone().unwrap_or_default();
    serde_json::json!({
        "digest": HEXLOWER.encode(&token.digest),
        "for": record.entity,
        "label": record.label,
        "made": table::moment(record.created_ms),
        "expires": table::moment(record.expires_ms),
        "by": record.created_by,
    })
}

async fn make(
    entity: String,
    expires: Option<Duration>,
    label: String,
    out: &Path,
    node: &NodeArguments,
    output: Output,
) -> Result<(), CtlError> {
    let entity = absolute(entity, node).await?;
    // Create the file first, so that no token is issued that cannot be saved.
    let to_stdout = out == Path::new("-");
    let file = if to_stdout { None } else { Some(keys::create(out)?) };
    let (token, listed) = match create(entity, expires, label, node).await {
        Ok(token) => token,
        Err(error) => {
            if file.is_some() {
                fs::remove_file(out).map_err(|source| CtlError::File { file: out.to_owned(), source })?;
            }
            return Err(error);
        }
    };
    match file {
        Some(file) => {
            write(file, out, &token)?;
            let created = serde_json::json!({ "created": json(&listed), "file": out.to_string_lossy() });
            output.print(created, || {
                format!("{}wrote the token to {}\n", table::tokens(&[listed]), out.display())
            })
        }
        None => {
            // Only the token goes to standard output, in every format, so that scripts can capture it.
            let mut notes = io::stderr();
            let noted = writeln!(notes, "{}token (shown only once):", table::tokens(&[listed]));
            let printed = noted.and_then(|()| io::stdout().write_all(token.as_bytes()));
            printed.map_err(|source| CtlError::File { file: out.to_owned(), source })
        }
    }
}

/// Converts an application ID to a requestingEntity, using the sclBase path that the node reports.
pub(crate) async fn absolute(entity: String, node: &NodeArguments) -> Result<String, CtlError> {
    if entity.contains('/') {
        return Ok(entity);
    }
    let path = ResourcePath::scl_base().child("applications").child(entity);
    Ok(node.scl().await?.address(&path))
}

/// Creates a token. Returns the token with a trailing newline, and the cluster's record of it.
pub(crate) async fn create(
    entity: String,
    expires: Option<Duration>,
    label: String,
    node: &NodeArguments,
) -> Result<(Zeroizing<String>, ListedToken), CtlError> {
    let token = draw()?;
    let create = CreateToken {
        digest: digest::digest(&digest::SHA256, token.as_bytes()).as_ref().to_vec().into(),
        entity,
        label,
        lifetime_ms: expires.map_or(0, |span| u64::try_from(span.as_millis()).unwrap_or(u64::MAX)),
        source: SOURCE.to_owned(),
    };
    match node.keys(Question::CreateToken(create)).await? {
        Some(Answer::TokenMade(listed)) => Ok((Zeroizing::new(format!("{}\n", *token)), listed)),
        _ => Err(node.unexpected()),
    }
}

/// Revokes the token identified by its label or by digits of its digest.
pub(crate) async fn revoke(named: String, node: &NodeArguments) -> Result<ListedToken, CtlError> {
    let revoke = RevokeToken { named, source: SOURCE.to_owned() };
    match node.keys(Question::RevokeToken(revoke)).await? {
        Some(Answer::TokenRevoked(revoked)) => Ok(revoked),
        _ => Err(node.unexpected()),
    }
}

/// Generates a token.
pub(crate) fn draw() -> Result<Zeroizing<String>, CtlError> {
    let mut bytes = Zeroizing::new([0; KEY_OCTETS]);
    rand::fill(bytes.as_mut()).map_err(|_| CtlError::Random)?;
    let mut token = Zeroizing::new(String::with_capacity(64));
    token.push_str(TOKEN_PREFIX);
    BASE64_URL_SAFE_NO_PAD.encode_string(bytes.as_ref(), &mut token);
    Ok(token)
}

async fn all(node: &NodeArguments) -> Result<Vec<ListedToken>, CtlError> {
    let mut tokens: Vec<ListedToken> = Vec::new();
    loop {
        let after = tokens.last().map(|last| last.digest.clone()).unwrap_or_default();
        let list = ListTokens { after, limit: PAGE };
        let Some(Answer::TokensListed(page)) = node.keys(Question::ListTokens(list)).await? else {
            return Err(node.unexpected());
        };
        let is_last = !page.more || page.tokens.is_empty();
        tokens.extend(page.tokens);
        if is_last {
            return Ok(tokens);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lifetime_has_a_unit() {
        let days = |days: u64| Ok(Duration::from_secs(days * 86_400));
        assert_eq!(lifetime("90d"), days(90));
        assert_eq!(lifetime("48h"), days(2));
        assert_eq!(lifetime("1440m"), days(1));
        for wrong in ["", "d", "0d", "90", "-1d", "1.5h", "9é", "213503982334602d"] {
            assert!(lifetime(wrong).is_err(), "{wrong}");
        }
    }
}
