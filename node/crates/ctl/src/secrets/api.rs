//! Client for the Secrets of the Kubernetes API server.

use super::SecretsError;
use banyan_http::{Client, ClientConfig, SendError};
use banyan_net::tls;
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http::{Method, Request, StatusCode, header};
use serde_json::{Value, json};
use std::{collections::BTreeMap, env, fs, path::Path, time::Duration};
use zeroize::Zeroizing;

/// The service account directory in every pod.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Content of a Secret: text values by key.
pub(crate) type Entries = BTreeMap<String, String>;

/// Type of a Secret, which determines how Kubernetes validates its content.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// Has at least `tls.crt` and `tls.key`.
    Tls,
    /// Has any keys.
    Opaque,
}

/// Client for the Secrets of one namespace, with the service account of this pod.
pub(super) struct Api {
    client: Client,
    /// `host:port`.
    server: String,
    authorization: Zeroizing<String>,
    namespace: String,
    labels: Value,
}

impl Api {
    /// Connects to the API server of the cluster that this pod runs in.
    pub(super) fn of_pod(namespace: &str, labels: &[(String, String)]) -> Result<Api, SecretsError> {
        let variable = |name| env::var(name).map_err(|_| SecretsError::NoPod(name));
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let port = variable("KUBERNETES_SERVICE_PORT")?;
        // An IPv6 address needs brackets.
        let server = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        Api::at(server, Path::new(ACCOUNT), namespace, labels)
    }

    /// Connects to an API server, with a service account's files.
    pub(super) fn at(
        server: String,
        account: &Path,
        namespace: &str,
        labels: &[(String, String)],
    ) -> Result<Api, SecretsError> {
        let file = account.join("token");
        let token = match fs::read_to_string(&file) {
            Ok(token) => Zeroizing::new(token),
            Err(source) => return Err(SecretsError::NoAccount { file, source }),
        };
        let trusted = tls::client(&account.join("ca.crt"), None)?;
        Ok(Api {
            client: Client::new(ClientConfig { tls: Some(trusted), ..ClientConfig::default() }),
            server,
            authorization: Zeroizing::new(format!("Bearer {}", token.trim())),
            namespace: namespace.to_owned(),
            labels: labels.iter().cloned().collect(),
        })
    }

    /// Returns the content of a Secret; `None` if it does not exist.
    pub(super) async fn get(&self, name: &str) -> Result<Option<Entries>, SecretsError> {
        let (status, response) =
            self.ask("get", name, Method::GET, &format!("/{name}"), Bytes::new()).await?;
        if status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        let data = response["data"].as_object().into_iter().flatten();
        let entry = |(key, value): (&String, &Value)| {
            let bytes = BASE64_STANDARD.decode(value.as_str()?).ok()?;
            Some((key.clone(), String::from_utf8(bytes).ok()?))
        };
        // Skip entries that are not UTF-8; this command writes only text.
        Ok(Some(data.filter_map(entry).collect()))
    }

    /// Creates a Secret; returns false if the name is taken.
    pub(super) async fn create(
        &self,
        name: &str,
        kind: Kind,
        entries: &Entries,
    ) -> Result<bool, SecretsError> {
        let data: Value =
            entries.iter().map(|(key, text)| (key.clone(), BASE64_STANDARD.encode(text))).collect();
        let secret = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": { "name": name, "namespace": self.namespace, "labels": self.labels },
            "type": match kind {
                Kind::Tls => "kubernetes.io/tls",
                Kind::Opaque => "Opaque",
            },
            "data": data,
        });
        let (status, _) = self.ask("create", name, Method::POST, "", secret.to_string().into()).await?;
        Ok(status != StatusCode::CONFLICT)
    }

    /// Sends a request and returns the response. A 404 for GET or a 409 for POST is not an error, because it indicates
    /// whether the Secret exists.
    async fn ask(
        &self,
        verb: &'static str,
        name: &str,
        method: Method,
        below: &str,
        body: Bytes,
    ) -> Result<(StatusCode, Value), SecretsError> {
        let expects_none = method == Method::GET;
        let address = format!("https://{}/api/v1/namespaces/{}/secrets{below}", self.server, self.namespace);
        let unreachable = |source| SecretsError::Unreachable { server: self.server.clone(), source };
        let request = Request::builder()
            .method(method)
            .uri(&address)
            .header(header::AUTHORIZATION, self.authorization.as_str())
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::ACCEPT, "application/json")
            .header(header::USER_AGENT, "banyan")
            .body(body)
            .map_err(|_| unreachable(SendError::Address { uri: address.clone() }))?;
        let (head, body) =
            self.client.send(request, RESPONSE_TIMEOUT).await.map_err(unreachable)?.into_parts();
        // The response may come from a proxy and not be JSON, in which case it is shown verbatim.
        let response = serde_json::from_slice(&body).unwrap_or(Value::Null);
        let status = head.status;
        let tells = if expects_none { StatusCode::NOT_FOUND } else { StatusCode::CONFLICT };
        if status.is_success() || status == tells {
            return Ok((status, response));
        }
        let message = match response["message"].as_str() {
            Some(message) => message.to_owned(),
            None => String::from_utf8_lossy(&body).into_owned(),
        };
        let name = name.to_owned();
        Err(match status {
            StatusCode::FORBIDDEN => SecretsError::Forbidden { verb, name, said: message },
            _ => SecretsError::Refused { verb, name, status: status.as_u16(), said: message },
        })
    }
}
