//! `banyan ctl device add` and `remove`: the devices that may log in (decision 55).
//!
//! A device gets a root key like any M2M node, and its password is made from that. The key itself is not kept anywhere else.

use crate::{
    CtlError, NodeArguments,
    keys::{self, SOURCE},
    output::Output,
    tree::Tree,
};
use aws_lc_rs::{digest, rand};
use banyan_binding::identity::{certificate_alias, device_password};
use banyan_model::{
    Body, Method, Path as ResourcePath, Representation, ResourceType, Value,
    security::{KEY_OCTETS, M2mNodeId},
};
use banyan_program::clock;
use banyan_proto::v1::{
    ImportKeys, ProvisionedKey, RevokeKeys, keys_answer::Kind as Answer, keys_question::Kind as Question,
};
use clap::{Args, ValueEnum};
use serde_json::json;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

#[derive(Args, Debug)]
pub(crate) struct Add {
    /// The id of its scl
    scl: String,
    /// The name with which it logs in; of a device with OMA DM its id, such as IMEI:493005100592800. Default: the id of its scl
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// The commonName of its certificate, if it has one
    #[arg(long, value_name = "NAME")]
    common_name: Option<String>,
    /// Its protocol
    #[arg(long, value_enum, default_value_t = Protocol::Tr069)]
    protocol: Protocol,
    /// File for the password; must not exist, only its owner may read it. `-` is standard output
    #[arg(long, default_value = "-", value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    node: NodeArguments,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Protocol {
    Tr069,
    OmaDm,
    /// The user is its identity for DTLS, and the password its key in hexadecimal digits
    Lwm2m,
}

impl Protocol {
    /// Returns the value of mgmtProtocolType.
    fn name(self) -> &'static str {
        match self {
            Protocol::Tr069 => "BBF_TR069",
            // ETSI M2M does not know LwM2M.
            Protocol::OmaDm | Protocol::Lwm2m => "OMA_DM",
        }
    }
}

pub(super) async fn add(add: Add, output: Output) -> Result<(), CtlError> {
    let Add { scl, user, common_name, protocol, out, node } = add;
    let user = user.unwrap_or_else(|| scl.clone());
    // The file comes first: without a place for the password, none is made.
    let file = if out == Path::new("-") { None } else { Some(keys::create(&out)?) };
    let creation = async {
        let is_new = create_scl(&scl, protocol, &node).await?;
        let aliases = [Some(scl.clone()), Some(user.clone()), common_name.as_deref().map(certificate_alias)];
        Ok((is_new, create_password(&scl, aliases.into_iter().flatten().collect(), &node).await?))
    };
    let (is_new, password) = match creation.await {
        Ok(result) => result,
        Err(error) => {
            if file.is_some() {
                std::fs::remove_file(&out).map_err(|source| CtlError::File { file: out.clone(), source })?;
            }
            return Err(error);
        }
    };
    let password_text = match file {
        Some(file) => {
            keys::write(file, &out, &format!("{}\n", *password))?;
            format!("in {}", out.display())
        }
        None => password.to_string(),
    };
    let mut result = json!({ "scl": scl, "user": user, "created_scl": is_new });
    if out == Path::new("-") {
        result["password"] = json!(*password);
    }
    output.print(result, || {
        let scl = if is_new { "created" } else { "was there" };
        format!("scl       {scl}\nuser      {user}\npassword  {password_text}\n")
    })
}

/// Creates the scl of a device; returns false if there is one.
async fn create_scl(id: &str, protocol: Protocol, node: &NodeArguments) -> Result<bool, CtlError> {
    let tree = Tree::open(node).await?;
    let scls = ResourcePath::scl_base().child("scls");
    if tree.retrieve(&scls.child(id)).await?.is_some() {
        return Ok(false);
    }
    let mut scl = Representation::new(ResourceType::Scl);
    let texts = [
        ("sclId", id),
        // The device has no resources of its own.
        ("link", &format!("http://{id}.invalid/m2m")),
        ("mgmtProtocolType", protocol.name()),
        ("sclType", "GSCL"),
    ];
    for (name, text) in texts {
        scl.set(name, Value::Text(text.to_owned()));
    }
    tree.ask(Method::Create, &scls, Body::Representation(scl)).await.map(|_| true)
}

/// Creates a root key for a device and returns the password that is made from it.
async fn create_password(
    scl: &str,
    alias: Vec<String>,
    node: &NodeArguments,
) -> Result<Zeroizing<String>, CtlError> {
    let mut key = Zeroizing::new([0; KEY_OCTETS]);
    rand::fill(key.as_mut()).map_err(|_| CtlError::Random)?;
    let seconds = clock::since_1970().as_secs();
    let provisioned = ProvisionedKey {
        node: m2m_node(scl).0.to_vec().into(),
        // The key with the highest index counts.
        index: u32::try_from(seconds).unwrap_or(u32::MAX),
        kmr: key.to_vec().into(),
        expires_ms: 0,
        scl_id: Some(scl.to_owned()),
        alias,
    };
    let import = ImportKeys { keys: vec![provisioned], source: SOURCE.to_owned() };
    let refused = match node.keys(Question::Import(import)).await? {
        Some(Answer::Imported(imported)) => imported.refused.into_iter().next().unwrap_or_default(),
        _ => return Err(node.unexpected()),
    };
    match refused.as_str() {
        "" => Ok(Zeroizing::new(device_password(key.as_slice()))),
        why => Err(CtlError::NotPlaced(why.to_owned())),
    }
}

pub(super) async fn remove(scl: &str, node: &NodeArguments, output: Output) -> Result<(), CtlError> {
    let revoke = RevokeKeys { node: m2m_node(scl).0.to_vec().into(), index: None, source: SOURCE.to_owned() };
    match node.keys(Question::Revoke(revoke)).await? {
        None => output.print(json!({ "removed": scl }), || format!("{scl} cannot log in any more\n")),
        Some(_) => Err(node.unexpected()),
    }
}

/// Returns the id of a device's M2M node, which follows from that of its scl.
fn m2m_node(scl: &str) -> M2mNodeId {
    let digest = digest::digest(&digest::SHA256, format!("managed device {scl}").as_bytes());
    let mut node = [0; 16];
    node.copy_from_slice(&digest.as_ref()[..16]);
    M2mNodeId(node)
}
