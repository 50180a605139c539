//! Sends a declared HTTP request, and follows its redirects without taking credentials out of the cluster.

use super::{
    Request, credentials,
    path::encode,
    published::is_local,
    question::{Purpose, Question, Unclear},
    repeat::NEXT,
    request::ARGUMENTS,
    response::Response,
    template::{Expression, Template, Tree},
};
use crate::{
    adapter::exchange,
    systems::support::http::{Answer, Http},
};
use http::{
    HeaderMap, HeaderValue,
    header::{ACCEPT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, COOKIE},
};
use minijinja::Value;
use reqwest::Url;
use serde_json::Value as Json;
use std::{collections::BTreeMap, net::IpAddr, time::SystemTime};

/// A request that is sent on more often goes in circles.
const MOST_REDIRECTS: usize = 5;

/// A request, rendered.
struct Rendered<'a> {
    method: &'a str,
    url: String,
    headers: HeaderMap,
    body: String,
    /// Whether a redirect has led it out of the cluster.
    is_outside: bool,
}

impl Question {
    pub(super) async fn request(
        &self,
        request: &Request,
        scope: &Value,
        purpose: Purpose,
    ) -> Result<Response, Unclear> {
        let mut rendered = self.render(request, scope, purpose)?;
        let is_operation = !matches!(purpose, Purpose::Probe | Purpose::Setup { .. });
        // A node may redirect a write that it has already forwarded, as Vault does when it loses its leader.
        let after_redirect = |unclear| match unclear {
            Unclear::Fail(why) if is_operation && !self.is_safe(request) => Unclear::Info(why),
            other => other,
        };
        for hop in 0..MOST_REDIRECTS {
            let answer = self.transmit(&rendered).await;
            let answer = if hop == 0 { answer } else { answer.map_err(after_redirect) }?;
            self.hide_tokens(request, purpose, answer.status.is_success(), &answer.body);
            self.note_response(|| match answer.status.is_success() && request.is_withheld {
                true => super::withheld::WITHHELD.to_owned(),
                false => [answer.status.as_str(), " ", &String::from_utf8_lossy(&answer.body)].concat(),
            });
            let (elsewhere, moved) = (answer.elsewhere.clone(), answer.moved.clone());
            let response =
                Response::new(request, answer, scope.clone()).located(|to| self.locate(&rendered.url, to));
            let response = response.at(request.repeat.as_ref().and_then(|_| Url::parse(&rendered.url).ok()));
            let requested = response.redirect().and_then(|_| Url::parse(&rendered.url).ok());
            let path = requested.as_ref().map(Url::path);
            if matches!(purpose, Purpose::Setup { .. }) {
                response.redirect().into_iter().for_each(credentials::hide_in_url);
            }
            if purpose.needs_login() {
                self.check_login(request, &response, Some(&rendered.url)).await?;
            } else if purpose != Purpose::Probe && rendered.method == "GET" {
                self.note_login_page(&response, &rendered.url);
            }
            // A 301 or 302 may follow the request's effect, unless it leads to the same request elsewhere.
            let is_same = || response.redirect().zip(requested.as_ref()).is_some_and(is_same_elsewhere);
            let follows = || {
                ["GET", "HEAD"].contains(&rendered.method)
                    && purpose != Purpose::Probe
                    && (self.is_safe(request) || is_same())
            };
            // Some frameworks send a 307 after a form, which the test can say by naming it in `ok`.
            let is_result = |ok: &Expression| {
                ok.0.source()
                    .replace(char::is_whitespace, "")
                    .contains(&format!("status=={}", response.status()))
                    && response.holds(ok) == Ok(true)
            };
            let location = match elsewhere.filter(|_| !request.ok.as_ref().is_some_and(is_result)) {
                Some(location) => location,
                None => match (self.classify(request, &response, purpose, path), moved) {
                    (Err(Unclear::Info(_)), Some(location)) if follows() => location,
                    (classified, _) => return classified.map(|()| response),
                },
            };
            self.redirect(request, &mut rendered, &location).map_err(after_redirect)?;
        }
        Err(after_redirect(Unclear::Fail(format!("it was redirected more than {MOST_REDIRECTS} times"))))
    }

    /// Gets a page of the cluster with the client's cookies, as a browser does after a redirect. `None` if the
    /// page is elsewhere or does not come.
    pub(super) async fn visit(&self, url: &Url) -> Option<Response> {
        let url = self.reachable(url.clone());
        if url.scheme() != self.access.scheme() || !self.is_in_cluster(&url) {
            return None;
        }
        let (request, url) = (Request::default(), String::from(url));
        let mut headers = self.headers(&request, &self.nodes, Purpose::Step).unwrap_or_default();
        headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        let rendered = Rendered { method: "GET", url, headers, body: String::new(), is_outside: false };
        let answer = self.transmit(&rendered).await.ok()?;
        self.hide_tokens(&request, Purpose::Step, answer.status.is_success(), &answer.body);
        self.note_response(|| [answer.status.as_str(), " ", &String::from_utf8_lossy(&answer.body)].concat());
        let response = Response::new(&request, answer, self.nodes.clone());
        Some(response.located(|to| self.locate(&rendered.url, to)))
    }

    /// Follows the redirects after a login, since one of them may set the session's cookie. It stops at a
    /// page that one of the `later` steps gets itself.
    pub(super) async fn follow_login(&self, response: &Response, later: &[&Request]) {
        let mut next = response.redirect().cloned();
        for _ in 0..MOST_REDIRECTS {
            let Some(url) = next.filter(|url| !later.iter().any(|step| self.requests_page(step, url))) else {
                return;
            };
            next = self.visit(&url).await.and_then(|page| page.redirect().cloned());
            next.iter().for_each(credentials::hide_in_url);
        }
    }

    fn render<'a>(
        &self,
        request: &'a Request,
        scope: &Value,
        purpose: Purpose,
    ) -> Result<Rendered<'a>, Unclear> {
        let (method, path) = request.line().ok_or_else(|| Unclear::Fail("no path".to_owned()))?;
        let next = request.follows_urls().then(|| Some(scope.get_attr(NEXT).ok()?.as_str()?.to_owned()));
        let path =
            without_origin(next.flatten().map_or_else(|| path.render(scope), Ok).map_err(Unclear::Fail)?);
        // Anything else would become part of the host.
        if !path.is_empty() && !path.starts_with(['/', '?']) {
            return Err(Unclear::Fail(format!("the path `{path}` does not begin with `/`")));
        }
        let body = match (&request.json, &request.body, &request.form) {
            (Some(json), ..) => json.json(scope).map_err(Unclear::Fail)?.to_string(),
            (_, Some(text), _) => text.render_file(scope).map_err(Unclear::Fail)?,
            (.., Some(fields)) => form(fields, scope).map_err(Unclear::Fail)?,
            (None, None, None) => String::new(),
        };
        let mut headers = self.headers(request, scope, purpose)?;
        let defaults = [
            (ACCEPT_ENCODING, "identity", true),
            (CONTENT_TYPE, "application/json", request.json.is_some()),
            (CONTENT_TYPE, "application/x-www-form-urlencoded", request.form.is_some()),
            (CONTENT_LENGTH, "0", body.is_empty() && ["POST", "PUT", "PATCH"].contains(&method)),
        ];
        for (name, value, _) in defaults.into_iter().filter(|(.., wanted)| *wanted) {
            headers.entry(name).or_insert(HeaderValue::from_static(value));
        }
        Ok(Rendered {
            method,
            url: [self.access.scheme(), "://", &self.http_address, &path].concat(),
            headers,
            body,
            is_outside: false,
        })
    }

    async fn transmit(
        &self,
        Rendered { method, url, headers, body, is_outside }: &Rendered<'_>,
    ) -> Result<Answer, Unclear> {
        self.note_request(|| format!("{method} {url} {body}"));
        let wrong = |error: &dyn std::fmt::Display| Unclear::Fail(format!("{url}: {error}"));
        let target = parse(url, self.origin.as_ref()).map_err(|error| wrong(&error))?;
        let jar = self.jar.as_ref().filter(|_| !is_outside).map(|jar| (jar, target.path().to_owned()));
        let mut sent = headers.clone();
        self.published.add_host(&target, &mut sent);
        let mut made = reqwest::Request::new(method.parse().map_err(|error| wrong(&error))?, target);
        (*made.headers_mut(), *made.body_mut()) = (sent, Some(body.clone().into()));
        if let Some(mut cookies) = jar.as_ref().and_then(|(jar, path)| jar.header(path, SystemTime::now())) {
            if let Some(own) = headers.get(COOKIE) {
                cookies = format!("{}; {cookies}", String::from_utf8_lossy(own.as_bytes()));
            }
            made.headers_mut().insert(COOKIE, cookies.try_into().map_err(|error| wrong(&error))?);
        }
        let http =
            self.http.get_or_init(|| Http::with_home(self.access.tls.as_deref(), self.origin.as_ref()));
        let answer = http.as_ref().map_err(|why| Unclear::Fail(why.clone()))?.send(made).await?;
        if let Some((jar, path)) = jar {
            jar.store(&answer.headers, &path, SystemTime::now());
        }
        Ok(answer)
    }

    /// Points a request at a `Location`. Outside the cluster it loses the headers that may hold
    /// credentials, and is not sent at all if they are elsewhere in it.
    fn redirect(
        &self,
        request: &Request,
        rendered: &mut Rendered<'_>,
        location: &str,
    ) -> Result<(), Unclear> {
        let refuse = |why: &str| Unclear::Fail(format!("cannot follow the redirect to {location}: {why}"));
        let scheme = self.access.scheme();
        let url = resolve(&rendered.url, location).filter(|url| url.scheme() == scheme);
        let url = self
            .reachable(url.ok_or_else(|| refuse(&format!("this system is reached by {scheme}:// only")))?);
        tracing::debug!(node = %self.node.name, host = url.host_str(), port = url.port(), "redirected");
        rendered.is_outside = !self.is_in_cluster(&url);
        if rendered.is_outside {
            if self.access.host_ports.get().is_some_and(|own| is_other_local_port(&url, own)) {
                return Err(refuse("the run does not publish that port, so it may lead to your own stack"));
            }
            let is_secret = |text: &str| {
                hosts::secrets::mask(text) != text
                    || self.access.password.as_ref().is_some_and(|it| text.contains(it))
            };
            // What an earlier step kept may be a session token.
            let confidential = |template: &Template| {
                let public = |name: &str| {
                    ARGUMENTS.contains(&name) || self.nodes.get_attr(name).is_ok_and(|v| !v.is_undefined())
                };
                !template.names().iter().all(|name| public(name))
            };
            if request.content().any(confidential)
                || [location, url.as_str(), &rendered.body].into_iter().any(is_secret)
                || self.access.tls.as_ref().is_some_and(|tls| tls.client_auth_cert_resolver.has_certs())
            {
                return Err(refuse("it leaves the cluster, and the request carries credentials"));
            }
            rendered.headers.remove("authorization");
            for (name, template) in self.spec.headers(request) {
                let name = name.to_lowercase();
                let value =
                    rendered.headers.get(&name).map(|value| String::from_utf8_lossy(value.as_bytes()));
                if value.is_some_and(|value| is_secret(&value)) || !is_harmless(&name, template) {
                    rendered.headers.remove(&name);
                }
            }
        }
        let port = url.port_or_known_default().unwrap_or_default();
        exchange::served_by(&self.access.redact(format!("{}:{port}", url.host_str().unwrap_or_default())));
        rendered.url = url.into();
        Ok(())
    }

    fn is_in_cluster(&self, url: &Url) -> bool {
        let peers = self.node.peers.iter().flat_map(|peer| peer.ports.values().chain([&peer.address]));
        let started = self.node.ports.values().chain(peers).map(ToString::to_string);
        started.chain(self.access.running.iter().cloned()).any(|address| is_at(url, &address))
    }

    /// The target of a `Location`, with the node in place of the `Host` that it was sent.
    fn locate(&self, from: &str, location: &str) -> Option<Url> {
        resolve(from, location).map(|url| self.published.to_node(url))
    }

    /// An address that a node has given, as clients reach it: nodes may know each other by the
    /// names of their hosts, and themselves by their published ports.
    fn reachable(&self, url: Url) -> Url {
        let mut url = self.published.to_node(url);
        let own = (&self.node.host, &self.node.ports);
        let peers = self.node.peers.iter().map(|peer| (&peer.host, &peer.ports));
        let named = |name: &String| name.eq_ignore_ascii_case(url.host_str().unwrap_or_default());
        let known = std::iter::once(own).chain(peers).find(|(name, _)| name.as_ref().is_some_and(named));
        if let Some(address) = known.and_then(|(_, ports)| ports.values().next()) {
            url.set_ip_host(address.ip()).expect("an HTTP URL has a host");
        }
        url
    }
}

/// The path and query of a URL that a response has given, for a task or a page. A service often puts its public
/// address there, which may be that of the user's own deployment, so the request still goes to the node.
fn without_origin(path: String) -> String {
    let url = Some(&path).filter(|it| it.starts_with("http")).and_then(|it| Url::parse(it).ok());
    match url.filter(|url| url.has_host()) {
        Some(url) => url.query().map_or(url.path().to_owned(), |query| format!("{}?{query}", url.path())),
        None => path,
    }
}

/// Whether a URL leads to this machine, at none of these ports.
fn is_other_local_port(url: &Url, ports: &[u16]) -> bool {
    is_local(url) && !url.port_or_known_default().is_some_and(|port| ports.contains(&port))
}

/// Whether a redirect changes only the node or a trailing slash.
fn is_same_elsewhere((to, from): (&Url, &Url)) -> bool {
    to != from && to.query() == from.query() && super::logged_out::is_page(to, from.path())
}

/// The body of a form. A field that is nil is left out, and a list repeats its field.
fn form(fields: &BTreeMap<String, Tree>, scope: &Value) -> Result<String, String> {
    let mut pairs = Vec::new();
    for (name, tree) in fields {
        let values = match tree.json(scope)? {
            Json::Array(all) => all,
            one => vec![one],
        };
        for value in values.iter().filter(|value| !value.is_null()) {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            pairs.push(format!("{}={}", encode(name, ""), encode(&text, "")));
        }
    }
    Ok(pairs.join("&"))
}

/// Whether a header says what the operation is, as opposed to who asks for it.
fn is_harmless(name: &str, value: &Template) -> bool {
    let of_operation =
        !value.names().is_empty() && value.names().iter().all(|name| ARGUMENTS.contains(&name.as_str()));
    !value.wants("env")
        && !["cookie", "proxy-authorization"].contains(&name)
        && (of_operation
            || name.starts_with("if-")
            || ["content-type", "accept", "accept-encoding"].contains(&name))
}

/// Whether a URL is on the host of a node. Unrelated services share loopback, so there the port counts too.
fn is_at(url: &Url, node: &str) -> bool {
    let host = |url: &Url| {
        url.host_str().map(|host| if host == "localhost" { "127.0.0.1" } else { host }.to_owned())
    };
    let Ok(node) = Url::parse(&format!("{}://{node}", url.scheme())) else { return false };
    let address = host(url).and_then(|host| host.trim_matches(['[', ']']).parse::<IpAddr>().ok());
    let shared =
        address.is_some_and(|address| address.to_canonical().is_loopback() || address.is_unspecified());
    host(url) == host(&node) && (!shared || url.port_or_known_default() == node.port_or_known_default())
}

/// [`Url::parse`], without parsing the host again if it is that of `origin`.
fn parse(url: &str, origin: Option<&Url>) -> Result<Url, impl std::fmt::Display + use<>> {
    let is_plain = |rest: &str| rest.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#');
    let known = origin
        .and_then(|origin| Some((origin, url.strip_prefix(origin.as_str()).filter(|rest| is_plain(rest))?)));
    let Some((origin, rest)) = known else { return Url::parse(url) };
    let (mut parsed, target) = (origin.clone(), &url[url.len() - rest.len() - 1..]);
    let (path, query) = target.split_once('?').map_or((target, None), |(path, query)| (path, Some(query)));
    parsed.set_path(path);
    parsed.set_query(query);
    Ok(parsed)
}

/// The target of a `Location`, relative to the URL that was requested (RFC 3986, section 5).
fn resolve(from: &str, location: &str) -> Option<Url> {
    Url::parse(from).ok()?.join(location).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_relative_to_the_last_url() {
        for (location, expected) in [
            ("//b:2/kv/1", "http://b:2/kv/1"),
            ("/v2/1?q=[1]", "http://a:1/v2/1?q=[1]"),
            ("../v2/1", "http://a:1/v2/1"),
            ("?leader", "http://a:1/kv/1?leader"),
            ("http://b:2/x", "http://b:2/x"),
        ] {
            assert_eq!(resolve("http://a:1/kv/1?x", location).unwrap().as_str(), expected);
        }
    }

    proptest::proptest! {
        #[test]
        fn a_known_origin_changes_no_url(rest in r#"[/?#.%2eE@:\\ a"'<{ä\t]{0,10}"#) {
            let (origin, url) = (Url::parse("http://a:1").unwrap(), format!("http://a:1/{rest}"));
            proptest::prop_assert_eq!(parse(&url, Some(&origin)).ok(), Url::parse(&url).ok());
        }
    }

    #[test]
    fn a_local_port_that_the_run_does_not_publish_is_not_its_own() {
        let hosts = ["localhost:81", "shop.localhost", "[::1]:81", "127.0.0.1:8000", "api:81"];
        let found =
            hosts.map(|host| is_other_local_port(&format!("http://{host}").parse().unwrap(), &[8000]));
        assert_eq!(found, [true, true, true, false, false]);
    }

    #[test]
    fn on_loopback_another_port_is_another_host() {
        for (url, node, expected) in [
            ("http://LOCALHOST:1/", "127.0.0.1:1", true),
            ("http://127.0.0.1:2/", "127.0.0.1:1", false),
            ("http://[::1]:2/", "[::1]:1", false),
            ("https://db/", "DB:8443", true),
            ("http://db:1@other:1/", "db:1", false),
        ] {
            assert_eq!(is_at(&url.parse().unwrap(), node), expected, "{url}");
        }
    }
}
