//! `banyan ctl keys`: the root keys of M2M nodes.
//!
//! Secrets pass through this module in only two directions: from a sealed file into the cluster, and from the cluster
//! into a file that only its owner can read. A secret is printed only if the operator chooses standard output as the
//! destination.

use crate::{
    CtlError, NodeArguments,
    output::Output,
    sealed::{self, Keys},
    table,
};
use banyan_model::security::M2mNodeId;
use banyan_proto::v1::{
    ImportKeys, ListKeys, ListedNode, RevokeKeys, RotateKey, keys_answer::Kind as Answer,
    keys_question::Kind as Question,
};
use clap::Subcommand;
use data_encoding::HEXLOWER;
use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};
use zeroize::Zeroizing;

/// Number of keys per request. Each key is synced to the audit log twice, and the request must finish within a minute.
const BATCH: usize = 200;
/// Number of M2M nodes per response.
const PAGE: u32 = 500;
/// The request source recorded in the audit log.
pub(crate) const SOURCE: &str = "ctl";

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Import the keys from a sealed file. Existing keys are kept; exits with 1 if any key is rejected
    Import {
        /// Sealed file, created by `banyan ctl keys seal`
        file: PathBuf,
        /// File with the transfer key: 32 bytes in hexadecimal or Base64
        #[arg(long, value_name = "FILE")]
        transfer_key: PathBuf,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Encrypt a key file for transport. The file has one JSON object per line, with node, index, kmr, and optionally
    /// expires, scl_id, alias
    Seal {
        /// File with the plaintext keys
        plain: PathBuf,
        /// Sealed file to write; must not exist
        out: PathBuf,
        /// File with the transfer key: 32 bytes in hexadecimal or Base64
        #[arg(long, value_name = "FILE")]
        transfer_key: PathBuf,
    },
    /// List all M2M nodes that have keys
    List {
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Show the keys and service connections of an M2M node
    Show {
        /// ID of the M2M node, 32 hexadecimal digits
        #[arg(value_parser = m2m_node)]
        m2m_node: M2mNodeId,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Create a new root key to install on an M2M node. Its first use retires the older keys
    Rotate {
        /// ID of the M2M node, 32 hexadecimal digits
        #[arg(value_parser = m2m_node)]
        m2m_node: M2mNodeId,
        /// File to write the key to, readable only by its owner; must not exist. `-` is standard output
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Revoke one or all root keys of an M2M node, and close every session that uses them
    Revoke {
        /// ID of the M2M node, 32 hexadecimal digits
        #[arg(value_parser = m2m_node)]
        m2m_node: M2mNodeId,
        /// Index of the root key. If omitted, all keys are revoked, and the M2M node cannot bootstrap until a key is
        /// imported for it
        #[arg(long, value_name = "INDEX")]
        index: Option<u32>,
        #[command(flatten)]
        node: NodeArguments,
    },
}

fn m2m_node(text: &str) -> Result<M2mNodeId, &'static str> {
    M2mNodeId::parse(text).ok_or("must be 32 hexadecimal digits")
}

pub(crate) async fn run(command: Command, output: Output) -> Result<(), CtlError> {
    match command {
        Command::Seal { plain, out, transfer_key } => seal(&plain, &out, &transfer_key, output),
        Command::Import { file, transfer_key, node } => import(&file, &transfer_key, &node, output).await,
        Command::List { node } => {
            let nodes = all(&node).await?;
            let json: Vec<_> = nodes.iter().map(json).collect();
            output.print(json, || table::keys(&nodes))
        }
        Command::Show { m2m_node, node } => {
            let list = ListKeys { only: octets(m2m_node), limit: 1, ..ListKeys::default() };
            match node.keys(Question::List(list)).await? {
                Some(Answer::Listed(listed)) => match listed.nodes.first() {
                    Some(listed) => output.print(json(listed), || table::keys_of(listed)),
                    None => Err(CtlError::NoSuchNode(m2m_node.to_string())),
                },
                _ => Err(node.unexpected()),
            }
        }
        Command::Rotate { m2m_node, out, node } => rotate(m2m_node, &out, &node, output).await,
        Command::Revoke { m2m_node, index, node } => {
            let revoke = RevokeKeys { node: octets(m2m_node), index, source: SOURCE.to_owned() };
            match node.keys(Question::Revoke(revoke)).await? {
                None => output.print(
                    serde_json::json!({ "revoked": { "node": m2m_node.to_string(), "index": index } }),
                    || "revoked\n".to_owned(),
                ),
                Some(_) => Err(node.unexpected()),
            }
        }
    }
}

fn json(node: &ListedNode) -> serde_json::Value {
    let kmrs = node.kmrs.iter().map(|kmr| {
        serde_json::json!({
            "index": kmr.index,
            "state": table::state(kmr),
            "made": table::moment(kmr.created_ms),
            "expires": table::moment(kmr.expires_ms),
            "by": kmr.created_by,
        })
    });
    let connections = node.connections.iter().map(|connection| {
        serde_json::json!({
            "connection": format!("{:016x}", connection.connection),
            "root_key": connection.kmr_index,
            "made": table::moment(connection.created_ms),
            "expires": table::moment(connection.expires_ms),
        })
    });
    serde_json::json!({
        "node": HEXLOWER.encode(&node.node),
        "scl": node.scl_id,
        "alias": node.alias,
        "barred": node.barred,
        "root_keys": kmrs.collect::<Vec<_>>(),
        "connections": connections.collect::<Vec<_>>(),
    })
}

fn octets(node: M2mNodeId) -> bytes::Bytes {
    node.0.to_vec().into()
}

pub(crate) fn read(file: &Path) -> Result<Zeroizing<String>, CtlError> {
    let text = fs::read_to_string(file);
    text.map(Zeroizing::new).map_err(|source| CtlError::File { file: file.to_owned(), source })
}

fn transfer_key(file: &Path) -> Result<sealed::Secret, CtlError> {
    let key = sealed::transfer_key(&read(file)?);
    key.map_err(|source| CtlError::Keys { file: file.to_owned(), source })
}

/// Creates a file that only its owner may read; fails if it exists.
pub(crate) fn create(file: &Path) -> Result<fs::File, CtlError> {
    let result = OpenOptions::new().write(true).create_new(true).mode(0o600).open(file);
    result.map_err(|source| CtlError::File { file: file.to_owned(), source })
}

pub(crate) fn write(mut to: fs::File, file: &Path, text: &str) -> Result<(), CtlError> {
    let result = to.write_all(text.as_bytes()).and_then(|()| to.sync_all());
    result.map_err(|source| CtlError::File { file: file.to_owned(), source })
}

fn seal(plain: &Path, out: &Path, key: &Path, output: Output) -> Result<(), CtlError> {
    let key = transfer_key(key)?;
    let lines = read(plain)?;
    let unusable = |source| CtlError::Keys { file: plain.to_owned(), source };
    let count = Keys::read(&lines).map_err(unusable)?.0.len();
    let sealed = sealed::seal(&lines, &key).map_err(unusable)?;
    write(create(out)?, out, &sealed)?;
    let json = serde_json::json!({ "sealed": count, "file": out.to_string_lossy() });
    output.print(json, || format!("sealed {count} keys in {}\n", out.display()))
}

async fn import(file: &Path, key: &Path, node: &NodeArguments, output: Output) -> Result<(), CtlError> {
    let key = transfer_key(key)?;
    let unusable = |source| CtlError::Keys { file: file.to_owned(), source };
    let lines = sealed::open(&read(file)?, &key).map_err(unusable)?;
    let keys = Keys::read(&lines).map_err(unusable)?;
    let mut refused = Vec::new();
    for batch in keys.0.chunks(BATCH) {
        let batch_keys = batch.iter().map(|(_, key)| key.clone()).collect();
        let refusals = match node
            .keys(Question::Import(ImportKeys { keys: batch_keys, source: SOURCE.to_owned() }))
            .await?
        {
            Some(Answer::Imported(imported)) if imported.refused.len() == batch.len() => imported.refused,
            _ => return Err(node.unexpected()),
        };
        let refused_keys = batch.iter().zip(refusals).filter(|(_, why)| !why.is_empty());
        refused.extend(refused_keys.map(|((line, key), why)| table::RefusedKey {
            line: *line,
            node: HEXLOWER.encode(&key.node),
            index: key.index,
            why,
        }));
    }
    let imported = keys.0.len() - refused.len();
    let rejected: Vec<_> = refused
        .iter()
        .map(|key| serde_json::json!({ "line": key.line, "node": key.node, "index": key.index, "reason": key.why }))
        .collect();
    output.print(serde_json::json!({ "imported": imported, "rejected": rejected }), || {
        let sum = format!("{imported} imported, {} rejected\n", refused.len());
        if refused.is_empty() { sum } else { sum + &table::rejected_keys(&refused) }
    })?;
    if refused.is_empty() { Ok(()) } else { Err(CtlError::NotTaken(refused.len())) }
}

pub(crate) async fn all(node: &NodeArguments) -> Result<Vec<ListedNode>, CtlError> {
    let mut nodes: Vec<ListedNode> = Vec::new();
    loop {
        let after = nodes.last().map(|last| last.node.clone()).unwrap_or_default();
        let list = ListKeys { after, limit: PAGE, ..ListKeys::default() };
        let Some(Answer::Listed(page)) = node.keys(Question::List(list)).await? else {
            return Err(node.unexpected());
        };
        let is_last = !page.more || page.nodes.is_empty();
        nodes.extend(page.nodes);
        if is_last {
            return Ok(nodes);
        }
    }
}

async fn rotate(
    m2m_node: M2mNodeId,
    out: &Path,
    node: &NodeArguments,
    output: Output,
) -> Result<(), CtlError> {
    // Create the file first, so that no key is issued that cannot be saved.
    let to_stdout = out == Path::new("-");
    let file = if to_stdout { None } else { Some(create(out)?) };
    let rotated = rotated(m2m_node, node).await;
    let (line, index) = match rotated {
        Ok(rotated) => rotated,
        Err(error) => {
            if file.is_some() {
                fs::remove_file(out).map_err(|source| CtlError::File { file: out.to_owned(), source })?;
            }
            return Err(error);
        }
    };
    match file {
        Some(file) => {
            write(file, out, &line)?;
            let json = serde_json::json!({ "node": m2m_node.to_string(), "index": index, "file": out.to_string_lossy() });
            output.print(json, || format!("wrote root key {index} of {m2m_node} to {}\n", out.display()))
        }
        None => {
            let printed = io::stdout().write_all(line.as_bytes());
            printed.map_err(|source| CtlError::File { file: out.to_owned(), source })
        }
    }
}

async fn rotated(m2m_node: M2mNodeId, node: &NodeArguments) -> Result<(Zeroizing<String>, u32), CtlError> {
    let rotate = RotateKey { node: octets(m2m_node), source: SOURCE.to_owned() };
    let Some(Answer::Rotated(made)) = node.keys(Question::Rotate(rotate)).await? else {
        return Err(node.unexpected());
    };
    let line = sealed::line(m2m_node, &made).ok_or_else(|| node.unexpected())?;
    let index = made.index;
    sealed::wipe(made.kmr);
    Ok((line, index))
}
