//! Two SCLs that are registered with each other. An announced resource appears below the announcing SCL's scl resource
//! at the other SCL, tracks the original and is deleted with it. Both SCLs run Banyan, so they agree on the format.

use std::time::{Duration, Instant};

use banyan_testkit::wait::eventually;
use cluster_tests::body;
use cluster_tests::device::Reply;

use crate::scl::Scl;
use crate::support::{alone, expect};

/// Timeout for an announcement in a healthy system on a busy machine.
const WITHIN: Duration = Duration::from_secs(5);
/// Maximum latency of the announcement itself.
const PROMPT: Duration = Duration::from_secs(1);

impl Scl {
    /// Reads as the SCL itself until the response satisfies `is_so`.
    async fn until(&self, path: &str, what: &str, is_so: impl Fn(&Reply) -> bool) -> (Reply, Duration) {
        let mut device = self.device("/m2m");
        let start = Instant::now();
        let attempt = async || {
            let reply = device.retrieve(path).await.expect("a response");
            if is_so(&reply) {
                return Ok(reply);
            }
            Err(format!(
                "{path}: {what}, but {} {}\n{}",
                reply.status,
                String::from_utf8_lossy(&reply.body),
                self.process.log()
            ))
        };
        (eventually(WITHIN, attempt).await, start.elapsed())
    }
}

fn named(element: &str, attributes: &str, search: &str, scls: &[&str]) -> String {
    let list: String = scls.iter().map(|scl| format!("<reference>{scl}</reference>")).collect();
    format!(
        "<m2m:{element} xmlns:m2m=\"http://uri.etsi.org/m2m\" {attributes}>\
         <m2m:searchStrings><searchString>{search}</searchString></m2m:searchStrings>\
         <m2m:announceTo><activated>true</activated><sclList>{list}</sclList></m2m:announceTo>\
         </m2m:{element}>"
    )
}

#[test]
#[ignore = "gate"]
fn an_announced_application_is_created_updated_and_deleted_at_the_other_scl() {
    alone(Duration::from_secs(180), || async {
        let mut a = Scl::start("scl-a");
        let mut b = Scl::start("scl-b");
        a.wait_ready().await;
        b.wait_ready().await;
        for (here, there, id) in [(&a, &b, "scl-b"), (&b, &a, "scl-a")] {
            let mut scl = here.device(&format!("/m2m/scls/{id}"));
            expect("register", 201, scl.create("/m2m/scls", &body::scl(id, &there.base())).await);
        }

        let base = b.base();
        let own = "/m2m/applications/meter";
        let mut meter = a.device(own);
        let application = named("application", "appId=\"meter\"", "first", &[&base]);
        expect("register the application", 201, meter.create("/m2m/applications", &application).await);
        let annc = "/m2m/scls/scl-a/applications/meterAnnc";
        let (reply, after) = b.until(annc, "it is announced", |reply| reply.status == 200).await;
        assert!(after < PROMPT, "announced after {after:?}");
        let original = format!("{}/applications/meter", a.base());
        assert_eq!(body::element(reply.text(), "link"), Some(original.as_str()), "{}", reply.text());
        assert_eq!(body::element(reply.text(), "searchString"), Some("first"));

        // Resources that the application creates are announced below its own announcement.
        let container = named("container", "m2m:id=\"data\"", "first", &[&base]);
        expect("container", 201, meter.create(&format!("{own}/containers"), &container).await);
        let below = format!("{annc}/containers/dataAnnc");
        let (reply, after) = b.until(&below, "its child is announced", |reply| reply.status == 200).await;
        assert!(after < PROMPT, "announced after {after:?}");
        let link = format!("{original}/containers/data");
        assert_eq!(body::element(reply.text(), "link"), Some(link.as_str()), "{}", reply.text());

        // The announcement can be read by the other SCL and its applications, and by no one else.
        for (who, status) in [
            (original.as_str(), 200),
            (&format!("{}/applications/other", a.base()), 200),
            ("/m2m/applications/stranger", 404),
            ("http://127.0.0.1:9/m2m/applications/meter", 404),
        ] {
            let read = b.device(who).retrieve(annc).await;
            expect(who, status, read);
        }
        let other = body::container("own", None, None);
        let refused = b.device(&original).create("/m2m/scls/scl-a/containers", &other).await;
        expect("a resource that is not an announcement", 404, refused);

        expect("update", 200, meter.update(own, &named("application", "", "second", &[&base])).await);
        let is_second = |reply: &Reply| {
            reply.status == 200 && body::element(reply.text(), "searchString") == Some("second")
        };
        b.until(annc, "it follows its original", is_second).await;

        expect("de-announce", 200, meter.update(own, &named("application", "", "second", &[])).await);
        b.until(annc, "it is de-announced", |reply| reply.status == 404).await;

        // Announce it again, so that it is deleted with the original.
        expect("announce", 200, meter.update(own, &named("application", "", "third", &[&base])).await);
        b.until(annc, "it is announced again", |reply| reply.status == 200).await;
        let deleted = meter.delete(own).await.expect("a response").status;
        assert!(matches!(deleted, 200 | 204), "{deleted}");
        b.until(annc, "it is deleted with its original", |reply| reply.status == 404).await;
    });
}
