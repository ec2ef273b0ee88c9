//! The built front end, which is a part of the binary. `web/README.md` says how to build it.

use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, HeaderValue, IF_NONE_MATCH};
use hyper::{Method, Request, Response, StatusCode};
use kalda_web::Body;

use crate::text;

/// A file of the front end.
struct Asset {
    path: &'static str,
    kind: &'static str,
    contents: &'static [u8],
}

macro_rules! asset {
    ($path:literal, $kind:literal) => {
        Asset { path: $path, kind: $kind, contents: include_bytes!(concat!("../web/dist", $path)) }
    };
}

/// Every path without a file is a page of this one, which draws them all.
const INDEX: Asset = asset!("/index.html", "text/html; charset=utf-8");
const ASSETS: &[Asset] = &[
    asset!("/assets/console.js", "text/javascript; charset=utf-8"),
    asset!("/assets/console.css", "text/css; charset=utf-8"),
    asset!("/assets/icon.svg", "image/svg+xml"),
];

/// Responds with a file, or with the page that the path names.
pub(crate) fn respond<B>(request: &Request<B>) -> Response<Body> {
    if request.method() != Method::GET && request.method() != Method::HEAD {
        return text(StatusCode::METHOD_NOT_ALLOWED, "use GET\n");
    }
    let path = request.uri().path();
    let asset = ASSETS.iter().find(|asset| asset.path == path);
    if asset.is_none() && path.starts_with("/assets/") {
        return text(StatusCode::NOT_FOUND, "not found\n");
    }
    let asset = asset.unwrap_or(&INDEX);
    // The browser asks each time whether its copy is current, because an update of the node changes
    // the file.
    let tag = format!("\"{:x}\"", fingerprint(asset.contents));
    let is_known = request.headers().get(IF_NONE_MATCH).is_some_and(|known| *known == tag);
    let mut response = Response::new(match is_known {
        true => Body::from(""),
        false => Body::from(asset.contents),
    });
    if is_known {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
    }
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(asset.kind));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.extend(HeaderValue::try_from(tag).ok().map(|tag| (ETAG, tag)));
    response
}

/// FNV-1a.
pub(crate) fn fingerprint(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::body::Body as _;

    #[test]
    fn the_first_page_is_small() {
        let size: usize = ASSETS.iter().chain([&INDEX]).map(|asset| asset.contents.len()).sum();
        assert!(size < 300_000, "{size}");
    }

    #[test]
    fn a_known_file_is_not_sent_again() {
        let request = |tag: &str| Request::get("/assets/console.js").header(IF_NONE_MATCH, tag);
        let first = respond(&request("").body(()).unwrap());
        assert!(first.body().size_hint().lower() > 1000);
        let tag = first.headers()[ETAG].to_str().unwrap();
        let second = respond(&request(tag).body(()).unwrap());
        assert_eq!(second.status(), StatusCode::NOT_MODIFIED);
        assert_eq!(second.body().size_hint().exact(), Some(0));
    }
}
