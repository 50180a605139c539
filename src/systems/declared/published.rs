//! Makes requests to a Compose service look as those of the user's browser do. Pure.
//!
//! Development settings often allow only the host `localhost`. So a request to a port that the Compose file publishes
//! has `Host: localhost:PORT`, although it goes to the container. A URL with that host then stands for the container,
//! and never for the user's own stack, which may have the real port.

use crate::adapter::Node;
use hosts::docker::compose::Published;
use http::{
    HeaderMap, HeaderValue,
    header::{HOST, ORIGIN, REFERER},
};
use reqwest::Url;
use std::net::{IpAddr, SocketAddr};

/// The published ports of a node and of its peers, with its own first.
#[derive(Clone, Debug, Default)]
pub(super) struct PublishedPorts(Vec<PublishedPort>);

#[derive(Clone, Debug)]
struct PublishedPort {
    address: SocketAddr,
    /// That of `localhost`.
    port: u16,
    is_own: bool,
    /// `address` and `localhost:PORT`, as a URL has them.
    authority: String,
    host: String,
}

/// Whether the host of a URL is this machine.
pub(super) fn is_local(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']', '.']);
    let is_local = |address: IpAddr| address.to_canonical().is_loopback() || address.is_unspecified();
    host.rsplit('.').next() == Some("localhost") || host.parse().is_ok_and(is_local)
}

impl PublishedPorts {
    pub(super) fn of(node: &Node, published: &[Published], scheme: &str) -> Self {
        let peers = node.peers.iter().map(|peer| (&peer.host, &peer.ports, false));
        let authority = |host: &dyn std::fmt::Display, port: u16| match (scheme, port) {
            ("http", 80) | ("https", 443) => host.to_string(),
            _ => format!("{host}:{port}"),
        };
        let mut all = Vec::new();
        for (service, ports, is_own) in [(&node.host, &node.ports, true)].into_iter().chain(peers) {
            // Through a relay, the address is one of this machine already.
            for address in ports.values().filter(|address| !address.ip().is_loopback()) {
                let is_for =
                    |it: &&Published| Some(&it.service) == service.as_ref() && it.target == address.port();
                all.extend(published.iter().filter(is_for).map(|it| PublishedPort {
                    address: *address,
                    port: it.port,
                    is_own,
                    authority: authority(&address.ip(), address.port()),
                    host: authority(&"localhost", it.port),
                }));
            }
        }
        PublishedPorts(all)
    }

    /// Adds `Host` to a request for a URL, unless the test has set it. A server compares `Origin` and `Referer` with
    /// it, so they follow if they name the node.
    pub(super) fn add_host(&self, url: &Url, headers: &mut HeaderMap) {
        let Some(to) = self.0.iter().find(|it| it.authority == url.authority()) else { return };
        if headers.contains_key(HOST) {
            return;
        }
        headers.extend(HeaderValue::from_str(&to.host).map(|host| (HOST, host)));
        for name in [ORIGIN, REFERER] {
            let renamed = headers.get(&name).and_then(|value| {
                let (scheme, rest) = value.to_str().ok()?.split_once("://")?;
                let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
                let names_node = authority == to.authority || authority == to.address.to_string();
                format!("{scheme}://{}{path}", to.host).parse::<HeaderValue>().ok().filter(|_| names_node)
            });
            if let Some(renamed) = renamed {
                headers.insert(name, renamed);
            }
        }
    }

    /// Turns a URL of `localhost` back into that of the node which it stands for.
    pub(super) fn to_node(&self, mut url: Url) -> Url {
        let port = url.port_or_known_default().filter(|_| is_local(&url));
        // nginx and Apache join the requested name with the port on which they listen themselves.
        let inner = || self.0.iter().find(|it| it.is_own && Some(it.address.port()) == port);
        if let Some(to) = self.0.iter().find(|it| Some(it.port) == port).or_else(inner) {
            url.set_ip_host(to.address.ip()).expect("the URL has a host");
            url.set_port(Some(to.address.port())).expect("the URL has a host");
        }
        url
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::systems::declared::Declared;

    /// `web` at 10.0.0.1:8000 is published as 8080, and `auth` at 10.0.0.2:80 as 80.
    fn ports() -> PublishedPorts {
        let mut node = Declared::default().sample(2);
        let at = |address: &str| [("main", address.parse().unwrap())].into_iter().collect();
        (node.host, node.ports) = (Some("web".into()), at("10.0.0.1:8000"));
        (node.peers[0].host, node.peers[0].ports) = (Some("auth".into()), at("10.0.0.2:80"));
        PublishedPorts::of(
            &node,
            &[Published::new("web", 8000, 8080), Published::new("auth", 80, 80)],
            "http",
        )
    }

    #[test]
    fn a_published_port_gets_the_headers_of_a_browser() {
        for (url, given, expected) in [
            ("10.0.0.1:8000", &[][..], r#"{"host": "localhost:8080"}"#),
            ("10.0.0.2:80", &[], r#"{"host": "localhost"}"#),
            ("10.0.0.1:9000", &[], "{}"),
            ("10.0.0.1:8000", &[(HOST, "shop")], r#"{"host": "shop"}"#),
            (
                "10.0.0.1:8000",
                &[(ORIGIN, "http://10.0.0.1:8000"), (REFERER, "http://elsewhere/a")],
                r#"{"origin": "http://localhost:8080", "referer": "http://elsewhere/a", "host": "localhost:8080"}"#,
            ),
        ] {
            let mut headers =
                HeaderMap::from_iter(given.iter().map(|(name, it)| (name.clone(), it.parse().unwrap())));
            ports().add_host(&format!("http://{url}/").parse().unwrap(), &mut headers);
            assert_eq!(format!("{headers:?}"), expected);
        }
    }

    #[test]
    fn a_url_of_localhost_leads_back_to_the_container() {
        for (url, expected) in [
            ("localhost:8080/a?b", "10.0.0.1:8000/a?b"),
            ("127.0.0.1:8080/", "10.0.0.1:8000/"),
            ("localhost:8000/", "10.0.0.1:8000/"),
            ("localhost/", "10.0.0.2/"),
            ("localhost:9000/", "localhost:9000/"),
            ("example.org:8080/", "example.org:8080/"),
        ] {
            assert_eq!(
                ports().to_node(format!("http://{url}").parse().unwrap()).as_str(),
                format!("http://{expected}")
            );
        }
    }
}
