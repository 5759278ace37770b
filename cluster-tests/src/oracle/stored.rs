//! Reads the contents of a container, in as many requests as needed.

use std::time::{Duration, Instant};

use banyan_model::Timestamp;

use crate::device::{Device, Reply};
use crate::{body, subscriber};

/// Returns the contents of a container's instances in stored order.
///
/// # Errors
/// The cluster returns an unexpected response, or none.
pub async fn stored(device: &mut Device, collection: &str) -> Result<Vec<String>, String> {
    let all = get(device, collection).await?;
    if !is_too_much(&all) {
        return contents(collection, &all);
    }
    let oldest = creation_time(device, &format!("{collection}/oldest")).await?;
    let latest = creation_time(device, &format!("{collection}/latest")).await?;
    // Time ranges that remain to be read, the oldest last. Both bounds are exclusive.
    let mut spans = vec![(oldest - 1, latest + 1)];
    let mut instances = Vec::new();
    while let Some((after, before)) = spans.pop() {
        let path =
            format!("{collection}?createdAfter={}&createdBefore={}", Timestamp(after), Timestamp(before));
        let part = get(device, &path).await?;
        let middle = after + (before - after + 1) / 2;
        if is_too_much(&part) && middle > after + 1 {
            spans.extend([(middle - 1, before), (after, middle)]);
        } else {
            instances.extend(contents(&path, &part)?);
        }
    }
    Ok(instances)
}

/// Like [`stored`], but retries until it succeeds.
///
/// # Panics
/// No attempt succeeds within `within`.
pub async fn stored_within(device: &mut Device, collection: &str, within: Duration) -> Vec<String> {
    let until = Instant::now() + within;
    loop {
        match stored(device, collection).await {
            Ok(contents) => return contents,
            Err(why) => {
                assert!(Instant::now() < until, "{collection} cannot be read within {within:?}: {why}")
            }
        }
        device.switch_edge();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn get(device: &mut Device, path: &str) -> Result<Reply, String> {
    device.retrieve(path).await.map_err(|error| error.to_string())
}

/// Returns true if there are too many instances for one response.
fn is_too_much(reply: &Reply) -> bool {
    reply.status == 403 && String::from_utf8_lossy(&reply.body).contains("narrow it with createdAfter")
}

fn contents(path: &str, reply: &Reply) -> Result<Vec<String>, String> {
    ok(path, reply).map(|()| subscriber::contents(reply.text()))
}

/// Returns the creation time of the instance at this path, in milliseconds.
async fn creation_time(device: &mut Device, path: &str) -> Result<i64, String> {
    let reply = get(device, path).await?;
    ok(path, &reply)?;
    let time = body::element(reply.text(), "creationTime").and_then(Timestamp::parse);
    time.map(|time| time.0).ok_or_else(|| format!("GET {path}: no creationTime in {}", reply.text()))
}

fn ok(path: &str, reply: &Reply) -> Result<(), String> {
    if reply.status == 200 {
        return Ok(());
    }
    Err(format!("GET {path}: {} {}", reply.status, String::from_utf8_lossy(&reply.body)))
}
