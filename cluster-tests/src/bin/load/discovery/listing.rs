//! Measures listings of large collections.

use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{OWNER, TIMEOUT};
use cluster_tests::cluster::Cluster;
use cluster_tests::process::resident_bytes;

/// Lists a collection, and returns a line with the time to the first and last byte and the additional memory used.
pub(super) async fn measure(cluster: &Cluster, edge: &str, path: &str) -> Result<String, String> {
    let pids = cluster.pids();
    let resident = || -> Result<Vec<u64>, String> {
        pids.iter().map(|pid| resident_bytes(*pid).map_err(|e| e.to_string())).collect()
    };
    let before = resident()?;
    let mut peak = before.clone();
    // The SCL itself may list sclBase's collections.
    let from = if path.starts_with("/m2m/applications/") { OWNER } else { "/m2m" };
    let reading = read_list(edge, path, from);
    tokio::pin!(reading);
    let ListingSummary { first, took, bytes, members } = loop {
        tokio::select! {
            listed = &mut reading => break listed?,
            () = tokio::time::sleep(Duration::from_millis(10)) => {
                for (peak, now) in peak.iter_mut().zip(resident()?) {
                    *peak = now.max(*peak);
                }
            }
        }
    };
    let mib = |bytes: u64| bytes as f64 / f64::from(1 << 20);
    let growth: Vec<String> = before
        .iter()
        .zip(&peak)
        .map(|(before, peak)| format!("{:.0}+{:.1}", mib(*before), mib(peak - before)))
        .collect();
    Ok(format!(
        "{path}: {members} members, {:.1} MiB; first byte after {:.1} ms, last after {:.0} ms; resident MiB of nodes, then edges: {}",
        mib(bytes),
        first.as_secs_f64() * 1e3,
        took.as_secs_f64() * 1e3,
        growth.join(" ")
    ))
}

struct ListingSummary {
    first: Duration,
    took: Duration,
    bytes: u64,
    members: usize,
}

/// Reads a listing without storing it, and counts its members.
async fn read_list(edge: &str, path: &str, from: &str) -> Result<ListingSummary, String> {
    const MEMBER: &[u8] = b"<m2m:namedReference ";
    let failure = |e: std::io::Error| format!("GET {path}: {e}");
    let mut stream = TcpStream::connect(edge).await.map_err(failure)?;
    let head = format!(
        "GET {path} HTTP/1.1\r\nhost: {edge}\r\nfrom: {from}\r\naccept: application/xml\r\nconnection: close\r\n\r\n"
    );
    let start = Instant::now();
    stream.write_all(head.as_bytes()).await.map_err(failure)?;
    let mut first = None;
    let mut bytes = 0;
    let mut members = 0;
    // Keep the tail of each chunk, because a member may span two chunks.
    let mut buffer = Vec::with_capacity(128 << 10);
    loop {
        let kept_length = buffer.len();
        let length = tokio::time::timeout(TIMEOUT, stream.read_buf(&mut buffer)).await;
        let length = length.map_err(|_| format!("GET {path}: stalled"))?.map_err(failure)?;
        if length == 0 {
            break;
        }
        if first.is_none() && !buffer.starts_with(b"HTTP/1.1 200") {
            return Err(format!("GET {path}: {}", String::from_utf8_lossy(&buffer)));
        }
        first.get_or_insert_with(|| start.elapsed());
        bytes += length as u64;
        let count = |octets: &[u8]| octets.windows(MEMBER.len()).filter(|window| *window == MEMBER).count();
        // Members in the kept tail were already counted.
        members += count(&buffer) - count(&buffer[..kept_length]);
        let cut = buffer.len().saturating_sub(MEMBER.len() - 1);
        buffer.drain(..cut);
    }
    if !buffer.ends_with(b"0\r\n\r\n") && !buffer.ends_with(b">") {
        return Err(format!("GET {path}: response truncated after {members} members"));
    }
    Ok(ListingSummary { first: first.unwrap_or_default(), took: start.elapsed(), bytes, members })
}
