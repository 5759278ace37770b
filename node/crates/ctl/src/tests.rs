//! Tests the commands against a mock node that records its requests.

#![allow(clippy::unwrap_used)]

pub(crate) mod web;

use crate::{Arguments, CtlError, certs, run};
use banyan_proto::v1::{
    self,
    admin_server::{Admin, AdminServer},
    keys_answer::Kind as Answer,
    keys_question::Kind as Question,
};
use clap::{CommandFactory, Parser};
use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    sync::{Arc, Mutex},
};
use tempfile::TempDir;
use tokio::{io::AsyncReadExt, net::TcpListener, task::JoinHandle};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{
    Request, Response, Status,
    transport::{Certificate, Identity, Server, ServerTlsConfig},
};

const NODE: &str = "000102030405060708090a0b0c0d0e0f";

type Asked = Arc<Mutex<Vec<Question>>>;

/// Number of status requests since the last placement request.
type Looks = Arc<Mutex<Option<u32>>>;

type Pieces = tokio_stream::Iter<std::vec::IntoIter<Result<v1::CopyPiece, Status>>>;

/// A mock node that accepts every key with an index up to 5, and leads the only shard. It learns of a placement change
/// late, and then executes it.
struct Node {
    asked: Asked,
    address: String,
    looks: Looks,
}

impl Node {
    /// Returns the node's metadata epoch, and whether the shard is moving.
    fn look(&self) -> (u64, bool) {
        let mut looks = self.looks.lock().unwrap();
        let Some(looks) = &mut *looks else { return (1, false) };
        *looks += 1;
        match *looks {
            0..=2 => (1, false),
            3..=4 => (2, true),
            _ => (3, false),
        }
    }
}

#[tonic::async_trait]
impl Admin for Node {
    async fn status(&self, _: Request<v1::StatusRequest>) -> Result<Response<v1::NodeStatus>, Status> {
        let settings = v1::Settings { scl_base: "/m2m".to_owned(), ..Default::default() };
        let (epoch, moving) = self.look();
        let shard = v1::ShardInfo { shard: 1, last_slot: u64::MAX, moving, ..Default::default() };
        let leads = v1::GroupStatus { group: 1, role: "Leader".to_owned(), ..Default::default() };
        let node = v1::NodeInfo { address: self.address.clone(), ..Default::default() };
        let directory = v1::DirectoryState {
            epoch,
            members: vec![node.clone()],
            settings: Some(settings),
            shards: vec![shard],
            ..Default::default()
        };
        Ok(Response::new(v1::NodeStatus {
            node: Some(node),
            directory: Some(directory),
            groups: vec![leads],
            ..Default::default()
        }))
    }

    async fn step_down(&self, _: Request<v1::StepDownRequest>) -> Result<Response<v1::NodeStatus>, Status> {
        Err(Status::unimplemented("keys only"))
    }

    async fn place(&self, _: Request<v1::PlaceQuestion>) -> Result<Response<v1::PlaceAnswer>, Status> {
        *self.looks.lock().unwrap() = Some(0);
        Ok(Response::new(v1::PlaceAnswer { epoch: 2, ..Default::default() }))
    }

    type CopyStream = Pieces;

    async fn copy(&self, request: Request<v1::CopyRequest>) -> Result<Response<Pieces>, Status> {
        assert_eq!(request.into_inner().group, 1);
        let start = v1::CopyStart { term: 3, index: 9, bytes: 9, crc32: 0xcbf4_3926, ..Default::default() };
        let data = |text: &'static str| v1::copy_piece::Kind::Data(text.as_bytes().into());
        let kinds = [v1::copy_piece::Kind::Start(start), data("12345"), data("6789")];
        let pieces: Vec<_> = kinds.map(|kind| Ok(v1::CopyPiece { kind: Some(kind) })).into();
        Ok(Response::new(tokio_stream::iter(pieces)))
    }

    async fn usage(&self, _: Request<v1::UsageRequest>) -> Result<Response<v1::UsageResponse>, Status> {
        Err(Status::unimplemented("keys only"))
    }

    async fn stored(&self, _: Request<v1::StoredQuestion>) -> Result<Response<v1::StoredAnswer>, Status> {
        Err(Status::unimplemented("keys only"))
    }

    async fn subscriptions(
        &self,
        _: Request<v1::SubscriptionsQuestion>,
    ) -> Result<Response<v1::SubscriptionsAnswer>, Status> {
        Err(Status::unimplemented("keys only"))
    }

    async fn explain(
        &self,
        request: Request<v1::ExplainRequest>,
    ) -> Result<Response<v1::Explanation>, Status> {
        let v1::ExplainRequest { requesting_entity, method, target } = request.into_inner();
        assert_eq!(requesting_entity, "/m2m/applications/na");
        assert_eq!(target.map(banyan_model::Path::from).unwrap().to_string(), "/containers/c");
        let refused = if method == v1::Method::Retrieve as i32 { "" } else { "STATUS_NOT_FOUND" };
        Ok(Response::new(v1::Explanation { refused: refused.to_owned(), because: Vec::new() }))
    }

    async fn keys(&self, request: Request<v1::KeysQuestion>) -> Result<Response<v1::KeysAnswer>, Status> {
        let question = request.into_inner().kind.unwrap();
        self.asked.lock().unwrap().push(question.clone());
        let kind = match question {
            Question::Import(import) => {
                let said =
                    |key: &v1::ProvisionedKey| if key.index > 5 { "no".to_owned() } else { String::new() };
                Some(Answer::Imported(v1::ImportedKeys { refused: import.keys.iter().map(said).collect() }))
            }
            Question::Rotate(rotate) if rotate.node[0] == 0 => Some(Answer::Rotated(v1::RotatedKey {
                kmr: vec![0x2a; 32].into(),
                index: 2,
                expires_ms: 1_893_456_000_000,
                scl_id: None,
            })),
            Question::CreateToken(create) if create.label == "no quorum" => {
                return Err(Status::unavailable("outcome unknown after 5s"));
            }
            Question::CreateToken(create) if create.label == "no" => {
                return Err(Status::failed_precondition("too many"));
            }
            Question::CreateToken(create) => {
                Some(Answer::TokenMade(v1::ListedToken { digest: create.digest, record: None }))
            }
            Question::Rotate(_) => return Err(Status::failed_precondition("the node is not known")),
            Question::RevokeToken(_) => Some(Answer::TokenRevoked(v1::ListedToken::default())),
            _ => None,
        };
        Ok(Response::new(v1::KeysAnswer { kind }))
    }
}

/// A mock node that serves until it is dropped.
pub(crate) struct MockNode {
    asked: Asked,
    looks: Looks,
    pub(crate) address: String,
    serving: JoinHandle<()>,
}

impl MockNode {
    pub(crate) async fn start(tls: Option<ServerTlsConfig>) -> MockNode {
        MockNode::at(TcpListener::bind("127.0.0.1:0").await.unwrap(), tls)
    }

    fn at(listener: TcpListener, tls: Option<ServerTlsConfig>) -> MockNode {
        let address = listener.local_addr().unwrap().to_string();
        let asked = Asked::default();
        let looks = Looks::default();
        let node = Node { asked: asked.clone(), address: address.clone(), looks: looks.clone() };
        let mut server = Server::builder();
        if let Some(tls) = tls {
            server = server.tls_config(tls).unwrap();
        }
        let serving = tokio::spawn(async move {
            let served = server.add_service(AdminServer::new(node));
            served.serve_with_incoming(TcpListenerStream::new(listener)).await.unwrap();
        });
        MockNode { asked, looks, address, serving }
    }
}

impl Drop for MockNode {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

struct Bench {
    folder: TempDir,
    node: MockNode,
}

#[derive(Parser)]
struct Program {
    #[command(flatten)]
    arguments: Arguments,
}

#[derive(Parser)]
struct Certs {
    #[command(flatten)]
    arguments: certs::Arguments,
}

impl Bench {
    async fn start() -> Bench {
        Bench { folder: tempfile::tempdir().unwrap(), node: MockNode::start(None).await }
    }

    fn file(&self, name: &str, text: &str) -> String {
        let file = self.path(name);
        fs::write(&file, text).unwrap();
        file.to_str().unwrap().to_owned()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    async fn run(&self, arguments: &[&str]) -> Result<(), CtlError> {
        let is_local = arguments.contains(&"seal") || arguments.contains(&"verify");
        let node = ["--node", &self.node.address];
        let all = ["ctl"].into_iter().chain(arguments.iter().copied());
        let all: Vec<&str> = all.chain(node.into_iter().filter(|_| !is_local)).collect();
        run(Program::try_parse_from(all).unwrap().arguments).await
    }

    fn asked(&self) -> Vec<Question> {
        std::mem::take(&mut self.node.asked.lock().unwrap())
    }
}

#[test]
fn connection_options_work_before_and_after_the_subcommand() {
    let options =
        ["--node", "a:1", "--ca", "ca", "--certificate", "c", "--key", "k", "--connect-seconds", "3"];
    let parse = |words: Vec<&str>| Program::try_parse_from(words).unwrap_or_else(|error| panic!("{error}"));
    for words in [[&["ctl", "status"][..], &options].concat(), [&["ctl"][..], &options, &["status"]].concat()]
    {
        let crate::Command::Status { node, .. } = parse(words).arguments.command else {
            panic!("another command")
        };
        assert_eq!((node.node.as_str(), node.connect_seconds), ("a:1", 3));
        assert_eq!(node.tls.key.as_deref(), Some(std::path::Path::new("k")));
    }
    parse(vec!["ctl", "--node", "a:1", "top", "--once"]);
}

#[test]
fn device_rejected_also_parses_under_its_alias_strangers() {
    for name in ["rejected", "strangers"] {
        let program = Program::try_parse_from(["ctl", "device", name, "--node", "a:1"]).unwrap();
        let crate::Command::Device(crate::device::Command::Strangers(node)) = program.arguments.command
        else {
            panic!("`device {name}` parsed as another command")
        };
        assert_eq!(node.node, "a:1", "{name}");
    }
    let program = Program::command();
    let device = program.find_subcommand("device").unwrap();
    assert_eq!(device.find_subcommand("strangers").unwrap().get_name(), "rejected");
}

#[tokio::test]
async fn sealed_keys_are_imported_in_batches_and_rejected_keys_are_reported() {
    let bench = Bench::start().await;
    let key = bench.file("transfer", &"07".repeat(32));
    let line = |index| format!("{{\"node\":\"{NODE}\",\"index\":{index},\"kmr\":\"{}\"}}\n", "2a".repeat(32));
    let plain = bench.file("plain", &(0..450).map(|at| line(at % 5 + 1)).collect::<String>());
    let sealed = bench.path("sealed").to_str().unwrap().to_owned();
    bench.run(&["keys", "seal", &plain, &sealed, "--transfer-key", &key]).await.unwrap();
    let again = bench.run(&["keys", "seal", &plain, &sealed, "--transfer-key", &key]).await;
    assert!(matches!(again, Err(CtlError::File { .. })), "nothing is overwritten: {again:?}");

    bench.run(&["keys", "import", &sealed, "--transfer-key", &key]).await.unwrap();
    let sent = bench.asked().into_iter().map(|asked| match asked {
        Question::Import(import) => import.keys,
        other => panic!("{other:?}"),
    });
    let sent: Vec<_> = sent.collect();
    assert_eq!(sent.iter().map(Vec::len).collect::<Vec<_>>(), [200, 200, 50]);
    assert!(sent[0][0].kmr.iter().all(|byte| *byte == 0x2a));

    let plain = bench.file("more", &[line(1), line(6), line(7)].concat());
    let sealed = bench.path("more-sealed").to_str().unwrap().to_owned();
    bench.run(&["keys", "seal", &plain, &sealed, "--transfer-key", &key]).await.unwrap();
    let refused = bench.run(&["keys", "import", &sealed, "--transfer-key", &key]).await;
    assert!(matches!(refused, Err(CtlError::NotTaken(2))), "{refused:?}");

    bench.asked();
    let other = bench.file("other", &"08".repeat(32));
    let unopened = bench.run(&["keys", "import", &sealed, "--transfer-key", &other]).await;
    assert!(matches!(unopened, Err(CtlError::Keys { .. })), "{unopened:?}");
    assert_eq!(bench.asked(), [], "nothing was sent");
}

#[tokio::test]
async fn a_rotated_key_is_written_to_an_owner_only_file() {
    let bench = Bench::start().await;
    let out = bench.path("key");
    let shown = out.to_str().unwrap();
    let unknown = NODE.replace("00", "ff");
    let refused = bench.run(&["keys", "rotate", &unknown, "--out", shown]).await;
    assert!(matches!(refused, Err(CtlError::Refused { .. })), "{refused:?}");
    assert!(!out.exists(), "no empty file is left");

    bench.run(&["keys", "rotate", NODE, "--out", shown]).await.unwrap();
    assert_eq!(fs::metadata(&out).unwrap().permissions().mode() & 0o777, 0o600);
    let expected = format!(
        "{{\"node\":\"{NODE}\",\"index\":2,\"kmr\":\"{}\",\"expires\":\"2030-01-01T00:00:00Z\"}}\n",
        "2a".repeat(32)
    );
    assert_eq!(fs::read_to_string(&out).unwrap(), expected);

    bench.asked();
    let again = bench.run(&["keys", "rotate", NODE, "--out", shown]).await;
    assert!(matches!(again, Err(CtlError::File { .. })), "{again:?}");
    assert_eq!(bench.asked(), [], "no key is created if it cannot be saved");
}

#[tokio::test]
async fn a_revocation_names_the_m2m_node_and_the_key_index() {
    let bench = Bench::start().await;
    bench.run(&["keys", "revoke", NODE, "--index", "3"]).await.unwrap();
    bench.run(&["keys", "revoke", NODE]).await.unwrap();
    let revoked = bench.asked().into_iter().map(|asked| match asked {
        Question::Revoke(revoke) => (revoke.node.len(), revoke.index),
        other => panic!("{other:?}"),
    });
    assert_eq!(revoked.collect::<Vec<_>>(), [(16, Some(3)), (16, None)]);
    assert!(Program::try_parse_from(["ctl", "keys", "revoke", "00"]).is_err());
}

#[tokio::test]
async fn a_token_is_written_to_an_owner_only_file_and_the_node_gets_only_its_digest() {
    let bench = Bench::start().await;
    let out = bench.path("token");
    let shown = out.to_str().unwrap();
    let refused = bench.run(&["token", "create", "--for", "na", "--label", "no", "--out", shown]).await;
    assert!(matches!(refused, Err(CtlError::Refused { .. })), "{refused:?}");
    assert!(!out.exists(), "no empty file is left");
    bench.asked();

    let create = ["token", "create", "--for", "a b", "--expires", "90d", "--label", "x", "--out", shown];
    bench.run(&create).await.unwrap();
    assert_eq!(fs::metadata(&out).unwrap().permissions().mode() & 0o777, 0o600);
    let token = fs::read_to_string(&out).unwrap();
    let token = token.strip_suffix('\n').unwrap();
    let random = token.strip_prefix("bny_").unwrap();
    assert_eq!(random.len(), banyan_model::security::TOKEN_CHARACTERS);
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, token.as_bytes());
    let expected = v1::CreateToken {
        digest: digest.as_ref().to_vec().into(),
        entity: "/m2m/applications/a%20b".to_owned(),
        label: "x".to_owned(),
        lifetime_ms: 90 * 86_400_000,
        source: "ctl".to_owned(),
    };
    assert_eq!(bench.asked(), [Question::CreateToken(expected)]);

    let again = bench.run(&create).await;
    assert!(matches!(again, Err(CtlError::File { .. })), "{again:?}");
    assert_eq!(bench.asked(), [], "no token is created if it cannot be saved");
}

#[tokio::test]
async fn a_backup_can_be_verified_and_is_never_overwritten() {
    let bench = Bench::start().await;
    let dir = bench.path("backup");
    let name = dir.to_str().unwrap();
    assert!(matches!(bench.run(&["verify", name]).await, Err(CtlError::NoBackup(_))));
    bench.run(&["backup", name]).await.unwrap();
    bench.run(&["verify", name]).await.unwrap();
    let file = dir.join("shard-1.snapshot");
    assert_eq!(fs::read(&file).unwrap(), b"123456789");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let again = bench.run(&["backup", name]).await;
    assert!(matches!(again, Err(CtlError::Backup(banyan_backup::WriteError::Taken { .. }))), "{again:?}");

    fs::write(&file, b"123456780").unwrap();
    assert!(matches!(bench.run(&["verify", name]).await, Err(CtlError::Faults(1))));
}

#[tokio::test]
async fn connecting_is_retried_until_the_node_is_reachable() {
    let address = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let status = |wait| {
        let all = ["ctl", "status", "--node", &address.to_string(), "--connect-seconds", wait];
        run(Program::parse_from(all).arguments)
    };
    assert!(matches!(status("0").await, Err(CtlError::Transport { .. })));
    let node = async {
        tokio::time::sleep(2 * crate::CONNECT_RETRY_DELAY).await;
        MockNode::at(TcpListener::bind(address).await.unwrap(), None)
    };
    let (response, _node) = tokio::join!(status("60"), node);
    response.unwrap();
}

#[tokio::test]
async fn an_unknown_outcome_is_not_a_rejection() {
    let bench = Bench::start().await;
    for (label, code, text) in [("no quorum", 3, "may still take effect"), ("no", 4, "rejected")] {
        let error = bench.run(&["token", "create", "--for", "na", "--label", label]).await.unwrap_err();
        assert!(error.exit_code() == code && error.to_string().contains(text), "{error}");
    }
}

#[tokio::test]
async fn a_broken_connection_is_not_a_rejection() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let breaking = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        // Read the connection preface and the request, and do not respond.
        let mut heard = 0;
        while heard < 100 {
            heard += stream.read(&mut [0; 1_024]).await.unwrap();
        }
    };
    let status = run(Program::parse_from(["ctl", "status", "--node", &address]).arguments);
    let (response, ()) = tokio::join!(status, breaking);
    let error = response.unwrap_err();
    assert!(matches!(error, CtlError::Unanswered { .. }), "{error:?}");
    assert_eq!(error.exit_code(), 3);
}

#[tokio::test]
async fn a_tls_mismatch_reports_which_options_to_add_or_omit() {
    let dir = tempfile::tempdir().unwrap();
    let made = ["certs", dir.path().to_str().unwrap()];
    certs::run(&Certs::parse_from(made).arguments).unwrap();
    let at = |file: &str| dir.path().join(file);
    let read = |file: &str| fs::read(at(file)).unwrap();
    let tls = ServerTlsConfig::new()
        .identity(Identity::from_pem(read("node.pem"), read("node.key")))
        .client_ca_root(Certificate::from_pem(read("cluster-ca.pem")));
    let encrypted = MockNode::start(Some(tls)).await;
    let plain = MockNode::start(None).await;
    let files = [("--ca", "cluster-ca.pem"), ("--certificate", "node.pem"), ("--key", "node.key")];
    let files = files.map(|(option, file)| format!("{option}={}", at(file).display()));
    let status = async |node: &MockNode, files: &[String]| {
        let words = ["ctl", "status", "--connect-seconds=60", "--node", &node.address];
        let words = words.map(str::to_owned).into_iter().chain(files.iter().cloned());
        run(Program::parse_from(words).arguments).await
    };
    status(&encrypted, &files).await.unwrap();
    status(&plain, &[]).await.unwrap();
    for (failure, expected) in [
        (status(&encrypted, &[]).await, format!("{} requires TLS: pass --ca", encrypted.address)),
        (status(&plain, &files).await, format!("{} does not use TLS: omit --ca", plain.address)),
    ] {
        let failure = failure.unwrap_err();
        assert!(failure.to_string().starts_with(&expected), "{failure:?}");
        assert_eq!(failure.exit_code(), 3);
    }
}

#[test]
fn an_empty_address_is_rejected() {
    let refusal = Program::try_parse_from(["ctl", "status", "--node", ""]).err().unwrap().to_string();
    assert!(refusal.contains("must be host:port, such as node-0:7000"), "{refusal}");
}

#[tokio::test]
async fn stale_metadata_does_not_end_the_wait_for_a_change() {
    let bench = Bench::start().await;
    bench.run(&["shard", "move", "1", "--from", "0", "--to", "0"]).await.unwrap();
    let looks = *bench.node.looks.lock().unwrap();
    assert_eq!(looks, Some(5), "the first poll that shows the completed move");
}

#[tokio::test]
async fn exit_codes_distinguish_the_kinds_of_failure() {
    let bench = Bench::start().await;
    bench.run(&["status", "-o", "json"]).await.unwrap();
    let refused = bench.run(&["node", "drain", "nobody:1", "--output", "json"]).await.unwrap_err();
    assert!(matches!(refused, CtlError::NoSuchMember(_)), "{refused:?}");
    assert_eq!(refused.exit_code(), 1);
    let mistaken = bench.run(&["keys", "rotate", &NODE.replace("00", "ff"), "--out", "-"]).await.unwrap_err();
    assert_eq!(mistaken.exit_code(), 4, "{mistaken:?}");
    bench.run(&["node", "leave", "--from", "node-3.peers:1"]).await.expect("nobody has to leave");
    let free = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let program = Program::parse_from(["ctl", "status", "--node", &free.to_string()]);
    assert_eq!(run(program.arguments).await.unwrap_err().exit_code(), 3);
    assert_eq!(CtlError::NotDone(String::new()).exit_code(), 5);
}

#[tokio::test]
async fn explain_exits_with_1_if_the_request_would_be_rejected() {
    let bench = Bench::start().await;
    let explain =
        async |method, path| bench.run(&["explain", "--from", "na", "--method", method, path]).await;
    explain("GET", "/m2m/containers/c").await.unwrap();
    explain("GET", "c.c").await.unwrap();
    let refused = explain("delete", "/m2m/containers/c").await.unwrap_err();
    assert!(matches!(&refused, CtlError::NotAllowed(status) if status == "STATUS_NOT_FOUND"), "{refused:?}");
    assert_eq!(refused.exit_code(), 1);
    let elsewhere = explain("get", "/other/containers/c").await;
    assert!(matches!(elsewhere, Err(CtlError::Elsewhere(_))), "{elsewhere:?}");
}

#[test]
fn connection_options_have_environment_variables() {
    let program = Program::command();
    let status = program.find_subcommand("status").unwrap();
    for name in ["node", "ca", "certificate", "key"] {
        let option = status.get_arguments().find(|option| option.get_long() == Some(name)).unwrap();
        let variable = format!("BANYAN_{}", name.to_uppercase());
        assert_eq!(option.get_env().unwrap().to_str(), Some(variable.as_str()));
    }
}

/// Responds like an SCL, but fails the request with the index `fails`.
fn scl(
    fails: Option<usize>,
    seen: Arc<Mutex<Vec<String>>>,
) -> impl Fn(&http::Request<String>) -> (u16, String) {
    move |request| {
        let mut seen = seen.lock().unwrap();
        let asked = request.uri().path_and_query().unwrap().as_str();
        seen.push(format!("{} {asked}", request.method()));
        if fails == Some(seen.len() - 1) {
            return (503, "no leader".to_owned());
        }
        let application = request.headers()["from"].to_str().unwrap();
        let name = application.rsplit('/').next().unwrap();
        match (request.method().as_str(), asked.contains("discovery")) {
            ("POST", _) => (201, String::new()),
            ("GET", true) => (200, format!("{application}/containers/measurements")),
            ("GET", false) => (200, name.to_owned()),
            _ => (204, String::new()),
        }
    }
}

#[tokio::test]
async fn a_check_leaves_nothing_behind_wherever_it_fails() {
    let bench = Bench::start().await;
    let steps = [
        "register an application",
        "make a container",
        "write",
        "read what was written",
        "discover the container",
    ];
    for fails in (0..steps.len()).map(Some).chain([None]) {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let edge = web::serve(None, scl(fails, seen.clone())).await;
        let outcome = bench.run(&["check", "--edge", &format!("http://{}", edge.address)]).await;
        match (fails, outcome) {
            (None, outcome) => outcome.unwrap(),
            (Some(at), Err(CtlError::Check { step, look, .. })) => {
                assert_eq!(step, steps[at]);
                assert!(look.contains("banyan ctl status"), "{look}");
            }
            (_, other) => panic!("{other:?}"),
        }
        let seen = seen.lock().unwrap();
        assert_eq!(seen.len(), fails.map_or(6, |at| at + 2), "{seen:?}");
        assert!(seen.last().unwrap().starts_with("DELETE /m2m/applications/check-"), "{seen:?}");
        let asked = bench.asked();
        assert!(matches!(&asked[..], [Question::CreateToken(_), Question::RevokeToken(_)]), "{asked:?}");
    }

    // Nothing listens at the address, or it is invalid.
    let silent = bench.run(&["check", "--edge", "http://127.0.0.1:1"]).await.unwrap_err();
    assert!(matches!(&silent, CtlError::Check { step: "register an application", .. }), "{silent:?}");
    assert_eq!((silent.exit_code(), bench.asked().len()), (1, 2));
    for wrong in ["127.0.0.1:1", "http://127.0.0.1:1/m2m", "ftp://127.0.0.1"] {
        assert!(Program::try_parse_from(["ctl", "check", "--edge", wrong]).is_err(), "{wrong}");
    }
}
