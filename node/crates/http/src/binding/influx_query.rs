//! The query API of InfluxDB 1 (docs/decisions/0139). A statement becomes fleet queries, so it has the same authentication,
//! permissions and limits.

use super::{Binding, expiry, influx, without_body::RequestWithoutBody};
use crate::{
    Handler, RequestBody, Response, gzip,
    handler::ListingError,
    http_status,
    identity::Identity,
    memory,
    request::{
        claims::Claims,
        criteria::{pairs, refuse},
        fleet::selection_of,
        readings::now,
    },
    response::ResponseContext,
};
use banyan_influxql::{Budget, Database, Epoch, Error, Execution, Scan, ScanKind, Statement};
use banyan_model::{
    Method, Refusal, RequestPrimitive, ResponsePrimitive, StatusCode, query::fleet::root_of,
    readings::READINGS,
};
use banyan_net::{Peer, Share, percent};
use banyan_program::internal::{on_query_threads, process_in_turn};
use bytes::Bytes;
use futures_util::StreamExt;
use http::{HeaderValue, header, request::Parts};
use parking_lot::Mutex;
use std::sync::Arc;

const FORM: &str = "application/x-www-form-urlencoded";
/// The entity of a client in open mode whose request names neither itself nor an application.
const ANONYMOUS: &str = "anonymous";

/// Why a statement has no result.
enum Failure {
    /// The reason is part of the response, and the later statements are not run.
    Statement(String),
    /// The whole request fails.
    Request(Box<ResponsePrimitive>),
}

/// What the statements of a request share. Only one step uses it at a time.
struct Output {
    response: banyan_influxql::Response,
    budget: Budget,
}

/// An authenticated request.
struct Client<'a> {
    /// A RETRIEVE of the readings of the sclBase.
    request: RequestPrimitive,
    head: Parts,
    peer: &'a Peer,
    is_post: bool,
    /// True in open mode without a `From` header.
    acts_as_application: bool,
}

impl<H: Handler, I: Identity> Binding<H, I> {
    pub(super) async fn query_as_influx(&self, head: Parts, body: RequestBody, peer: &Peer) -> Response {
        let mut context = ResponseContext::new(&http::Method::GET, &head.headers);
        let headers = head.headers.clone();
        let json = match self.query(head, body, peer, &mut context).await {
            Ok(json) => json,
            Err(failure) => return influx::response(&failure),
        };
        let mut response = influx::with_body(http::StatusCode::OK, Bytes::from(json));
        response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("private, no-cache"));
        gzip::apply(&headers, &mut response);
        if memory::charge_response(&mut response, true, || self.memory(context.tenant)) {
            return response;
        }
        self.refused.bodies.inc();
        influx::response(&memory::exhausted())
    }

    async fn query(
        &self,
        mut head: Parts,
        body: RequestBody,
        peer: &Peer,
        context: &mut ResponseContext,
    ) -> Result<String, Box<ResponsePrimitive>> {
        let invalid = |refusal: Refusal| Box::new(ResponsePrimitive::from(refusal));
        let mut parameters: Vec<_> =
            pairs(head.uri.query().unwrap_or_default()).collect::<Result<_, _>>().map_err(invalid)?;
        let is_post = head.method == http::Method::POST;
        let acts_as_application = !self.identity.is_proved() && !head.headers.contains_key(header::FROM);
        self.translate_query(&mut head, &parameters, acts_as_application).map_err(invalid)?;
        let claims = Claims::from(&head.headers);
        let request = self.read_head(&head, &claims, peer, context).await?;
        let RequestWithoutBody::Fleet(request) = self.without_body(&head, &claims, request, context)? else {
            return Err(invalid(refuse("Host", "not a name of this SCL")));
        };
        let memory = self.memory(context.tenant);
        let form = if is_post { Some(self.read_charged_body(&head, body, &memory).await?) } else { None };
        if let Some(form) = form.as_ref().filter(|form| !form.bytes.is_empty()) {
            let is_form = head
                .headers
                .get(header::CONTENT_TYPE)
                .is_some_and(|sent| sent.as_bytes().starts_with(FORM.as_bytes()));
            let text = str::from_utf8(&form.bytes).ok().filter(|_| is_form);
            let text = text.ok_or_else(|| invalid(refuse("Content-Type", &format!("expected {FORM}"))))?;
            let known = |pair: &Result<(String, String), Refusal>| {
                pair.as_ref().map_or(true, |(name, _)| ["q", "db", "epoch"].contains(&name.as_str()))
            };
            let own: Vec<_> = pairs(text).filter(known).collect::<Result<_, _>>().map_err(invalid)?;
            parameters.splice(..0, own);
        }
        let rejection = |reason: String| invalid(Refusal::new(StatusCode::BadRequest, reason));
        let parameter = |name| influx::parameter(&parameters, name);
        let text = parameter("q").ok_or_else(|| rejection("missing required parameter \"q\"".to_owned()))?;
        let epoch =
            parameter("epoch").map(Epoch::parse).transpose().map_err(|error| rejection(error.to_string()))?;
        let statements =
            process_in_turn(context.tenant, text.len(), || banyan_influxql::parse(text, now())).await;
        let statements = statements.map_err(|error| rejection(format!("error parsing query: {error}")))?;

        let mut share = Share::default();
        let budget = Budget::new(move |bytes| memory.grow(&mut share, bytes).is_ok());
        let output = Arc::new(Mutex::new(Output {
            response: banyan_influxql::Response::new(epoch.unwrap_or_default()),
            budget,
        }));
        let mut client = Client { request, head, peer, is_post, acts_as_application };
        let mut has_failed = false;
        for statement in statements {
            let outcome = if has_failed {
                Err(Failure::Statement("not executed".to_owned()))
            } else {
                self.run(statement, parameter("db"), &mut client, &output).await
            };
            match outcome {
                Ok(()) => {}
                Err(Failure::Request(failure)) => return Err(failure),
                Err(Failure::Statement(reason)) => {
                    output.lock().response.add_error(&reason);
                    has_failed = true;
                }
            }
        }
        let json = output.lock().response.finish();
        Ok(json)
    }

    /// Changes the target and the credentials to those of a RETRIEVE of the readings of all containers.
    fn translate_query(
        &self,
        head: &mut Parts,
        parameters: &[(String, String)],
        acts_as_application: bool,
    ) -> Result<(), Refusal> {
        if !matches!(head.method, http::Method::GET | http::Method::HEAD | http::Method::POST) {
            return Err(Refusal::new(StatusCode::MethodNotAllowed, "method: send a query with GET or POST"));
        }
        head.method = http::Method::GET;
        influx::set_target(head, &format!("{}/{READINGS}", self.config.scl.base))?;
        influx::translate_credential(head, parameters)?;
        if acts_as_application {
            set_application(head, influx::parameter(parameters, "db"))?;
        }
        Ok(())
    }

    async fn run(
        &self,
        statement: Statement,
        default_database: Option<&str>,
        client: &mut Client<'_>,
        output: &Arc<Mutex<Output>>,
    ) -> Result<(), Failure> {
        let name = statement.database().or(default_database).map(str::to_owned);
        let database = name.as_deref().map(Database::parse).transpose()?;
        if client.acts_as_application {
            set_application(&mut client.head, name.as_deref())?;
            let claims = Claims::from(&client.head.headers);
            client.request.requesting_entity = self.requesting_entity(client.peer, &claims).await?;
        }
        let name = name.unwrap_or_default();
        if let Some(database) = database.as_ref().filter(|_| statement.creates_database()) {
            self.create_database(database, client).await?;
            output.lock().response.add_success();
            return Ok(());
        }
        let mut execution = Execution::new(statement, database)?;
        for scan in execution.scans() {
            let rows = self.handler.fleet(client.request.clone(), Ok(selection_of(scan))).await?;
            let watch = self.watch_request(&client.head, client.peer).await?;
            let mut rows = Box::pin(expiry::until_ended(rows, watch));
            let output = Arc::clone(output);
            let step = async move {
                while let Some(part) = rows.next().await {
                    part?.iter().try_for_each(|rows| execution.add(rows, &mut output.lock().budget))?;
                }
                Ok(execution)
            };
            execution = run_step(step).await?;
        }
        if !execution.has_rows() {
            self.check_database(&name, execution.database(), client).await?;
        }
        let output = Arc::clone(output);
        run_step(async move {
            let Output { response, budget } = &mut *output.lock();
            Ok(execution.finish(response, budget)?)
        })
        .await
    }

    /// Fails if a database is missing or cannot be read, which must not look like one without readings.
    async fn check_database(
        &self,
        name: &str,
        database: &Database,
        client: &Client<'_>,
    ) -> Result<(), Failure> {
        let root = root_of(database.pattern());
        if root.holds_subtrees() {
            return Ok(());
        }
        let request = RequestPrimitive { target: root, ..client.request.clone() };
        let response = self.handler.exchange(request, client.peer).await.response;
        if http_status(response.status).is_success() {
            return Ok(());
        }
        if response.status != StatusCode::NotFound {
            return Err(response.into());
        }
        // A client may read some containers of an application without reading the application.
        let pattern = database.pattern().to_owned();
        let scan = Scan {
            pattern,
            names: Vec::new(),
            since: None,
            until: None,
            kind: ScanKind::Newest,
            statement: None,
        };
        let mut rows = self.handler.fleet(client.request.clone(), Ok(selection_of(scan))).await?;
        match rows.next().await.transpose()? {
            Some(part) if !part.is_empty() => Ok(()),
            _ => Err(Failure::Statement(format!("database not found: {name}"))),
        }
    }

    async fn create_database(&self, database: &Database, client: &Client<'_>) -> Result<(), Failure> {
        if !client.is_post {
            return Err(Failure::Statement("CREATE DATABASE requires POST".to_owned()));
        }
        if !database.is_bucket() {
            return Err(Failure::Statement(
                "a pattern cannot be created; name a bucket such as home/sensors".to_owned(),
            ));
        }
        let target = root_of(database.pattern()).child(READINGS);
        if !target.is_sound() {
            return Err(Failure::Statement("invalid name for a database".to_owned()));
        }
        let store = RequestPrimitive { target, method: Method::Create, ..client.request.clone() };
        self.create_container(&store, client.peer).await.map_err(Failure::Request)
    }
}

/// Runs a step of a statement on the query threads.
async fn run_step<T: Send + 'static>(
    step: impl Future<Output = Result<T, Failure>> + Send + 'static,
) -> Result<T, Failure> {
    on_query_threads(step).await.map_err(|why| Refusal::new(StatusCode::InternalServerError, why))?
}

/// Makes the client the application of a database, as in a write.
fn set_application(head: &mut Parts, database: Option<&str>) -> Result<(), Refusal> {
    let application = database.and_then(|name| name.split('/').next()).unwrap_or(ANONYMOUS);
    if application.contains(['+', '#']) {
        return Err(refuse(
            "From",
            "missing; a database with many applications needs this header, such as From: /m2m",
        ));
    }
    let from =
        HeaderValue::try_from(percent::encode(application)).map_err(|_| refuse("db", "not a valid name"))?;
    head.headers.insert(header::FROM, from);
    Ok(())
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        match error {
            Error::Invalid(reason) => Failure::Statement(reason),
            Error::Exhausted => memory::exhausted().into(),
        }
    }
}

impl From<ListingError> for Failure {
    fn from(error: ListingError) -> Failure {
        Refusal::new(StatusCode::ServiceUnavailable, error.0).into()
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        ResponsePrimitive::from(refusal).into()
    }
}

impl From<ResponsePrimitive> for Failure {
    fn from(response: ResponsePrimitive) -> Failure {
        Failure::Request(response.into())
    }
}
