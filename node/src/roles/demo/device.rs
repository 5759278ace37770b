//! The third part of the scenario: a TR-069 heating controller gets a firmware update through the resource tree.
//!
//! The controller is simulated here, with only the RPCs that the update needs.

use super::{
    DemoError, Parties, Timeouts, body, id,
    step::{JSON, Request, StepRunner, TEXT, XML},
};
use banyan_http::{Client, ClientConfig, SendError};
use bytes::Bytes;
use http::{HeaderValue, header};
use std::{net::SocketAddr, time::Duration};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const ROOT: &str = "Device.";
const OLD: &str = "1.0";
const NEW: &str = "2.0";

/// Runs the TR-069 part. `edge` is the address at which the edge accepts managed devices.
pub(super) async fn play(
    player: &mut StepRunner,
    cast: &Parties,
    edge: SocketAddr,
    timeout: Timeouts,
) -> Result<(), DemoError> {
    let scl = format!("{}/scls/controller-{}", cast.base, cast.suffix);
    let mgmt_objs = format!("{scl}/mgmtObjs");
    let mut controller = Controller::new(edge, id(&scl));

    player.begin(
        "The heating controller is a managed device",
        "It uses TR-069, not ETSI M2M. An scl represents it in the tree.",
    )?;
    let scls = format!("{}/scls", cast.base);
    player.expect(&[201], Request::post(&scl, &scls, XML, body::scl(id(&scl)))).await?;

    player.begin(
        "The controller contacts the edge",
        "The edge queries its device information and stores that below its scl.",
    )?;
    controller.talk(player, &["0 BOOTSTRAP", "1 BOOT"], None).await?;
    let described = format!("{mgmt_objs}/deviceInfo");
    player.until(200, Request::get(&scl, &described), timeout.notification).await?;

    player.begin(
        "New firmware is uploaded",
        "Any server can host the file. Here it is the content of a container.",
    )?;
    let containers = format!("{scl}/containers");
    let right = body::access_right(Some("files"), &scl, &[]);
    player.expect(&[201], Request::post(&scl, &format!("{scl}/accessRights"), XML, right)).await?;
    let container = body::container("firmware", &format!("{scl}/accessRights/files"));
    player.expect(&[201], Request::post(&scl, &containers, XML, container)).await?;
    let instances = format!("{containers}/firmware/contentInstances");
    player.expect(&[201], Request::post(&scl, &instances, TEXT, NEW.to_owned())).await?;

    player.begin(
        "The firmware update is requested",
        "EXECUTE on the mgmtCmd that was created for the device. The response points to an execInstance, which will report the outcome.",
    )?;
    let url = format!("{}{instances}/latest/content", player.origin());
    let arguments = format!(r#"{{"execReqArgs":{{"execReqArg":[{{"name":"url","value":"{url}"}}]}}}}"#);
    let execute = Request::post(&scl, &format!("{mgmt_objs}/download/execEnable"), JSON, arguments);
    let ordered = player.expect(&[202], execute).await?;
    let location = ordered.headers.get(header::LOCATION).and_then(|location| location.to_str().ok());
    let instance =
        location.and_then(|location| location.find(&mgmt_objs).map(|at| location[at..].to_owned()));

    player.begin(
        "The controller receives the command, downloads the file and restarts",
        "It reports the completed transfer under the name of the execInstance.",
    )?;
    controller.talk(player, &["2 PERIODIC"], None).await?;
    let report = controller.install(player, &scl).await?;
    controller.talk(player, &["1 BOOT", "7 TRANSFER COMPLETE"], Some(report)).await?;

    player.begin("The command has finished", "execStatus is FINISHED, and faultCode 0 means success.")?;
    let instance = instance.unwrap_or_default();
    let ended = player.expect(&[200], Request::get(&scl, &instance)).await?;
    player.contains(&ended, "FINISHED")?;
    player.begin("The tree shows the new version", "The edge queried the device again after the restart.")?;
    let response = player.expect(&[200], Request::get(&scl, &described)).await?;
    player.contains(&response, &format!("firmwareVersion>{NEW}<"))?;
    player.begin("The controller is removed", "Its management objects are deleted with its scl.")?;
    player.expect(&[200, 204], Request::delete(&scl, &scl)).await?;
    Ok(())
}

/// A simulated TR-069 device.
struct Controller {
    client: Client,
    url: String,
    serial: String,
    firmware: String,
    cookie: Option<HeaderValue>,
    /// CommandKey and URL of a requested download.
    ordered: Option<(String, String)>,
}

impl Controller {
    fn new(edge: SocketAddr, serial: &str) -> Controller {
        Controller {
            client: Client::new(ClientConfig::default()),
            url: format!("http://{edge}/"),
            serial: serial.to_owned(),
            firmware: OLD.to_owned(),
            cookie: None,
            ordered: None,
        }
    }

    /// Runs a session with these events and an optional report, and prints the names of the messages.
    async fn talk(
        &mut self,
        player: &mut StepRunner,
        events: &[&str],
        report: Option<String>,
    ) -> Result<(), DemoError> {
        let messages = self.session(events, report).await.map_err(|source| player.no_answer(source))?;
        player.say(&format!("controller: Inform ({}); edge: {}", events.join(", "), messages.join(", ")))
    }

    async fn session(&mut self, events: &[&str], report: Option<String>) -> Result<Vec<String>, SendError> {
        self.cookie = None;
        let inform = self.inform(events);
        self.post(inform).await?;
        if let Some(report) = report {
            self.post(report).await?;
        }
        let mut messages = Vec::new();
        let mut question = self.post(String::new()).await?;
        while let Some(name) = between(&question, "<soap-env:Body><cwmp:", ">") {
            messages.push(name.to_owned());
            let response = self.answer(name, &question);
            question = self.post(response).await?;
        }
        Ok(messages)
    }

    async fn post(&mut self, message: String) -> Result<String, SendError> {
        let mut request = http::Request::new(Bytes::from(message));
        *request.method_mut() = http::Method::POST;
        *request.uri_mut() = self.url.parse().unwrap_or_default();
        if let Some(cookie) = &self.cookie {
            request.headers_mut().insert(header::COOKIE, cookie.clone());
        }
        let response = self.client.send(request, RESPONSE_TIMEOUT).await?;
        if let Some(cookie) = response.headers().get(header::SET_COOKIE) {
            self.cookie = Some(cookie.clone());
        }
        Ok(String::from_utf8_lossy(response.body()).into_owned())
    }

    fn parameters(&self) -> [(String, &str); 5] {
        [
            ("Manufacturer", "ACME"),
            ("ModelName", "Heating controller"),
            ("SerialNumber", &self.serial),
            ("HardwareVersion", "A"),
            ("SoftwareVersion", &self.firmware),
        ]
        .map(|(name, value)| (format!("{ROOT}DeviceInfo.{name}"), value))
    }

    fn inform(&self, events: &[&str]) -> String {
        let event =
            |code: &&str| format!("<EventStruct><EventCode>{code}</EventCode><CommandKey/></EventStruct>");
        let events: String = events.iter().map(event).collect();
        let content = format!(
            "<DeviceId><Manufacturer>ACME</Manufacturer><OUI>00D09E</OUI><ProductClass>Heating</ProductClass>\
             <SerialNumber>{}</SerialNumber></DeviceId><Event>{events}</Event><ParameterList>{}</ParameterList>",
            self.serial,
            self.values(|name| name.ends_with("Version"))
        );
        envelope("Inform", &content)
    }

    fn values(&self, is_wanted: impl Fn(&str) -> bool) -> String {
        let value = |(name, value): (String, &str)| {
            format!(
                "<ParameterValueStruct><Name>{name}</Name><Value xsi:type=\"xsd:string\">{value}</Value></ParameterValueStruct>"
            )
        };
        self.parameters().into_iter().filter(|(name, _)| is_wanted(name)).map(value).collect()
    }

    fn answer(&mut self, name: &str, question: &str) -> String {
        let text = |element: &str| between(question, &format!("<{element}>"), "<").unwrap_or_default();
        let content = match name {
            "GetParameterNames" => {
                let path = text("ParameterPath");
                let below = |(name, _): (String, &str)| {
                    let next = name.strip_prefix(path)?.split_inclusive('.').next()?;
                    Some(format!("<ParameterInfoStruct><Name>{path}{next}</Name></ParameterInfoStruct>"))
                };
                let mut names: Vec<String> = self.parameters().into_iter().filter_map(below).collect();
                names.dedup();
                format!("<ParameterList>{}</ParameterList>", names.concat())
            }
            "GetParameterValues" => {
                let values = self.values(|name| question.contains(&format!("<string>{name}</string>")));
                format!("<ParameterList>{values}</ParameterList>")
            }
            "Download" => {
                self.ordered = Some((text("CommandKey").to_owned(), text("URL").to_owned()));
                "<Status>1</Status>".to_owned()
            }
            _ => {
                let fault = "<detail><cwmp:Fault><FaultCode>9000</FaultCode></cwmp:Fault></detail>";
                return envelope("Fault", fault);
            }
        };
        envelope(&format!("{name}Response"), &content)
    }

    /// Downloads the requested firmware, whose content is its version, and returns the TransferComplete message.
    async fn install(&mut self, player: &StepRunner, from: &str) -> Result<String, DemoError> {
        let (key, url) = self.ordered.take().unwrap_or_default();
        let mut request = http::Request::new(Bytes::new());
        *request.uri_mut() = url.parse().unwrap_or_default();
        if let Ok(from) = HeaderValue::try_from(from) {
            request.headers_mut().insert(header::FROM, from);
        }
        let file =
            self.client.send(request, RESPONSE_TIMEOUT).await.map_err(|source| player.no_answer(source))?;
        self.firmware = String::from_utf8_lossy(file.body()).into_owned();
        let fault = "<FaultStruct><FaultCode>0</FaultCode><FaultString/></FaultStruct>";
        Ok(envelope("TransferComplete", &format!("<CommandKey>{key}</CommandKey>{fault}")))
    }
}

fn envelope(name: &str, content: &str) -> String {
    format!(
        "<soap:Envelope xmlns:soap=\"http://schemas.xmlsoap.org/soap/envelope/\" xmlns:cwmp=\"urn:dslforum-org:cwmp-1-0\" \
         xmlns:xsd=\"http://www.w3.org/2001/XMLSchema\" xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\"><soap:Body>\
         <cwmp:{name}>{content}</cwmp:{name}></soap:Body></soap:Envelope>"
    )
}

/// Returns the text between two delimiters.
fn between<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    Some(text.split_once(before)?.1.split_once(after)?.0)
}
