//! The objects of a release in Kubernetes, through the service account of the job. `templates/upgrade.yaml` of the
//! chart grants the rights for these requests.

use std::sync::Arc;

use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, Request};
use kalda_client::http;
use kalda_model::BrokerId;
use kalda_net::SystemNet;
use kalda_tools::failure::{Failure, Outcome};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::members::Ids;
use super::pods::Pod;
use super::release::Release;
use super::{PAUSE, Stop};

const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// An annotation of the controllers' StatefulSet.
const LEAVING: &str = "kalda/leaving";
const CORE: &str = "api/v1";
const APPS: &str = "apis/apps/v1";
/// The server may be restarting, and new rights take a moment.
const ATTEMPTS: u32 = 60;

pub(super) struct Api {
    server: String,
    tls: Arc<rustls::ClientConfig>,
    namespace: String,
    /// The first part of the names of all objects.
    name: String,
    /// The labels of the nodes.
    selector: String,
}

/// `updateStrategy.type` of a StatefulSet.
#[derive(Clone, Copy, Debug)]
pub(super) enum Strategy {
    OnDelete,
    RollingUpdate,
}

impl Api {
    pub(super) fn new(name: &str, selector: &str) -> Outcome<Self> {
        let variable = |name: &str| {
            std::env::var(name).map_err(|_| {
                Failure::Message(format!("{name} is not set, so this is no pod of Kubernetes"))
            })
        };
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let tls = kalda_security::tls::client_config(&|setting| match setting {
            "ssl.truststore.type" => Some("PEM".to_owned()),
            "ssl.truststore.location" => Some(format!("{ACCOUNT}/ca.crt")),
            _ => None,
        });
        Ok(Self {
            server: format!("https://{host}:{}", variable("KUBERNETES_SERVICE_PORT")?),
            tls: tls.map_err(|error| Failure::Message(error.to_string()))?,
            namespace: of_account("namespace")?,
            name: name.to_owned(),
            selector: selector.to_owned(),
        })
    }

    /// The nodes in the ConfigMap whose name has this end.
    pub(super) async fn release(&self, suffix: &str) -> Outcome<Option<Release>> {
        let path = format!("configmaps/{}-{suffix}", self.name);
        let found = self.call(Method::GET, CORE, &path, None).await?;
        found.map(|it| Release::read(&it["data"]).map_err(Failure::Message)).transpose()
    }

    pub(super) async fn required_release(&self, suffix: &str) -> Outcome<Release> {
        let missing = || Failure::Message(format!("ConfigMap {}-{suffix} is missing", self.name));
        self.release(suffix).await?.ok_or_else(missing)
    }

    /// The pods, as soon as the StatefulSets know their newest revisions.
    pub(super) async fn pods(&self) -> Outcome<Vec<Pod>> {
        loop {
            let sets = self.list(APPS, "statefulsets").await?;
            if sets
                .iter()
                .all(|it| it["status"]["observedGeneration"] == it["metadata"]["generation"])
            {
                let pods = self.list(CORE, "pods").await?;
                return Ok(pods.iter().filter_map(|it| Pod::read(it, &sets)).collect());
            }
            sleep(PAUSE).await;
        }
    }

    /// Returns whether the pod stops. It never stops a successor with the same name.
    pub(super) async fn stop(&self, pod: &Pod, stop: Stop) -> Outcome<bool> {
        let Pod { name, uid, .. } = pod;
        let options = json!({ "preconditions": { "uid": uid } });
        let (method, path, body) = match stop {
            Stop::Delete => (Method::DELETE, format!("pods/{name}"), options),
            Stop::Evict => (
                Method::POST,
                format!("pods/{name}/eviction"),
                json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": name }, "deleteOptions": options }),
            ),
        };
        Ok(self.call(method, CORE, &path, Some(body)).await?.is_some())
    }

    /// The job of an upgrade continues after Helm's timeout.
    pub(super) async fn stop_earlier_roll(&self) -> Outcome {
        let path = format!("jobs/{}-roll", self.name);
        let options = json!({ "propagationPolicy": "Foreground" });
        self.call(Method::DELETE, "apis/batch/v1", &path, Some(options)).await?;
        while self.call(Method::GET, "apis/batch/v1", &path, None).await?.is_some() {
            sleep(PAUSE).await;
        }
        Ok(())
    }

    pub(super) async fn set_strategy(&self, strategy: Strategy) -> Outcome {
        let strategy = json!({ "type": format!("{strategy:?}"), "rollingUpdate": null });
        for role in ["controller", "broker"] {
            let path = format!("statefulsets/{}-{role}", self.name);
            let patch = json!({ "spec": { "updateStrategy": strategy } });
            self.call(Method::PATCH, APPS, &path, Some(patch)).await?;
        }
        Ok(())
    }

    /// The nodes that an upgrade has begun to remove, and that none has taken back.
    pub(super) async fn leaving(&self) -> Outcome<Ids> {
        let sets = self.list(APPS, "statefulsets").await?;
        let lists = sets.iter().filter_map(|it| it["metadata"]["annotations"][LEAVING].as_str());
        Ok(lists
            .flat_map(|it| it.split(','))
            .filter_map(|id| id.parse().ok())
            .map(BrokerId)
            .collect())
    }

    pub(super) async fn record_leaving(&self, ids: &Ids) -> Outcome {
        let ids = Vec::from_iter(ids.iter().map(ToString::to_string)).join(",");
        let path = format!("statefulsets/{}-controller", self.name);
        let patch = json!({ "metadata": { "annotations": { LEAVING: ids } } });
        self.call(Method::PATCH, APPS, &path, Some(patch)).await.map(drop)
    }

    /// Helm deletes only what its last successful revision had, so it leaves the first brokers of a failed one.
    pub(super) async fn delete_unplanned_brokers(&self, planned: &Release) -> Outcome {
        let set = format!("{}-broker", self.name);
        if !planned.nodes.contains_key(&format!("{set}-0")) {
            self.call(Method::DELETE, APPS, &format!("statefulsets/{set}"), None).await?;
        }
        Ok(())
    }

    /// From now on, nodes start without `controller.quorum.voters`. This Secret outlives rollbacks and the release.
    pub(super) async fn record_dynamic_quorum(&self) -> Outcome {
        let path = format!("secrets/{}-cluster", self.name);
        let patch = json!({ "stringData": { "static-voters": "", "auto-join": "true" } });
        let patched = self.call(Method::PATCH, CORE, &path, Some(patch)).await?;
        patched.map(drop).ok_or_else(|| Failure::Message(format!("{path} is missing")))
    }

    async fn list(&self, group: &str, kind: &str) -> Outcome<Vec<Value>> {
        let path = format!("{kind}?labelSelector={}", self.selector);
        let list = self.call(Method::GET, group, &path, None).await?.unwrap_or_default();
        Ok(list["items"].as_array().cloned().unwrap_or_default())
    }

    /// `None` if the object is gone, or a disruption budget protects it.
    async fn call(
        &self,
        method: Method,
        group: &str,
        path: &str,
        body: Option<Value>,
    ) -> Outcome<Option<Value>> {
        let url = format!("{}/{group}/namespaces/{}/{path}", self.server, self.namespace);
        let is_patch = method == Method::PATCH;
        let kind = if is_patch { "application/merge-patch+json" } else { "application/json" };
        let body = body.map(|it| it.to_string()).unwrap_or_default();
        let mut attempt = 1;
        loop {
            // Kubernetes renews the token in its file.
            let token = format!("Bearer {}", of_account("token")?);
            let head = Request::builder().method(method.clone());
            let head = head.header(AUTHORIZATION, token).header(CONTENT_TYPE, kind);
            let error =
                match http::request(&SystemNet, &url, Some(&self.tls), head, body.clone()).await {
                    Ok(text) => {
                        return serde_json::from_str(&text)
                            .map_err(|error| Failure::Message(format!("{url}: {error}")));
                    }
                    Err(error) => error,
                };
            // <https://kubernetes.io/docs/concepts/scheduling-eviction/api-eviction/>
            match error.status {
                Some(404) => return Ok(None),
                Some(409) if !is_patch => return Ok(None),
                Some(429) if method == Method::POST => return Ok(None),
                _ if attempt == ATTEMPTS => return Err(Failure::Message(error.to_string())),
                _ => attempt += 1,
            }
            sleep(PAUSE).await;
        }
    }
}

fn of_account(file: &str) -> Outcome<String> {
    let path = format!("{ACCOUNT}/{file}");
    let text = std::fs::read_to_string(&path).map(|it| it.trim().to_owned());
    text.map_err(|error| Failure::Message(format!("{path}: {error}")))
}
