//! CREATE, UPDATE and DELETE.

use super::{
    Call,
    address::Address,
    answer::{Code, OneM2mResponse},
    copies::CSE_BASE_COPY,
    devices,
    parameters::{Content, Operation, Parameters, ResponseType},
    timing,
};
use banyan_codec::{
    internal::unvalidated_definition,
    onem2m::{Element, FLEX_CONTAINER, Serialization, Specializations, check_creatable},
};
use banyan_model::{
    Body, Entity, Method, Path, Refusal, Representation, RequestPrimitive, ResourceType, StatusCode, Value,
    internal::{Reason, SIZE_HAS_NAMES},
    onem2m::{
        address, copies, extra,
        filter::parse_time,
        generic,
        id::{ADMINISTRATOR, ae_id, is_name},
        rate_limit,
        types::number,
    },
    onem2m_request::Purpose,
    readings::{MeasuredSpan, ReadingsRequest},
};
use banyan_net::TenantId;
use banyan_program::internal::process_in_turn;
use serde_json::value::{RawValue, to_raw_value};
use std::sync::{Arc, LazyLock};

static NONE_ADDED: LazyLock<Specializations> = LazyLock::new(Specializations::default);

impl Call {
    /// Creates an instance that needs a single request to the cluster, which is the most frequent request. Returns `None`
    /// without any effect for every other request, and for one that needs a lookup or a rule with `aca`.
    pub(super) async fn create_plain_instance(
        &self,
        address: &Address,
    ) -> Option<Result<OneM2mResponse, OneM2mResponse>> {
        let Parameters { head, .. } = &*self.parameters;
        let is_plain = (head.operation, head.number) == (Operation::Create, Some(number::INSTANCE))
            && self.parameters.response_type == ResponseType::Blocking
            && !self.parameters.is_forwarded
            && self.parameters.attributes.is_empty()
            && head.timing.start.is_none()
            && !address.is_cse_base()
            && address.request.is_none()
            && !address.names.iter().any(|name| name == "pcu")
            && address.after_fan_out_point().is_none()
            && self.cse.check_feature().is_ok();
        if !is_plain {
            return None;
        }
        let instance = process_in_turn(self.originator.tenant, self.body.len(), || {
            let element = Element::parse(&self.body)?;
            let name = head.name.as_deref();
            self.dialect().create(number::INSTANCE, element, name, &self.originator.id, &NONE_ADDED)
        })
        .await;
        let body = Body::Representation(instance.ok().filter(|instance| !generic::needs_feature(instance))?);
        self.cse.forwarder.unreached.report_request(&self.originator.entity.0);
        let request = RequestPrimitive { body, ..self.request(Method::Create, Purpose::Operation) };
        let response = self
            .cse
            .send_if_cached(address, request)
            .await
            .filter(|response| !Reason::LacksOperation.matches(&response.info))?;
        Some(self.result(response).await)
    }

    pub(super) async fn create(mut self, mut address: Address) -> Result<OneM2mResponse, OneM2mResponse> {
        let number = self.parameters.head.number.unwrap_or_default();
        check_creatable(number)?;
        let generated;
        let mut element = parse_element(self.originator.tenant, &self.body).await?;
        self.parameters.written = element.attribute_names();
        if let Some(time) = self.relative_generation_time(&element) {
            generated = time;
            element.set_attribute("dgt", &generated);
        }
        let added = self.added_for(&element).await?;
        let added = added.as_deref().unwrap_or(&NONE_ADDED);
        let cnd = element
            .attribute(generic::SPECIALIZATION)
            .and_then(|json| serde_json::from_str::<String>(json).ok());
        let unvalidated = cnd.map(|cnd| self.unvalidated(&element, &cnd, added)).transpose()?.flatten();
        let added = unvalidated.as_ref().unwrap_or(added);
        let name = self.parameters.head.name.as_deref();
        let decode = || self.dialect().create(number, element, name, &self.originator.id, added);
        let mut resource = process_in_turn(self.originator.tenant, self.body.len(), decode).await?;
        if number == FLEX_CONTAINER {
            self.complete_flex_container(&mut resource);
        }
        if number == number::POLLING_CHANNEL && self.originator.id == ADMINISTRATOR && !self.parameters.is_old
        {
            Box::pin(self.authorize(Method::Create, &address, &resource)).await?;
            let why = "only an AE or a CSE can create its pollingChannel; send the request with its ID";
            return Err(OneM2mResponse::refusal(Code::NO_PRIVILEGE, why));
        }
        if [number::AE, number::REMOTE_CSE, CSE_BASE_COPY].contains(&number) && !address.is_cse_base() {
            return Err(self.wrong_parent());
        }
        if self.parameters.head.supported_release() == "4"
            && resource.text("api").is_some_and(|api| api.starts_with('r'))
        {
            return Err(OneM2mResponse::bad_request(
                "api: from release 4 on, a registered App-ID starts with R",
            ));
        }
        if number > number::ANNOUNCED {
            Box::pin(self.accept_copy(number, &mut resource)).await?;
        }
        if number == number::REMOTE_CSE {
            Box::pin(self.register_cse(&mut resource)).await?;
        } else if let Some(application) = &self.originator.application {
            resource
                .attributes
                .retain(|(name, value)| *name != extra::NAME || *value != Value::Text(application.clone()));
            resource.set("appId", Value::Text(application.clone()));
            self.check_own_name(application, &resource)?;
        } else if resource.get("id").is_none() && (address.is_cse_base() || number == number::SUBSCRIPTION) {
            // Generate the name here, because it determines the shard and is part of the verification request.
            let element = generic::element(&resource).unwrap_or_default();
            let prefix = element.rsplit(':').next().filter(|name| is_name(name)).unwrap_or("resource");
            resource.set("id", Value::Text(format!("{prefix}_{:016x}", banyan_client::number_for_name())));
        }
        if address.is_cse_base() {
            address = Box::pin(self.below_cse_base(&mut resource)).await?.into();
        }
        if number == number::SUBSCRIPTION && self.cse.has_types_feature() {
            resource.set(extra::RELEASE, Value::Text(self.parameters.head.supported_release().to_owned()));
        }
        Box::pin(self.write(Method::Create, address, resource)).await
    }

    /// Adds what depends on the release of the request and of the cluster to a new flexContainer.
    fn complete_flex_container(&self, flex: &mut Representation) {
        if self.parameters.head.supported_release() == "4" {
            let parents =
                extra::texts(flex, generic::PARENTS).iter().cloned().chain([number::NODE.to_string()]);
            flex.set(generic::PARENTS, Value::List(parents.collect()));
        }
        if self.cse.has_topics_and_sizes() {
            flex.set(SIZE_HAS_NAMES, Value::Bool(true));
        }
    }

    /// Returns the definition for a flexContainer whose `cnd` is unknown, if `onem2m.accept_unknown_cnd` is set.
    fn unvalidated(
        &self,
        element: &Element<'_>,
        cnd: &str,
        added: &Specializations,
    ) -> Result<Option<Specializations>, Refusal> {
        let is_unknown = self.cse.accepts_unknown_cnd
            && element.is_specialization()
            && element.specializations(added).all(|of| of.specialization() != Some(cnd));
        is_unknown.then(|| unvalidated_definition(element, cnd)).transpose()
    }

    /// Returns the timestamp for the `dgt` of an instance, if that is a number of milliseconds from now.
    fn relative_generation_time(&self, element: &Element<'_>) -> Option<Box<RawValue>> {
        let sent = element.attribute("dgt").filter(|_| !element.is_specialization())?;
        // XML does not distinguish numbers from strings.
        let is_xml = self.parameters.head.serialization == Serialization::Xml;
        let millis: i64 = if is_xml { sent.trim_matches('"') } else { sent }.parse().ok()?;
        to_raw_value(&timing::precise_time_after(millis)?).ok()
    }

    pub(super) async fn update(mut self, address: Address) -> Result<OneM2mResponse, OneM2mResponse> {
        let element = parse_element(self.originator.tenant, &self.body).await?;
        self.parameters.written = element.attribute_names();
        let added = self.added_for(&element).await?;
        let added = added.as_deref().unwrap_or(&NONE_ADDED);
        // An UPDATE has no `cnd`, so only its target can select among several definitions of an element.
        let is_ambiguous = element.is_specialization()
            && (self.cse.accepts_unknown_cnd || element.specializations(added).nth(1).is_some());
        let target = if is_ambiguous { Some(Box::pin(self.locate(&address)).await?.view) } else { None };
        let cnd = target.as_ref().and_then(|target| target.text(generic::SPECIALIZATION));
        let unvalidated = cnd.map(|cnd| self.unvalidated(&element, cnd, added)).transpose()?.flatten();
        let added = unvalidated.as_ref().unwrap_or(added);
        let mut changes = match self.command_execution(&element)? {
            Some(execution) => execution,
            None => {
                process_in_turn(self.originator.tenant, self.body.len(), || {
                    self.dialect().update(element, cnd, added)
                })
                .await?
            }
        };
        if changes.get(generic::NAMED).is_some() {
            Box::pin(self.check_exclusions(&address, &changes)).await?;
            if changes.long(extra::TYPE) == Some(FLEX_CONTAINER.into()) && self.cse.has_topics_and_sizes() {
                changes.set(SIZE_HAS_NAMES, Value::Bool(true));
            }
        }
        if devices::may_have_actions(&changes)
            && let Some(response) = Box::pin(self.update_device(&address, &changes)).await?
        {
            return Ok(response);
        }
        if changes.resource_type == ResourceType::Scl {
            Box::pin(self.update_registration(&address, &changes)).await?;
        }
        self.write(Method::Update, address, changes).await
    }

    /// Rejects an UPDATE that sets an attribute which excludes a stored one. The changes remove the excluded attribute although
    /// the client has not named it, so that concurrent updates cannot leave both.
    async fn check_exclusions(
        &self,
        address: &Address,
        changes: &Representation,
    ) -> Result<(), OneM2mResponse> {
        let written = &self.parameters.written;
        let is_excluded =
            |(name, json): &(&str, &str)| *json == "null" && !written.iter().any(|sent| sent == name);
        let Some((excluded, _)) = generic::named(changes).find(is_excluded) else { return Ok(()) };
        let target = self.authorize(Method::Update, address, changes).await?.path;
        if !address::is_fan_out_point(&target) {
            let stored =
                self.view(self.cse.send(&target.into(), self.cse.question(Purpose::Operation)).await)?;
            if generic::named(&stored).all(|(name, _)| name != excluded) {
                return Ok(());
            }
        }
        let why = format!(
            "{}: cannot be set while the resource has {excluded}; set {excluded} to null in the same request",
            written.join(", ")
        );
        Err(OneM2mResponse::bad_request(why))
    }

    /// Returns the operator's definitions, if the body may need them.
    async fn added_for(&self, element: &Element<'_>) -> Result<Option<Arc<Specializations>>, OneM2mResponse> {
        if element.is_specialization() {
            Box::pin(self.cse.added_specializations()).await.map(Some)
        } else {
            Ok(None)
        }
    }

    /// Deletes the target. Any content for the response is retrieved first.
    pub(super) async fn delete(&self, address: &Address) -> Result<OneM2mResponse, OneM2mResponse> {
        let request = self.request(Method::Delete, Purpose::Operation);
        if self.parameters.content == Content::Nothing {
            return self.execute(address, request).await;
        }
        self.reject_non_blocking()?;
        let location = self.locate(address).await?;
        if address::is_fan_out_point(&location.path) {
            return Err(OneM2mResponse::refusal(
                Code::NOT_IMPLEMENTED,
                "rcn: a DELETE through fopt cannot return content",
            ));
        }
        let shown = self.retrieve(address).await?;
        // `la` may refer to a different instance by now.
        let target = shown.resource().map_or_else(|| address.clone(), |path| path.clone().into());
        let deletion = self.execute(&target, request).await?;
        Ok(shown.with_code(deletion.code))
    }

    /// Executes the client's request and returns its result.
    pub(super) async fn execute(
        &self,
        address: &Address,
        mut request: RequestPrimitive,
    ) -> Result<OneM2mResponse, OneM2mResponse> {
        if self.parameters.is_conditional_write()
            && request.method != Method::Retrieve
            && let Some(onem2m) = &mut request.onem2m
        {
            self.cse.check_types_feature()?;
            onem2m.filter = self.criteria_for_nodes();
        }
        request.group_request.clone_from(&self.parameters.head.group_request);
        self.cse.forwarder.unreached.report_request(&self.originator.entity.0);
        if self.parameters.response_type != ResponseType::Blocking {
            return Box::pin(self.defer(address, request)).await;
        }
        let response = match request.method {
            Method::Update => Box::pin(self.send_update(address, request)).await?,
            _ => self.cse.send(address, request).await,
        };
        self.result(response).await
    }

    /// Returns true if `onem2m.own_names` applies to the originator.
    pub(super) fn is_name_restricted(&self) -> bool {
        self.cse.demands_own_name && self.originator.entity.0 != self.cse.scl.base
    }

    /// Rejects a registration under a name that may be the ID of another application, if `onem2m.own_names` is set.
    fn check_own_name(&self, application: &str, resource: &Representation) -> Result<(), OneM2mResponse> {
        if self.is_name_restricted()
            && resource.text(extra::NAME).is_some_and(|name| name != ae_id(application))
        {
            let why = format!("rn: must be {application} or omitted, because onem2m.own_names is set");
            return Err(OneM2mResponse::refusal(Code::NO_PRIVILEGE, why));
        }
        Ok(())
    }

    /// Returns the target for a new child of CSEBase. The child's id must be final before the request is routed to its
    /// shard.
    async fn below_cse_base(&self, resource: &mut Representation) -> Result<Path, OneM2mResponse> {
        let may_stand = generic::may_contain(&Representation::new(ResourceType::SclBase), resource);
        let collection =
            address::collection_for(ResourceType::SclBase, resource.resource_type).filter(|_| may_stand);
        let collection = collection.ok_or_else(|| self.wrong_parent())?;
        let Some(name) = resource.text("id") else { return Ok(Path::scl_base().child(collection)) };
        if resource.resource_type == ResourceType::Subscription {
            // An unauthorized client must not learn that the name is taken.
            self.authorize(Method::Create, &Address::default(), resource).await?;
            return match self.cse.look_up(name).await {
                Ok(_) => {
                    Err(OneM2mResponse::refusal(Code::CONFLICT, format!("rn: {name} is already in use")))
                }
                Err(refusal) if refusal.status == StatusCode::NotFound => Ok(Path::scl_base()),
                Err(failure) => Err((*failure).into()),
            };
        }
        resource.set("id", Value::Text(address::id_of(collection, name)));
        Ok(Path::scl_base().child(collection))
    }

    async fn write(
        mut self,
        method: Method,
        address: Address,
        mut resource: Representation,
    ) -> Result<OneM2mResponse, OneM2mResponse> {
        self.dialect().localize_rules(&self.cse.provider, &mut resource);
        if resource.resource_type == ResourceType::Subscription {
            Box::pin(self.check_criteria(method, &address, &resource)).await?;
        }
        self.resolve_references(&address, &mut resource).await?;
        let new_copies = match resource.get(copies::ADDRESSES) {
            Some(_) => Box::pin(self.place_copies(method, &address, &mut resource)).await?,
            None => Vec::new(),
        };
        if resource.resource_type == ResourceType::Subscription
            && ["ln", "bn"].iter().any(|name| resource.get(name).is_some())
            && self.cse.has_types_feature()
        {
            resource.set(generic::COUNTS_BATCH, Value::Bool(true));
        }
        if resource.get(extra::FORWARDING_TARGETS).is_some() && address.after_fan_out_point().is_some() {
            let why = "nfu: the aggregation of a group's notifications is not implemented; use nu and bn";
            return Err(OneM2mResponse::refusal(Code::NOT_IMPLEMENTED, why));
        }
        if resource.resource_type == ResourceType::Subscription && !self.cse.has_types_feature() {
            // Until then, the nodes spread the notifications evenly, as release 0.3.0 does.
            resource.attributes.retain(|(name, _)| ![rate_limit::COUNT, rate_limit::LENGTH].contains(name));
        }
        if generic::needs_feature(&resource) {
            self.cse.check_types_feature()?;
        }
        // A registered CSE needs no permission for its single CSEBaseAnnc. Without authentication, neither does a policy below
        // CSEBase, because applications for ACME expect that.
        let is_open = resource.resource_type == ResourceType::AccessRight
            && !self.cse.demands_proof
            && address.start.root_collection().is_some()
            && self.parameters.response_type == ResponseType::Blocking;
        if method == Method::Create && (is_open || resource.long(extra::TYPE) == Some(CSE_BASE_COPY.into())) {
            self.originator.entity = Entity(self.cse.scl.base.clone());
        }
        if resource.get(extra::TARGETS).is_none() {
            let response = self.send_resource(method, &address, resource).await?;
            if !new_copies.is_empty() && self.parameters.response_type == ResponseType::Blocking {
                Box::pin(self.cse.await_copies(&new_copies)).await;
            }
            return Ok(response);
        }
        // A single-threaded device responds to the verification only after its own request has timed out, so the write
        // runs in a task that outlives the request.
        let permit = self
            .outbound_permit()
            .ok_or_else(|| OneM2mResponse::busy("too many subscriptions are being verified"))?;
        let verified = banyan_trace::within(banyan_trace::current(), async move {
            self.verify(method, &address, &resource).await?;
            drop(permit);
            self.send_resource(method, &address, resource).await
        });
        tokio::spawn(verified)
            .await
            .unwrap_or_else(|failure| Err(OneM2mResponse::refusal(Code::INTERNAL_ERROR, failure.to_string())))
    }

    async fn send_resource(
        &self,
        method: Method,
        address: &Address,
        resource: Representation,
    ) -> Result<OneM2mResponse, OneM2mResponse> {
        // An instance of a timeSeries is a reading that was measured at its dgt.
        let is_measured = resource.long(extra::TYPE) == Some(number::TIME_SERIES_INSTANCE.into());
        let span = resource.text("dgt").filter(|_| is_measured).and_then(parse_time).map(MeasuredSpan::at);
        let request = RequestPrimitive {
            readings: span.map(|span| ReadingsRequest::Store {
                span: Some(span),
                once: false,
                is_retained: false,
            }),
            body: Body::Representation(resource),
            ..self.request(method, Purpose::Operation)
        };
        self.execute(address, request).await
    }
}

async fn parse_element(tenant: TenantId, body: &[u8]) -> Result<Element<'_>, Refusal> {
    process_in_turn(tenant, body.len(), || Element::parse(body)).await
}
