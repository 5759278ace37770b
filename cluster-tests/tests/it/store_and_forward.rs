//! Commands for a temporarily unreachable SCL are stored at the SCL that received them, and arrive exactly once and in
//! order when it returns.

use std::time::{Duration, Instant};

use cluster_tests::body;
use cluster_tests::fault::Signal;
use cluster_tests::subscriber::contents;

use crate::scl::Scl;
use crate::support::{beside, expect};

const COMMANDS: usize = 12;
/// An attempt that is in flight when the SCL freezes takes ten seconds, and the following backoff takes five.
const ARRIVED: Duration = Duration::from_secs(60);

#[test]
fn commands_for_a_frozen_scl_arrive_once_and_in_order_when_it_resumes() {
    beside(Duration::from_secs(240), || async {
        let mut a = Scl::start("scl-a");
        let mut b = Scl::start("scl-b");
        a.wait_ready().await;
        b.wait_ready().await;
        let mut scl = a.device("/m2m/scls/scl-b");
        expect("register", 201, scl.create("/m2m/scls", &body::scl("scl-b", &b.base())).await);
        let remote_address = format!("{}/applications/cmd", a.base());
        let mut owner = b.device("/m2m/applications/cmd");
        expect("application", 201, owner.create("/m2m/applications", &body::application("cmd", None)).await);
        let holders = ["/m2m/applications/cmd", remote_address.as_str()];
        let all = [body::permission("all", &["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"], &holders)];
        let rights = "/m2m/applications/cmd/accessRights";
        expect("right", 201, owner.create(rights, &body::access_right(Some("r"), &all, &all)).await);
        let containers = "/m2m/applications/cmd/containers";
        expect(
            "container",
            201,
            owner.create(containers, &body::container("c", Some(&format!("{rights}/r")), None)).await,
        );

        let mut sender = a.device("/m2m/applications/cmd");
        let target = "/scl-b/applications/cmd/containers/c/contentInstances";
        let mut send = async |number: usize| {
            let instance = body::content_instance(None, &format!("command {number}"));
            let id = format!("command-{number}");
            let headers = [
                ("content-type", "application/xml"),
                ("X-etsi-correlationID", id.as_str()),
                ("X-etsi-rcat", "3"),
                ("X-etsi-trpdt", "PT5M"),
            ];
            sender.request("POST", target, &headers, instance.as_bytes()).await
        };
        b.process.signal(Signal::Stop).expect("it can be stopped");
        for number in 0..COMMANDS {
            expect("accepted", 202, send(number).await);
        }
        // A request without a correlationID is held open, and is sent after the earlier ones.
        let pending = tokio::spawn({
            let mut sender = a.device("/m2m/applications/cmd").with_timeout(2 * ARRIVED);
            async move {
                let instance = body::content_instance(None, "held");
                let headers =
                    [("content-type", "application/xml"), ("X-etsi-rcat", "3"), ("X-etsi-trpdt", "PT2M")];
                sender.request("POST", target, &headers, instance.as_bytes()).await
            }
        });
        // Long enough for attempts to fail without a response. The other SCL reads their data when it resumes.
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert!(!pending.is_finished(), "no response while the other SCL is frozen");
        b.process.signal(Signal::Continue).expect("the process can be resumed");

        let start = Instant::now();
        for number in 0..COMMANDS {
            loop {
                let reply = send(number).await.expect("a response");
                if reply.status == 201 {
                    break;
                }
                assert!(
                    reply.status == 202 && start.elapsed() < ARRIVED,
                    "{number}: {}\n{}",
                    reply.status,
                    reply.text()
                );
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        expect("held", 201, pending.await.expect("it does not panic"));
        let collection = format!("{containers}/c/contentInstances");
        let stored = expect("instances", 200, owner.retrieve(&collection).await);
        let commands = (0..COMMANDS).map(|number| format!("command {number}"));
        let expected: Vec<String> = commands.chain(["held".to_owned()]).collect();
        assert_eq!(contents(stored.text()), expected, "once and in order");
    });
}
