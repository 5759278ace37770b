//! `banyan ctl device import`: adds the devices in a file to the registry.

use crate::{
    CtlError, NodeArguments,
    output::Output,
    progress::Progress,
    registry::{self, failed},
};
use banyan_model::Scl;
use banyan_program::output::note;
use banyan_proto::v1::{DeviceValue, PutMode};
use banyan_registry::{
    Protocol,
    import::{self, Encoding, NewDevice, Options, RejectedLine, Summary},
    password_hash::Scheme,
    secrets, show, values,
};
use clap::Args;
use std::{
    collections::HashMap,
    fs::{self, OpenOptions},
    io::{self, Read, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};
use zeroize::Zeroizing;

/// The heading of the file with generated secrets, which can be imported itself.
const HEADING: &str = "name,user,password,key_hex\n";

#[derive(Args, Debug)]
pub(crate) struct Import {
    /// CSV file with a column `name`, the credentials file of an edge, Mosquitto's password file, or the user file of
    /// EMQX. `-` is standard input
    file: PathBuf,
    /// tr069, oma-dm, lwm2m, mqtt, coap or http, for the devices that have no protocol in the file
    #[arg(long)]
    protocol: Option<Protocol>,
    /// A label for all devices; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = values::parse)]
    label: Vec<DeviceValue>,
    /// The meaning of a column, such as 'Serial Number=name', 'PSK=key_hex' or 'PPPoE Password=secret:pppoe'; can be repeated
    #[arg(long, value_name = "HEADING=FIELD", value_parser = values::parse)]
    column: Vec<DeviceValue>,
    /// Text encoding, if it is not UTF-8, UTF-16 or Western European: windows-1251, shift_jis
    #[arg(long, value_name = "NAME", value_parser = import::parse_encoding)]
    encoding: Option<&'static Encoding>,
    /// How EMQX has hashed the passwords, unless with bcrypt: sha256:suffix, sha512:prefix, md5, pbkdf2:sha256:4096
    #[arg(long, value_name = "SCHEME")]
    hash: Option<Scheme>,
    /// The user and the password are the vendor's common login. A TR-069 device can use it with its serial number until it has
    /// received and used its own password
    #[arg(long)]
    enroll: bool,
    /// Replace the credentials of devices that already have others
    #[arg(long)]
    rotate: bool,
    /// Generate secrets for the devices that have none in the file, and write them here. A repeated import reuses them
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Report what would happen, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    node: NodeArguments,
}

pub(super) async fn import(import: Import, output: Output) -> Result<(), CtlError> {
    let Import { file: path, protocol, label, column, encoding, hash, enroll, rotate, out, dry_run, node } =
        import;
    let mut bytes = Zeroizing::new(Vec::new());
    let read = if path == Path::new("-") {
        io::stdin().read_to_end(&mut bytes)
    } else {
        fs::File::open(&path).and_then(|mut open| open.read_to_end(&mut bytes))
    };
    read.map_err(|source| CtlError::File { file: path.clone(), source })?;
    let (tree, registry) = registry::open(&node).await?;
    registry.check_in_use().map_err(failed)?;
    let mut options = Options::default();
    (options.protocol, options.labels, options.columns) = (protocol, label, column);
    options.encoding = encoding;
    options.hash = hash;
    options.enrolls = enroll;
    let mut file = import::read(&bytes, &options, &tree.scl).map_err(|why| unusable(&path, &why))?;
    drop(bytes);
    if let Some(out) = &out {
        generate(&mut file.devices, out, &tree.scl, dry_run)?;
    }
    let mode = if rotate { PutMode::ImportRotating } else { PutMode::Import };
    let origin = path.file_name().unwrap_or_default().to_string_lossy();
    let mut progress = Progress::of_steps(format!("importing {origin}"), file.devices.len() as u64);
    let summary =
        registry.import(file, &origin, (mode, dry_run), |count| progress.advance(count as u64)).await;
    drop(progress);
    let summary = summary.map_err(failed)?;
    output.print(summary.to_json(), || {
        summary.notes.iter().for_each(note);
        shown(&summary, dry_run)
    })?;
    match summary.rejected.len() {
        0 => Ok(()),
        count => Err(unusable(
            &path,
            &format!("rejected lines: {count}; the file can be imported again after they are corrected"),
        )),
    }
}

fn unusable(file: &Path, why: &str) -> CtlError {
    CtlError::NotPlaced(format!("{}: {why}", file.display()))
}

fn shown(
    Summary { added, changed, unchanged, ignored_facts, rejected, .. }: &Summary,
    is_dry_run: bool,
) -> String {
    let line = |RejectedLine { line, name, reason, .. }: &RejectedLine| {
        let name = if name.is_empty() { String::new() } else { format!(" ({})", values::printable(name)) };
        format!("line {line}{name}: {reason}\n")
    };
    let lines: String = rejected.iter().map(line).collect();
    let prefix = if is_dry_run { "dry run: " } else { "" };
    let ignored =
        if *ignored_facts > 0 { format!("; {ignored_facts} with ignored facts") } else { String::new() };
    format!(
        "{lines}{prefix}{added} added, {changed} changed, {unchanged} unchanged, {} rejected{ignored}\n",
        rejected.len()
    )
}

/// Gives the devices without credentials a secret: the one in `out`, or a new one that is appended to it. The file is on
/// disk before the cluster has any of them, so an interrupted import loses none.
fn generate(devices: &mut [NewDevice], out: &Path, scl: &Scl, is_dry_run: bool) -> Result<(), CtlError> {
    let io_error = |source| CtlError::File { file: out.to_owned(), source };
    let earlier = Zeroizing::new(match fs::read(out) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => read.map_err(io_error)?,
    });
    let mut known = HashMap::new();
    if !earlier.is_empty() && *earlier != HEADING.as_bytes() {
        let mut options = Options::default();
        options.protocol = Some(Protocol::Mqtt);
        let is_whole = earlier.starts_with(HEADING.as_bytes()) && earlier.ends_with(b"\n");
        let file =
            import::read(&earlier, &options, scl).ok().filter(|file| is_whole && file.rejected.is_empty());
        let file =
            file.ok_or_else(|| unusable(out, "exists, and is not the complete output of an earlier import"))?;
        known.extend(file.devices.into_iter().filter_map(|device| Some((device.name, device.secret?))));
    }
    let mut text = Zeroizing::new(if earlier.is_empty() { HEADING.to_owned() } else { String::new() });
    for device in devices.iter_mut().filter(|device| device.lacks_credentials()) {
        device.secret = known.remove(&device.name);
        if device.secret.is_none() {
            let secret = device.secret.insert(secrets::generate().map_err(|_| CtlError::Random)?);
            let user = if device.logins.user.is_empty() { &device.name } else { &device.logins.user };
            let names = show::csv_line([device.name.as_str(), user]);
            text.push_str(&format!("{},{1},{1}\n", names.trim_end(), secret.password));
        }
    }
    if is_dry_run {
        return Ok(());
    }
    let mut file = OpenOptions::new().append(true).create(true).mode(0o600).open(out).map_err(io_error)?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(io_error)
}
