//! A client for server-sent events over HTTP/1.1.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::http::{Chunk, find, parse_chunk, parse_head};

/// An event. Comments are not reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Event {
    /// The `event` field, which ordinary events do not have.
    pub name: Option<String>,
    /// The `id` field.
    pub id: Option<String>,
    /// The `data` fields, one for each line.
    pub data: Vec<String>,
}

/// The response to a request for a stream of events.
#[derive(Debug)]
pub struct EventStream<S = TcpStream> {
    /// The HTTP status. Only a response with status 200 has events.
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    stream: S,
    /// Received bytes that do not form a complete chunk yet.
    input: Vec<u8>,
    /// The part of the body that does not form a complete event yet.
    body: Vec<u8>,
    has_ended: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin> EventStream<S> {
    /// Sends a complete HTTP request and waits for the head of the response.
    ///
    /// # Errors
    /// The connection closed, or the response is not HTTP/1.1.
    pub async fn open(mut stream: S, request: &[u8]) -> io::Result<EventStream<S>> {
        stream.write_all(request).await?;
        stream.flush().await?;
        let mut input = Vec::new();
        loop {
            if let Some(head) = parse_head(&input, false).map_err(io::Error::other)? {
                let status = head.status;
                let head =
                    String::from_utf8(input.drain(..head.head_bytes).collect()).map_err(io::Error::other)?;
                return Ok(EventStream {
                    status,
                    head,
                    stream,
                    input,
                    body: Vec::new(),
                    has_ended: status != 200,
                });
            }
            if stream.read_buf(&mut input).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Waits for the next event; `None` when the server has ended the response. If the future is dropped, nothing is
    /// lost.
    ///
    /// # Errors
    /// The connection broke, or the body is not chunked UTF-8.
    pub async fn next(&mut self) -> io::Result<Option<Event>> {
        loop {
            if let Some(end) = find(&self.body, b"\n\n") {
                let lines =
                    String::from_utf8(self.body.drain(..end + 2).collect()).map_err(io::Error::other)?;
                let event = parse_event(&lines);
                if event != Event::default() {
                    return Ok(Some(event));
                }
            } else if self.has_ended {
                return Ok(None);
            } else if let Some(chunk) = parse_chunk(&self.input).map_err(io::Error::other)? {
                let Chunk { start, length, end } = chunk;
                self.body.extend_from_slice(&self.input[start..start + length]);
                self.input.drain(..end);
                self.has_ended = length == 0;
            } else if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

fn parse_event(lines: &str) -> Event {
    let mut event = Event::default();
    for (field, value) in lines.lines().filter_map(|line| line.split_once(':')) {
        let value = value.strip_prefix(' ').unwrap_or(value).to_owned();
        match field {
            "event" => event.name = Some(value),
            "id" => event.id = Some(value),
            "data" => event.data.push(value),
            _ => {}
        }
    }
    event
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn events_are_independent_of_chunks() {
        let (client, mut server) = tokio::io::duplex(1024);
        let chunks = [": comment\n\nid: 7\nda", "ta: a\ndata: b\n\nevent: end\n\n", ""];
        let body = chunks.map(|chunk| format!("{:x}\r\n{chunk}\r\n", chunk.len())).concat();
        let response = format!("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n{body}");
        server.write_all(response.as_bytes()).await.unwrap();
        let mut events = EventStream::open(client, b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        let first = Event { name: None, id: Some("7".into()), data: vec!["a".into(), "b".into()] };
        assert_eq!(events.next().await.unwrap(), Some(first));
        assert_eq!(events.next().await.unwrap().unwrap().name.as_deref(), Some("end"));
        assert_eq!(events.next().await.unwrap(), None);
    }
}
