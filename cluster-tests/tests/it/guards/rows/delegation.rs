//! A oneM2M client acts only for itself. A CSE also acts for its AEs and for the descendants that it has registered.

use serde_json::{Value as Json, json};

use super::working_client;
use crate::guards::client::{Client, Endpoint, Failure, Reason, Target};
use crate::guards::columns::{AccessMethod, Column};
use crate::guards::matrix::{Cell, exempt, require};
use crate::guards::site::{Account, Site};
use crate::guards::wait::{eventually, unless_busy};

pub(super) async fn check(site: &Site, column: Column) -> Cell {
    exempt(!column.is_onem2m(), "only oneM2M names an originator in each request")?;
    if column.way == AccessMethod::Mcc {
        return gateways(site, column).await;
    }
    let (own, other) = (site.account(column).await?, site.account(column).await?);
    for account in [&own, &other] {
        drop(working_client(site, site.server(column), account).await?);
    }
    let impostor = Endpoint { entity: other.container.owner.clone(), ..site.server(column).endpoint(&own) };
    assert_denied(&impostor, &other.container).await
}

async fn gateways(site: &Site, column: Column) -> Cell {
    let (own, other) = (site.unregistered_cse(column).await?, site.unregistered_cse(column).await?);
    let mut gateway = register(site, &own).await?;
    let mut neighbor = register(site, &other).await?;
    let (id, other_id) = (own.name(), other.name());
    let acting_for = |originator: &str| Endpoint {
        entity: format!("/m2m/scls/{originator}"),
        ..site.edge().endpoint(&own)
    };
    // Everyone may write to the container, so only the authentication can reject a request.
    for originator in [id.to_owned(), format!("{id}/Capp"), format!("{id}.child"), format!("{id}.child/Capp")]
    {
        eventually(async || Client::attempt(&acting_for(&originator), &own.container).await).await?;
    }
    for originator in [
        format!("{id}.unlisted"),
        other_id.to_owned(),
        format!("{other_id}/Capp"),
        format!("{other_id}.child/Capp"),
        "id-in".to_owned(),
        "id-in/CAdmin".to_owned(),
        "id-in/Capp".to_owned(),
    ] {
        assert_denied(&acting_for(&originator), &own.container)
            .await
            .map_err(|why| why.context(&originator))?;
    }
    let listing = |descendants: Json| json!({"m2m:csr": {"dcse": descendants}}).to_string();
    for (client, descendant) in
        [(&mut gateway, format!("/{other_id}.new")), (&mut neighbor, "/any".to_owned())]
    {
        let result = client.call("PUT", &format!("/cse-in/{id}"), &listing(json!([descendant]))).await;
        require(result.is_err(), || format!("{descendant} becomes a descendant of /{id}"))?;
    }
    gateway.call("PUT", &format!("/cse-in/{id}"), &listing(Json::Null)).await?;
    assert_denied(&acting_for(&format!("{id}.child")), &own.container).await
}

/// Registers a CSE with one descendant, and creates a container that every originator may use.
async fn register(site: &Site, account: &Account) -> Result<Client, Failure> {
    let id = account.name();
    let registration =
        json!({"cb": format!("/{id}/base"), "rr": false, "srv": ["3"], "dcse": [format!("/{id}.child")]});
    let registration = json!({"m2m:csr": registration});
    let mut client = eventually(async || {
        let mut client = Client::connect(&site.edge().endpoint(account)).await?;
        client.create("/cse-in", 16, &registration).await.map(|()| client)
    })
    .await?;
    let (parent, all) = (format!("/cse-in/{id}"), json!({"acr": [{"acor": ["all"], "acop": 63}]}));
    client.create(&parent, 1, &json!({"m2m:acp": {"rn": "open", "pv": all, "pvs": all}})).await?;
    let container = json!({"rn": account.container.name, "acpi": [format!("cse-in/{id}/open")]});
    client.create(&parent, 3, &json!({"m2m:cnt": container})).await?;
    Ok(client)
}

async fn assert_denied(endpoint: &Endpoint, target: &Target) -> Cell {
    match unless_busy(async || Client::attempt(endpoint, target).await.map(drop)).await {
        Err(Failure { reason: Reason::Denied, .. }) => Ok(()),
        result => Err(format!("a request for another originator gets {result:?}").into()),
    }
}
