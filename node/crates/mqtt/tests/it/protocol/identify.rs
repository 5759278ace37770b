//! Authentication by the user name and password of a CONNECT.

use banyan_http::identity::{Credential, Credentials, OpenMode, Secret};
use banyan_model::{Entity, Scl, Timestamp};
use banyan_mqtt::protocol::{Client, LoginRefusal, authenticate};
use banyan_net::Peer;

fn scl() -> Scl {
    Scl { id: "nscl".to_owned(), base: "/m2m".to_owned(), authorities: Vec::new(), founded_at: Timestamp(0) }
}

fn peer(secure: bool) -> Peer {
    Peer { address: ([127, 0, 0, 1], 1).into(), certificates: Vec::new(), secure, session: None }
}

#[tokio::test]
async fn a_user_name_is_reported_only_if_its_password_was_verified() {
    let secret = |text: &str| Secret(text.to_owned());
    let basic = |user: &str| Credential::Basic {
        user: user.to_owned(),
        password: secret("p"),
        entity: "home".to_owned(),
    };
    let token = Credential::Bearer { token: secret("t0ken"), entity: "meter".to_owned() };
    let credentials =
        Credentials::new(scl(), vec![basic("plug1"), basic("http://a"), basic("5%41"), token]).unwrap();
    for (user, password, expected) in [
        (Some("plug1"), Some(&b"p"[..]), Some(("home", Some("plug1")))),
        (Some("http://a"), Some(b"p"), Some(("home", Some("http://a")))),
        (Some("5%41"), Some(b"p"), Some(("home", Some("5%41")))),
        // Another spelling of a name is reported as the listed name.
        (Some("plug%31"), Some(b"p"), Some(("home", Some("plug1")))),
        (Some("plug1"), Some(b"t0ken"), Some(("meter", None))),
        (None, Some(b"t0ken"), Some(("meter", None))),
        // ThingsBoard's devices send the token as the user name.
        (Some("t0ken"), None, Some(("meter", None))),
        (Some("t0ken"), Some(b""), Some(("meter", None))),
        (Some("t0ken"), Some(b"\xff"), None),
        (Some("plug1"), Some(b"wrong"), None),
        (Some("plug1"), None, None),
        (None, None, None),
    ] {
        let result = authenticate(&credentials, &peer(true), user, password, None).await;
        if let Some((application, verified)) = expected {
            let authentication = result.unwrap();
            let entity = Entity(format!("/m2m/applications/{application}"));
            assert_eq!(authentication.client, Client { entity, token: None });
            assert_eq!(authentication.user.as_deref(), verified);
        } else {
            assert!(matches!(result, Err(Some(LoginRefusal::Credentials(_)))), "{user:?}: {result:?}");
        }
    }
    let unencrypted = authenticate(&credentials, &peer(false), Some("plug1"), Some(b"p"), None).await;
    assert!(matches!(unencrypted, Err(Some(LoginRefusal::NotAuthorized(_)))), "{unencrypted:?}");
}

#[tokio::test]
async fn open_mode_ignores_the_user_name_and_password() {
    let open = OpenMode { scl: scl() };
    let operator =
        authenticate(&open, &peer(false), Some("DVES_USER"), Some(b"\xff"), Some(&scl())).await.unwrap();
    assert_eq!((operator.client.entity, operator.user), (Entity(scl().base), None));
}
