//! TLS for clients. Server certificates are verified, unless a test turns that off for a SQL server.

use super::root_cause;
use crate::adapter::readiness::{NotReady, Obstacle};
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, RootCertStore, SignatureScheme,
    WantsVerifier,
    client::{
        Resumption, WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::ParsedCertificate,
};
use std::{
    error::Error,
    io,
    sync::{Arc, LazyLock},
};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

pub(crate) type Certificates = Vec<CertificateDer<'static>>;

/// The machine's CA certificates, which may be none.
pub(super) static SYSTEM_ROOTS: LazyLock<Certificates> =
    LazyLock::new(|| rustls_native_certs::load_native_certs().certs);

/// A configuration that trusts no server, and so needs no CA certificates.
pub(super) static NO_TRUST: LazyLock<Arc<ClientConfig>> =
    LazyLock::new(|| builder().with_root_certificates(RootCertStore::empty()).with_no_client_auth().into());

#[allow(deprecated, reason = "ring lacks post-quantum key exchange, but builds with only a C compiler")]
fn provider() -> Arc<CryptoProvider> {
    rustls::crypto::ring::default_provider().into()
}

fn builder() -> ConfigBuilder<ClientConfig, WantsVerifier> {
    let builder = ClientConfig::builder_with_provider(provider());
    builder.with_safe_default_protocol_versions().expect("ring supports the default versions")
}

/// Reads the PEM file that a setting names.
pub(super) fn certificates(setting: &str, path: &str) -> Result<Certificates, String> {
    match CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Certificates, _>>) {
        Ok(all) if all.is_empty() => Err(format!("`{setting}`: {path} contains no PEM certificate")),
        all => all.map_err(|e| format!("`{setting}`: cannot read {path}: {e}")),
    }
}

/// A configuration that trusts the certificates in the file `ca`, or else the machine's.
pub(crate) fn from_files(
    ca: Option<&str>,
    identity: Option<(&str, &str)>,
    name: Option<&str>,
) -> Result<ClientConfig, String> {
    config(ca.map_or_else(|| Ok(SYSTEM_ROOTS.clone()), |path| certificates("tls-ca", path))?, identity, name)
}

/// `identity` is the paths of a client certificate and its key. Server certificates must have `name`,
/// if there is one, and otherwise their host's.
pub(super) fn config(
    trusted: Certificates,
    identity: Option<(&str, &str)>,
    name: Option<&str>,
) -> Result<ClientConfig, String> {
    let name = name.map(|name| ServerName::try_from(name.to_owned())).transpose();
    let name = name.map_err(|_| "`server-name` must be a DNS name or an IP address")?;
    with_verifier(Arc::new(Verifier { name, ..Verifier::new(trusted)? }), identity)
}

/// A configuration that verifies who has issued a server's certificate, but not its name.
pub(super) fn with_any_name(
    trusted: Certificates,
    identity: Option<(&str, &str)>,
) -> Result<ClientConfig, String> {
    with_verifier(Arc::new(Verifier { accepts_any_name: true, ..Verifier::new(trusted)? }), identity)
}

/// A configuration that encrypts, but accepts any server.
pub(super) fn unverified(identity: Option<(&str, &str)>) -> Result<ClientConfig, String> {
    with_verifier(Arc::new(AnyServer(provider().signature_verification_algorithms)), identity)
}

fn with_verifier(
    verifier: Arc<dyn ServerCertVerifier>,
    identity: Option<(&str, &str)>,
) -> Result<ClientConfig, String> {
    let builder = builder().dangerous().with_custom_certificate_verifier(verifier);
    let mut config = match identity {
        None => builder.with_no_client_auth(),
        Some((chain, key)) => {
            let key = PrivateKeyDer::from_pem_file(key)
                .map_err(|e| format!("`tls-key`: cannot read an unencrypted private key from {key}: {e}"))?;
            let config = builder.with_client_auth_cert(certificates("tls-cert", chain)?, key);
            config.map_err(|e| format!("`tls-cert` and `tls-key` cannot be used: {e}"))?
        }
    };
    // Sessions are cached by host, and several nodes may share one.
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// The host of `HOST:PORT`, without the brackets of an IPv6 address.
pub(crate) fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

pub(super) async fn handshake(
    config: &Arc<ClientConfig>,
    address: &str,
    stream: TcpStream,
) -> io::Result<tokio_rustls::client::TlsStream<TcpStream>> {
    let name = ServerName::try_from(host(address).to_owned()).map_err(io::Error::other)?;
    TlsConnector::from(config.clone()).connect(name, stream).await
}

/// Whether the server at an address presents a certificate.
pub(crate) async fn is_offered(address: &str) -> bool {
    let Ok(stream) = TcpStream::connect(address).await else { return false };
    let result = handshake(&NO_TRUST, address, stream).await;
    result.is_err_and(|e| matches!(tls_error(&e), Some(rustls::Error::InvalidCertificate(_))))
}

/// The cause of a connection error, with advice if it is about TLS.
pub(crate) fn explain(error: &(dyn Error + 'static)) -> String {
    classify(error).message
}

/// [`explain`], for a caller that gives up if the error is about TLS.
pub(crate) fn classify(error: &(dyn Error + 'static)) -> NotReady {
    let Some(error) = tls_error(error) else { return root_cause(error).into() };
    let advice = match error {
        rustls::Error::InvalidCertificate(_) => {
            "the server's certificate must name its host and be issued by a CA in `tls-ca` (or `tls.ca`)"
        }
        rustls::Error::AlertReceived(_) => {
            "if the server requires a client certificate, check `tls-cert` and `tls-key` (or `tls.cert` and `tls.key`)"
        }
        _ => "check that the server uses TLS on this port",
    };
    Obstacle::TlsFailed.because(format!("{error}; {advice}"))
}

/// Whether a certificate was refused only because it is that of a CA.
pub(crate) fn is_ca_as_server(error: &(dyn Error + 'static)) -> bool {
    tls_error(error).is_some_and(is_ca_as_end_entity)
}

/// rustls has no type for this error.
fn is_ca_as_end_entity(error: &rustls::Error) -> bool {
    matches!(error, rustls::Error::InvalidCertificate(CertificateError::Other(why)) if why.to_string().contains("CaUsedAsEndEntity"))
}

fn tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    // `io::Error::source` skips the error that it wraps.
    match error.downcast_ref::<io::Error>() {
        Some(io) => tls_error(io.get_ref()?),
        None => error.downcast_ref().or_else(|| tls_error(error.source()?)),
    }
}

/// Standard verification, except that a server may present a trusted CA certificate itself, as
/// OpenSSL allows. `openssl req -x509` makes such certificates.
#[derive(Debug)]
struct Verifier {
    standard: Arc<WebPkiServerVerifier>,
    trusted: Certificates,
    name: Option<ServerName<'static>>,
    accepts_any_name: bool,
}

impl Verifier {
    fn new(trusted: Certificates) -> Result<Verifier, String> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        let standard = WebPkiServerVerifier::builder_with_provider(roots.into(), provider()).build();
        let standard =
            standard.map_err(|_| "there is no usable CA certificate: set `tls-ca` to a PEM file")?;
        Ok(Verifier { standard, trusted, name: None, accepts_any_name: false })
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let name = self.name.as_ref().unwrap_or(name);
        let verified = match self.standard.verify_server_cert(leaf, chain, name, ocsp, now) {
            // The validity period is checked before this error arises.
            Err(error) if is_ca_as_end_entity(&error) => {
                if !self.trusted.contains(leaf) {
                    return Err(CertificateError::UnknownIssuer.into());
                }
                verify_server_name(&ParsedCertificate::try_from(leaf)?, name)
                    .map(|()| ServerCertVerified::assertion())
            }
            result => result,
        };
        match verified {
            // The name is checked last.
            Err(rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if self.accepts_any_name => Ok(ServerCertVerified::assertion()),
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.standard.verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.standard.verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}

#[derive(Debug)]
struct AnyServer(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, leaf, signature, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, leaf, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_self_signed_certificate_must_be_trusted_current_and_for_the_host() {
        let [trusted, expired, unknown] = [4000, 2000, 4000].map(|year| {
            let mut params = rcgen::CertificateParams::new(["db".to_owned()]).unwrap();
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
            params.not_after = rcgen::date_time_ymd(year, 1, 1);
            params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().der().clone()
        });
        for accepts_any_name in [false, true] {
            let verifier = Verifier {
                accepts_any_name,
                ..Verifier::new(vec![trusted.clone(), expired.clone()]).unwrap()
            };
            let accepted = [(&trusted, "db"), (&trusted, "other"), (&expired, "db"), (&unknown, "db")].map(
                |(leaf, host)| {
                    verifier
                        .verify_server_cert(leaf, &[], &host.try_into().unwrap(), &[], UnixTime::now())
                        .is_ok()
                },
            );
            assert_eq!(accepted, [true, accepts_any_name, false, false]);
        }
    }
}
