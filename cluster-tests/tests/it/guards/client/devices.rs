//! The first two messages of a TR-069 or OMA DM session, which are enough to exercise the guards.

use base64::{Engine, prelude::BASE64_STANDARD};
use cluster_tests::body::element;

use super::http::{Http, Request, Response};
use super::{Endpoint, Failure, Login, Value};
use crate::guards::columns::AccessMethod;

const SOAP: &str = "text/xml";
const SYNCML: &str = "application/vnd.syncml.dm+xml";

pub(super) struct Device {
    http: Http,
    /// The second message of the open session.
    continuation: Option<Request>,
    pub(super) is_readable_by_page: bool,
}

impl Device {
    pub(super) fn new(endpoint: Endpoint) -> Device {
        Device { http: Http::new(endpoint), continuation: None, is_readable_by_page: false }
    }

    /// Authenticates with a message that carries the value as the manufacturer name.
    pub(super) async fn start_session(&mut self, value: &Value) -> Result<(), Failure> {
        let manufacturer = String::from_utf8_lossy(&value.bytes);
        let endpoint = &self.http.endpoint;
        let column = endpoint.column;
        let (user, password) = match endpoint.login.clone() {
            Login::Password { user, password } => (user, password),
            Login::Certificate { .. } => (endpoint.name().to_owned(), String::new()),
            login => unreachable!("a managed device has no {login:?}"),
        };
        self.continuation = Some(if column.way == AccessMethod::Tr069 {
            let inform = format!(
                "<Envelope><Body><Inform><DeviceId><Manufacturer>{manufacturer}</Manufacturer><SerialNumber>{user}\
                 </SerialNumber></DeviceId><Event><EventStruct><EventCode>2 PERIODIC</EventCode></EventStruct></Event>\
                 </Inform></Body></Envelope>"
            );
            let response = self.send(&Request::post("/".to_owned(), SOAP, inform)).await?;
            let cookie = response.cookie.ok_or_else(|| Failure::malformed("no cookie", &response.body))?;
            let headers = format!("Cookie: {}\r\n", cookie.split(';').next().unwrap_or_default());
            Request { headers, ..Request::post("/".to_owned(), SOAP, "") }
        } else {
            let session = rand::random::<u16>();
            let credentials = format!(
                "<Cred><Meta><Format xmlns=\"syncml:metinf\">b64</Format><Type xmlns=\"syncml:metinf\">\
                 syncml:auth-basic</Type></Meta><Data>{}</Data></Cred>",
                BASE64_STANDARD.encode(format!("{user}:{password}"))
            );
            let message = |number: u32, credentials: &str| {
                format!(
                    "<SyncML xmlns=\"SYNCML:SYNCML1.2\"><SyncHdr><VerDTD>1.2</VerDTD><VerProto>DM/1.2</VerProto>\
                     <SessionID>{session}</SessionID><MsgID>{number}</MsgID><Target><LocURI>http://nscl/</LocURI></Target>\
                     <Source><LocURI>{user}</LocURI></Source>{credentials}</SyncHdr><SyncBody><Alert><CmdID>1</CmdID>\
                     <Data>1201</Data></Alert><Replace><CmdID>2</CmdID><Item><Source><LocURI>./DevInfo/Man</LocURI>\
                     </Source><Data>{manufacturer}</Data></Item></Replace><Final/></SyncBody></SyncML>"
                )
            };
            let response =
                self.send(&Request::post("/".to_owned(), SYNCML, message(1, &credentials))).await?;
            let reply = String::from_utf8_lossy(&response.body);
            let query = element(&reply, "RespURI").and_then(|address| address.split_once('?'));
            let (_, query) = query.ok_or_else(|| Failure::malformed("no RespURI", &response.body))?;
            Request::post(format!("/?{query}"), SYNCML, message(2, ""))
        });
        Ok(())
    }

    /// Sends the second message, which is authenticated only by the session.
    pub(super) async fn continue_session(&mut self) -> Result<(), Failure> {
        let request = self.continuation.clone().expect("a session is open");
        self.send(&request).await.map(drop)
    }

    /// Waits until the server closes the idle connection.
    pub(super) async fn closed(&mut self) -> Failure {
        self.http.closed().await
    }

    async fn send(&mut self, request: &Request) -> Result<Response, Failure> {
        let response = self.http.send(request).await?;
        self.is_readable_by_page = response.is_readable_by_page;
        // The first status in an OMA DM reply refers to the header and contains the authentication result.
        let reply = String::from_utf8_lossy(&response.body);
        let status = reply.split_once("<Cmd>SyncHdr</Cmd>").and_then(|(_, rest)| element(rest, "Data"));
        match status.and_then(|status| status.parse().ok()) {
            Some(status @ 300..) => Err(Failure::of_status(status, b"in the status of SyncHdr")),
            _ => Ok(response),
        }
    }
}
