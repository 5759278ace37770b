//! Turns an UPDATE of a managed device's management object into the ETSI M2M action that the device executes
//! (docs/onem2m.md). The originator needs the same permission as for that action.

use super::{
    Call,
    address::Address,
    answer::{Code, OneM2mResponse},
    parameters::{Content, Operation, ResponseType},
};
use banyan_codec::onem2m::{Element, Specializations};
use banyan_http::Handler;
use banyan_model::{
    Body, Method, Path, Representation, RequestPrimitive, ResourceType, StatusCode,
    onem2m::{device::CURRENT, extra, generic},
};
use serde_json::Value as Json;

/// The only attribute of a mgmtCmd that can be written. Its changes carry no attribute, because the nodes do not know it.
const EXECUTES: &str = "exe";
/// Each attribute that starts an action when it is true, with its management object and the path of the action below it.
const ACTIONS: [(&str, ResourceType, &[&str]); 6] = [
    (EXECUTES, ResourceType::MgmtCmd, &["execEnable"]),
    ("rbo", ResourceType::EtsiReboot, &["rebootAction", "reboot"]),
    ("far", ResourceType::EtsiReboot, &["rebootAction", "factoryReset"]),
    ("ud", ResourceType::EtsiFirmware, &[CURRENT, "firmwareAction", "fwDownloadAndUpdate"]),
    ("ena", ResourceType::EtsiDeviceCapability, &["capabilityAction", "devCapEnable"]),
    ("dis", ResourceType::EtsiDeviceCapability, &["capabilityAction", "devCapDisable"]),
];
/// The other attribute that can be written, and its path below the firmware object.
const URL: (&str, [&str; 2]) = ("url", [CURRENT, "firmwareURL"]);

/// Returns true if the changes are for a kind of management object that a device acts on.
pub(super) fn may_have_actions(changes: &Representation) -> bool {
    changes.resource_type == ResourceType::MgmtCmd
        || changes.get(extra::DEFINITION).is_some()
            && matches!(generic::element(changes).as_deref(), Some("m2m:rbo" | "m2m:fwr" | "m2m:dvc"))
}

impl Call {
    /// Returns the changes for the body that executes a mgmtCmd; `None` for the body of another type.
    pub(super) fn command_execution(
        &self,
        element: &Element<'_>,
    ) -> Result<Option<Representation>, OneM2mResponse> {
        if element.name() != "m2m:mgc" {
            return Ok(None);
        }
        let is_true = element.attribute(EXECUTES).is_some_and(|value| value.trim_matches('"') == "true");
        if !is_true || element.attribute_names().len() > 1 {
            let why = r#"m2m:mgc: only {"exe": true} is implemented; change the command through ETSI M2M"#;
            return Err(OneM2mResponse::refusal(Code::NOT_IMPLEMENTED, why));
        }
        self.cse.check_types_feature()?;
        Ok(Some(Representation::new(ResourceType::MgmtCmd)))
    }

    /// Queues the command for a member of a group, whose node has rejected it as a change to a device. Returns `None` if the
    /// request is not such a command.
    pub(super) async fn update_member_device(
        &self,
        member: &str,
    ) -> Result<Option<OneM2mResponse>, OneM2mResponse> {
        let head = &self.parameters.head;
        let is_update =
            head.operation == Operation::Update && self.parameters.response_type == ResponseType::Blocking;
        let Some(start) = self.cse.scl.local_path(member).filter(|_| is_update) else { return Ok(None) };
        let element = Element::parse(&self.body)?;
        let changes = match self.command_execution(&element)? {
            None if element.is_specialization() => return Ok(None),
            None => self.dialect().update(element, None, &Specializations::default())?,
            Some(execution) => execution,
        };
        let names = self.cse.address(&head.to)?.after_fan_out_point().unwrap_or_default().to_vec();
        let address = Address { start, names, request: None };
        if may_have_actions(&changes) { self.update_device(&address, &changes).await } else { Ok(None) }
    }

    /// Queues the command for a device, which may be asleep. Returns `None` if the target is not an object of a device.
    pub(super) async fn update_device(
        &self,
        address: &Address,
        changes: &Representation,
    ) -> Result<Option<OneM2mResponse>, OneM2mResponse> {
        let location = self.authorize(Method::Update, address, changes).await?;
        let actions = || ACTIONS.iter().filter(|(_, object, _)| *object == location.view.resource_type);
        if actions().next().is_none() || generic::element(&location.view) != generic::element(changes) {
            return Ok(None);
        }
        let is_known = |name: &str| {
            [extra::TYPE, extra::DEFINITION, URL.0].contains(&name) || actions().any(|(own, ..)| *own == name)
        };
        let unsupported = |why: String| Err(OneM2mResponse::refusal(Code::NOT_IMPLEMENTED, why));
        if let Some((name, _)) = changes.attributes.iter().find(|(name, _)| !is_known(name)) {
            return unsupported(format!(
                "{name}: cannot be changed on a managed device; only rbo, far, url, ud, ena and dis can"
            ));
        }
        if self.parameters.is_conditional_write() {
            return unsupported("fc: a command for a device cannot have filter criteria".to_owned());
        }
        self.reject_non_blocking()?;
        let below = |segments: &[&str]| {
            segments.iter().fold(location.path.clone(), |path, segment| path.child(*segment))
        };
        if let Some(url) = changes.get(URL.0) {
            let body = Body::Attribute { name: URL.1[1].to_owned(), value: url.clone() };
            self.send_to_device(Method::Update, below(&URL.1), body).await?;
        }
        for (.., action) in actions().filter(|(name, ..)| *name == EXECUTES || extra::is_set(changes, name)) {
            self.send_to_device(Method::Execute, below(action), Body::None).await?;
        }
        let view = match self.parameters.content {
            Content::Nothing => None,
            _ => self.readable(&location.path.clone().into()).await?,
        };
        let shown = view.map(|view| self.shown(&view)).transpose()?;
        let content =
            shown.map_or(Json::Null, |(_, name, attributes)| self.parameters.selected(name, attributes));
        Ok(Some(OneM2mResponse::new(Code::UPDATED, content).about(location.path)))
    }

    async fn send_to_device(&self, method: Method, target: Path, body: Body) -> Result<(), OneM2mResponse> {
        let request = RequestPrimitive {
            body,
            ..RequestPrimitive::new(method, target, self.originator.entity.clone())
        };
        let response = self.cse.forwarder.handle(request).await;
        if matches!(response.status, StatusCode::Ok | StatusCode::Accepted) {
            Ok(())
        } else {
            Err(self.refusal(response))
        }
    }
}
