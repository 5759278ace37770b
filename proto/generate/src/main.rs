//! Generates the Rust code for `proto/banyan/v1/*.proto` in `proto/src/generated`. Run `cargo proto` after every change
//! to a message. The output is checked in, so that ordinary builds do not compile a generator. `protoc` is not needed.

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

use prost::Message;
use xxhash_rust::xxh3::xxh3_64;

/// Messages that hold secrets. Their `Debug` is written by hand.
const SECRETS: [&str; 11] = [
    "ResolvedKey", "Bootstrap", "OpenConnection", "ProvisionedKey", "RotatedKey", "DeviceSecret", "AccountSecret", "DeviceValue",
    "OpenedSecrets", "OpenedValue", "DtlsSecrets",
];

fn main() -> Result<(), Box<dyn Error>> {
    let package = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let sources = package.join("banyan/v1");
    let generated = package.join("src/generated");
    fs::create_dir_all(&generated)?;
    let descriptors = protox::compile(files(&sources)?, [&package])?;

    // For tests that iterate over all messages.
    let messages = descriptors.file.iter().flat_map(|file| &file.message_type).map(|message| message.name());
    let entries: String = messages.map(|name| format!("    (\"{name}\", again::<v1::{name}>),\n")).collect();
    let table = format!("// Written by `cargo proto`.\nconst MESSAGES: &[(&str, Again)] = &[\n{entries}];\n");
    fs::write(generated.join("messages.rs"), table)?;
    let mut without_comments = descriptors.clone();
    without_comments.file.iter_mut().for_each(|file| file.source_code_info = None);
    fs::write(generated.join("descriptors.bin"), without_comments.encode_to_vec())?;

    // Box the rare, large variants so that they do not enlarge every response.
    let mut builder =
        tonic_prost_build::configure().out_dir(&generated).bytes(".").boxed("banyan.v1.Answer.what.keys").boxed("banyan.v1.Answer.what.device");
    builder = builder.boxed("banyan.v1.BrokerOperation.kind.connect").boxed("banyan.v1.BrokerResult.connected");
    builder = builder.boxed("banyan.v1.BrokerOperation.kind.publish").boxed("banyan.v1.MqttSave.progress");
    builder = builder.boxed("banyan.v1.MqttDisconnect.progress").boxed("banyan.v1.Internal.kind.fleet");
    builder = builder.boxed("banyan.v1.Answer.what.fleet").boxed("banyan.v1.Answer.what.discovery_page");
    builder = builder.boxed("banyan.v1.Internal.kind.paged_discovery").boxed("banyan.v1.RegistryOperation.kind.restore");
    builder = builder.boxed("banyan.v1.Command.operation.registry").boxed("banyan.v1.Submission.actor");
    builder = builder.boxed("banyan.v1.RegistryOperation.kind.put").boxed("banyan.v1.RegistryResponse.kind.device");
    builder = builder.boxed("banyan.v1.RegistryResponse.kind.account").boxed("banyan.v1.Command.operation.restore");
    builder = builder.boxed("banyan.v1.RegistryOperation.kind.campaign").boxed("banyan.v1.RegistryOperation.kind.dtls");
    builder = builder.boxed("banyan.v1.DeviceValue.sealed");
    for secret in SECRETS {
        builder = builder.skip_debug([format!("banyan.v1.{secret}")]);
    }
    builder.compile_fds(descriptors)?;

    // A test uses these digests to detect stale generated code.
    let digests = generated.join("digests.txt");
    let mut lines = String::new();
    for file in files(&sources)?.into_iter().chain(files(&generated)?).filter(|file| *file != digests) {
        let name = file.strip_prefix(&package)?.display().to_string();
        lines.push_str(&format!("{:016x} {name}\n", xxh3_64(&fs::read(&file)?)));
    }
    fs::write(digests, lines)?;
    Ok(())
}

fn files(dir: &Path) -> Result<Vec<PathBuf>, std::io::Error> {
    let mut files = fs::read_dir(dir)?
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<Result<Vec<PathBuf>, _>>()?;
    files.sort();
    Ok(files)
}
