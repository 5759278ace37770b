//! A property test: a value that one column stores is delivered unchanged by every other, in a well-formed message.
//! A column may reject a value, but not with a server error, and it must accept an ordinary one.

use cluster_tests::repeat::value_of;
use futures_util::future::join_all;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};

use super::working_client;
use crate::guards::client::{Client, Failure, Reason, Target, Value, shortened};
use crate::guards::columns::{AccessMethod, Column, Role};
use crate::guards::matrix::{Cell, Verdict, exempt, for_all_columns};
use crate::guards::site::{Account, Server, Site};
use crate::guards::wait::{eventually, unless_busy};

const MEDIA_TYPES: [&str; 14] = [
    "text/plain",
    "text/plain; charset=utf-8",
    "text/plain;charset=iso-8859-1",
    "text/html",
    "text/csv",
    "TEXT/Plain ; a=\"b;c:d\"",
    "text/plain;name=\u{e4}\u{1f331}",
    "application/json",
    "application/xml",
    "application/senml+json",
    "application/octet-stream",
    "application/coap-payload;cf=65535",
    "application/coap-payload;cf=65536",
    "nonsense",
];
/// Media types that not every protocol can carry.
const HOSTILE_MEDIA_TYPES: [&str; 6] = [
    "text/plain\n",
    "text/plain\r\nX: y",
    "text/plain;x=\0",
    "text/plain;x=\u{85}",
    "text/plain;x=\u{ffff}",
    "",
];
/// Content fragments that have a special meaning in one of the formats.
const FRAGMENTS: [&[u8]; 20] = [
    b"21.5",
    b" ",
    b"\n\n",
    b"\r",
    b"\r\n",
    b"\0",
    b"\x1b[2J",
    b"\xff",
    b"\xc3",
    b"\xef\xbb\xbf",
    b"\xef\xbf\xbf",
    b"\xe2\x80\xa8",
    b"\xf0\x9f\x8c\xb1",
    b"data: x",
    b"]]>",
    b"<a>&amp;",
    b"\"\\",
    b"{\"v\":1e999}",
    b"=1+1",
    b",;\t",
];

/// A participating column, with its first failure.
struct Member {
    account: Account,
    client: Client,
    cell: Cell,
}

pub(super) async fn row(site: &Site) -> Vec<Cell> {
    let seed = banyan_testkit::form::seed();
    println!("values: BANYAN_SEED={seed}");
    let mut rng = StdRng::seed_from_u64(seed);
    let shared = Target { owner: "/m2m/applications/Cshared".to_owned(), name: "shared".to_owned() };
    let mut members = for_all_columns(async |column| {
        let has_only_readings = matches!(column.way, AccessMethod::InfluxWrite | AccessMethod::FleetEvents);
        exempt(has_only_readings, "the client handles readings, not their content")?;
        exempt(!column.stores() && !column.subscribes(), "the client neither stores nor receives values")?;
        join(site, column, &shared).await
    })
    .await;
    for role in [Role::Gateway, Role::Edge] {
        let mut members: Vec<&mut Member> =
            members.iter_mut().flatten().filter(|member| member.account.column.role == role).collect();
        let mut number = 0;
        for writer in 0..members.len() {
            let column = members[writer].account.column;
            if !column.stores() {
                continue;
            }
            for (value, is_ordinary) in values(&mut rng, column, &mut number) {
                let describe = |what: String| {
                    let media_type = shortened(value.media_type.as_bytes());
                    format!(
                        "{column} stores [{}] as [{media_type:.60}] (seed {seed}): {what}",
                        shortened(&value.bytes)
                    )
                };
                match store(site.server(column), members[writer], &shared, &value).await {
                    Ok(()) if column.is_lwm2m() => {}
                    Ok(()) => {
                        let readers = members.iter_mut().filter(|member| member.cell.is_ok());
                        join_all(readers.map(async |reader| {
                            let result = deliver(reader, &shared, &value).await;
                            reader.cell = result.map_err(|failure| describe(failure.to_string()).into());
                        }))
                        .await;
                    }
                    Err(Failure { reason: Reason::Invalid | Reason::TooLarge, .. }) if !is_ordinary => {}
                    Err(failure) => {
                        members[writer].cell = Err(describe(format!("the write gets {failure}")).into());
                        break;
                    }
                }
            }
        }
    }
    members.into_iter().map(|member| member?.cell).collect()
}

/// Returns a client with access to the shared container. If its column subscribes, the client is already subscribed.
async fn join(site: &Site, column: Column, shared: &Target) -> Result<Member, Verdict> {
    let server = site.server(column);
    create_shared(server, shared).await?;
    let account = site.account(column).await?;
    if !column.subscribes() {
        return Ok(Member { client: working_client(site, server, &account).await?, account, cell: Ok(()) });
    }
    let own_channel = Target { owner: account.container.owner.clone(), name: shared.name.clone() };
    let client = eventually(async || {
        let mut client = Client::connect(&server.endpoint(&account)).await?;
        client.prepare(shared).await?;
        client.subscribe(if column.is_poll() { &own_channel } else { shared }).await?;
        Ok::<_, Failure>(client)
    })
    .await?;
    Ok(Member { account, client, cell: Ok(()) })
}

async fn create_shared(server: &Server, shared: &Target) -> Result<(), String> {
    let flags = json!({"flag": ["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"]});
    let permissions =
        json!({"permission": [{"id": "all", "permissionFlags": flags, "permissionHolders": {"all": {}}}]});
    let right = json!({"id": "all", "permissions": permissions, "selfPermissions": permissions});
    let container = json!({"id": shared.name, "accessRightID": format!("{}/accessRights/all", shared.owner)});
    server.create("/m2m/applications", &json!({"application": {"appId": shared.owner_name()}})).await?;
    server.create(&format!("{}/accessRights", shared.owner), &json!({"accessRight": right})).await?;
    server.create(&format!("{}/containers", shared.owner), &json!({"container": container})).await
}

/// Returns the values that a column stores, each with a flag that is true if it must be accepted. A number makes each
/// one unique.
fn values(rng: &mut StdRng, column: Column, number: &mut u32) -> Vec<(Value, bool)> {
    let long = |length| format!("text/plain;x={}", "a".repeat(length));
    let mut media_types: Vec<String> = Vec::new();
    for _ in 0..value_of("BANYAN_GUARDS_VALUES", 1) {
        media_types.push((*MEDIA_TYPES.choose(rng).expect("not empty")).to_owned());
    }
    // One listener is enough for the media types that only a document can carry.
    if column.listener == "listen" && matches!(column.way, AccessMethod::Http | AccessMethod::OneM2m) {
        media_types.extend(HOSTILE_MEDIA_TYPES.map(str::to_owned));
        media_types.extend([long(1_000), long(65_600)]);
    }
    let mut content = |is_ordinary| {
        *number += 1;
        let mut parts = vec![format!("value {number}.").into_bytes()];
        for _ in 0..if is_ordinary { 0 } else { rng.random_range(1..8) } {
            let part = match rng.random_range(0..10) {
                0 => (0..rng.random_range(1..1_500)).map(|_| rng.random()).collect(),
                _ => FRAGMENTS.choose(rng).expect("not empty").to_vec(),
            };
            parts.insert(rng.random_range(0..=parts.len()), part);
        }
        parts.concat()
    };
    let mut values = vec![(Value::new("text/plain", content(true)), true)];
    values.extend(media_types.iter().map(|media_type| (Value::new(media_type, content(false)), false)));
    values
}

async fn store(server: &Server, writer: &mut Member, shared: &Target, value: &Value) -> Result<(), Failure> {
    unless_busy(async || writer.client.write(shared, value).await).await?;
    if !writer.account.column.is_lwm2m() {
        return Ok(());
    }
    // LwM2M stores readings in the device's own container, which the other clients cannot address.
    let path = writer.account.container.path() + "/readings";
    let readings = server.get(&path).await.map_err(|why| Failure::new(Reason::Other, why))?;
    has_reading(&readings, &String::from_utf8_lossy(&value.bytes))
}

async fn deliver(reader: &mut Member, shared: &Target, value: &Value) -> Result<(), Failure> {
    let column = reader.account.column;
    if column.subscribes() {
        return reader.client.receive(&value.bytes).await;
    }
    if !column.reads() {
        return Ok(());
    }
    let bytes = unless_busy(async || reader.client.read(shared).await).await?;
    match column.way {
        // Every value must leave the readings readable, but only a short, plain text is a reading itself.
        AccessMethod::Readings if is_plain(value) => {
            has_reading(&bytes, &String::from_utf8_lossy(&value.bytes))
        }
        AccessMethod::Readings => Ok(()),
        _ if bytes == value.bytes => Ok(()),
        _ => Err(Failure::new(Reason::Malformed, format!("it is read as [{}]", shortened(&bytes)))),
    }
}

fn is_plain(value: &Value) -> bool {
    value.media_type == "text/plain"
        && value.bytes.starts_with(b"value")
        && value.bytes.ends_with(b".")
        && value.bytes.len() < 12
}

fn has_reading(readings: &[u8], text: &str) -> Result<(), Failure> {
    let list: Vec<Json> = serde_json::from_slice(readings).unwrap_or_default();
    let is_there = list.iter().any(|reading| reading["value"] == text);
    let missing = || Failure::new(Reason::Malformed, format!("it is missing from {}", shortened(readings)));
    is_there.then_some(()).ok_or_else(missing)
}
