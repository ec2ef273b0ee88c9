//! The paths of the API and their handlers. A new route also needs an entry in `openapi.json`.

use std::pin::Pin;

use hyper::Method;
use serde_json::json;

use crate::call::{Call, Reply, unescaped};
use crate::failure::{Failure, code};
use crate::v2::consumers;
use crate::v3::{acls, cluster, configs, groups, records, topics};
use crate::{jobs, json, lines, reading, v2};

const DESCRIPTION: &str = include_str!("../openapi.json");

type Handler = for<'a> fn(Call<'a>) -> Pin<Box<dyn Future<Output = Reply> + 'a>>;

/// What a path has in place of the `{names}` of its route.
pub(crate) type Names = Vec<(&'static str, String)>;

macro_rules! routes {
    ($($prefix:literal { $($method:ident $path:literal => $handler:path,)* })*) => {
        &[$($((stringify!($method), concat!($prefix, $path), |call| Box::pin($handler(call))),)*)*]
    };
}

/// The first route that fits counts.
const ROUTES: &[(&str, &str, Handler)] = routes! {
    "" {
        GET "/" => alive,
        GET "/healthy" => alive,
        GET "/ready" => ready,
        GET "/openapi.json" => description,
        GET "/brokers" => v2::topics::brokers,
        GET "/v3/clusters" => cluster::clusters,
    }
    "/topics" {
        GET "" => v2::topics::list,
        GET "/{topic}" => v2::topics::topic,
        POST "/{topic}" => v2::produce::produce,
        GET "/{topic}/records" => reading::respond,
        POST "/{topic}/records" => lines::produce,
        GET "/{topic}/partitions" => v2::topics::partitions,
        GET "/{topic}/partitions/{partition}" => v2::topics::partition,
        POST "/{topic}/partitions/{partition}" => v2::produce::produce,
        GET "/{topic}/partitions/{partition}/offsets" => v2::topics::offsets,
        GET "/{topic}/partitions/{partition}/records" => reading::respond,
    }
    "" {
        POST "/queues/{queue}/jobs" => jobs::take,
        POST "/jobs/{step}" => jobs::settle,
        POST "/jobs/{receipt}/{step}" => jobs::settle,
    }
    "/consumers/{group}" {
        POST "" => consumers::create,
    }
    "/consumers/{group}/instances/{instance}" {
        DELETE "" => consumers::delete,
        GET "/subscription" => consumers::subscription,
        POST "/subscription" => consumers::subscribe,
        DELETE "/subscription" => consumers::unsubscribe,
        GET "/assignments" => consumers::assignment,
        POST "/assignments" => consumers::assign,
        GET "/records" => consumers::records,
        GET "/offsets" => consumers::committed,
        POST "/offsets" => consumers::commit,
        POST "/positions" => consumers::seek,
        POST "/positions/beginning" => consumers::seek_beginning,
        POST "/positions/end" => consumers::seek_end,
    }
    "/v3/clusters/{cluster}" {
        GET "" => cluster::clusters,
        GET "/acls" => acls::search,
        POST "/acls" => acls::create,
        DELETE "/acls" => acls::delete,
        POST "/acls:batch" => acls::create_all,
        GET "/broker-configs" => configs::describe,
        POST "/broker-configs:alter" => configs::alter,
        GET "/broker-configs/{name}" => configs::describe,
        PUT "/broker-configs/{name}" => configs::set,
        DELETE "/broker-configs/{name}" => configs::reset,
        GET "/brokers" => cluster::brokers,
        GET "/brokers/-/configs" => configs::of_all_brokers,
        GET "/brokers/{broker}" => cluster::brokers,
        GET "/brokers/{broker}/partition-replicas" => cluster::replicas,
        GET "/brokers/{broker}/configs" => configs::describe,
        POST "/brokers/{broker}/configs:alter" => configs::alter,
        GET "/brokers/{broker}/configs/{name}" => configs::describe,
        PUT "/brokers/{broker}/configs/{name}" => configs::set,
        DELETE "/brokers/{broker}/configs/{name}" => configs::reset,
    }
    "/v3/clusters/{cluster}/topics" {
        GET "" => topics::all,
        POST "" => topics::create,
        GET "/-/configs" => configs::of_all_topics,
        GET "/-/partitions/-/reassignment" => topics::reassignments,
    }
    "/v3/clusters/{cluster}/topics/{topic}" {
        GET "" => topics::one,
        PATCH "" => topics::grow,
        DELETE "" => topics::delete,
        POST "/records" => records::stream,
        POST "/records:batch" => records::batch,
        GET "/configs" => configs::describe,
        POST "/configs:alter" => configs::alter,
        GET "/configs/{name}" => configs::describe,
        PUT "/configs/{name}" => configs::set,
        DELETE "/configs/{name}" => configs::reset,
        GET "/partitions" => topics::partitions,
        GET "/partitions/-/reassignment" => topics::reassignments,
        GET "/partitions/{partition}" => topics::partitions,
        GET "/partitions/{partition}/offset" => topics::offsets,
        GET "/partitions/{partition}/reassignment" => topics::reassignments,
        GET "/partitions/{partition}/replicas" => topics::replicas,
        GET "/partitions/{partition}/replicas/{broker}" => topics::replicas,
    }
    "/v3/clusters/{cluster}/consumer-groups" {
        GET "" => groups::groups,
        GET "/{group}" => groups::groups,
        GET "/{group}/lag-summary" => groups::lag_summary,
        GET "/{group}/lags" => groups::lags,
        GET "/{group}/lags/{topic}/partitions/{partition}" => groups::lags,
    }
    "/v3/clusters/{cluster}/consumer-groups/{group}/consumers" {
        GET "" => groups::consumers,
        GET "/{consumer}" => groups::consumers,
        GET "/{consumer}/assignments" => groups::assignments,
        GET "/{consumer}/assignments/{topic}/partitions/{partition}" => groups::assignments,
    }
};

pub(crate) fn find(method: &Method, path: &str) -> Result<(Handler, Names), Failure> {
    let method = if method == Method::HEAD { "GET" } else { method.as_str() };
    let found = of_path(path).find(|(allowed, ..)| *allowed == method);
    found.map(|(_, handler, names)| (handler, names)).ok_or_else(|| match &*methods(path) {
        "" => Failure::new(code::NOT_FOUND, "There is no such path; see /openapi.json."),
        others => Failure::new(code::WRONG_METHOD, format!("This path takes {others}.")),
    })
}

/// The methods of a path, as in the header `Allow`.
pub(crate) fn methods(path: &str) -> String {
    Vec::from_iter(of_path(path).map(|(method, ..)| method)).join(", ")
}

fn of_path(path: &str) -> impl Iterator<Item = (&'static str, Handler, Names)> {
    // Confluent Server has v3 below this prefix.
    let path = path.strip_prefix("/kafka").filter(|rest| rest.starts_with("/v3/")).unwrap_or(path);
    ROUTES.iter().filter_map(move |(method, pattern, handler)| {
        Some((*method, *handler, names(pattern, path)?))
    })
}

fn names(pattern: &'static str, path: &str) -> Option<Names> {
    let mut given = path.split_terminator('/');
    let mut names = Vec::new();
    for part in pattern.split_terminator('/') {
        let text = given.next()?;
        match part.strip_prefix('{').and_then(|name| name.strip_suffix('}')) {
            Some(name) if !text.is_empty() => names.push((name, unescaped(text))),
            None if part == text => {}
            _ => return None,
        }
    }
    given.next().is_none().then_some(names)
}

async fn alive(_: Call<'_>) -> Reply {
    json::ok(&json!({}))
}

async fn ready(call: Call<'_>) -> Reply {
    match &call.api.node.obstacles()[..] {
        [] => json::ok(&json!({})),
        obstacles => Err(Failure::new(code::NOT_READY, obstacles.join("; "))),
    }
}

async fn description(_: Call<'_>) -> Reply {
    Ok(json::typed(json::TYPE, DESCRIPTION.into()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;

    use super::*;

    #[test]
    fn the_description_has_exactly_the_routes() {
        let description: Value = serde_json::from_str(DESCRIPTION).unwrap();
        let mut described = BTreeSet::new();
        for (path, item) in description["paths"].as_object().unwrap() {
            let methods = item.as_object().unwrap().keys().filter(|key| *key != "parameters");
            described.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
        }
        let routed = ROUTES.iter().map(|(method, path, _)| format!("{method} {path}")).collect();
        assert_eq!(described.symmetric_difference(&routed).collect::<Vec<_>>(), [""; 0]);
        let named = |name: &&str| json!({ "$ref": format!("#/components/parameters/{name}") });
        let reading = &description["paths"]["/topics/{topic}/records"]["get"];
        assert_eq!(reading["parameters"], reading::PARAMETERS.iter().map(named).collect::<Value>());
    }

    #[test]
    fn no_route_hides_a_later_one() {
        for (method, pattern, _) in ROUTES {
            let first = ROUTES.iter().find(|it| it.0 == *method && names(it.1, pattern).is_some());
            assert_eq!(first.unwrap().1, *pattern);
        }
    }

    #[test]
    fn names_are_decoded_once() {
        let (_, names) = find(&Method::POST, "/consumers/a%2Fb+%252F/").unwrap();
        assert_eq!(names, [("group", "a/b+%2F".to_owned())]);
    }
}
