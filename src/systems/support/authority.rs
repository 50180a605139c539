//! A certificate authority that lasts for one run, for the built-in servers that the tester starts.

use super::tls::Certificates;
use crate::adapter::Node;
use base64::{Engine, engine::general_purpose::STANDARD};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::collections::BTreeSet;

pub(crate) struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    /// What servers trust, as PEM: this authority and the user's.
    pub(crate) bundle: String,
}

impl Authority {
    /// Creates one, and adds it to `trusted`.
    pub(super) fn new(trusted: &mut Certificates) -> Result<Self, rcgen::Error> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "Tribunal test run");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        trusted.push(issuer.der().clone());
        Ok(Authority { issuer, bundle: trusted.iter().map(|der| pem(der)).collect() })
    }

    /// A node's certificate and private key, as PEM. It names every address of the cluster, since
    /// connections may pass through a proxy.
    pub(crate) fn issue(&self, node: &Node) -> Result<(String, String), rcgen::Error> {
        let peers = node.peers.iter().flat_map(|peer| peer.ports.values());
        let addresses = node.ports.values().chain(peers).map(|address| address.ip().to_string());
        let names: BTreeSet<String> =
            addresses.chain(["127.0.0.1", "localhost"].map(str::to_owned)).collect();
        let mut params = CertificateParams::new(Vec::from_iter(names))?;
        params.distinguished_name.push(DnType::CommonName, node.name.to_string());
        let key = KeyPair::generate()?;
        Ok((params.signed_by(&key, &self.issuer)?.pem(), key.serialize_pem()))
    }
}

fn pem(der: &[u8]) -> String {
    let lines: String = der.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
}
