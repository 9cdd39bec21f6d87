//! Checks when the certificates of a node expire, and whether its peers accept the one of its peer port.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use credentials::certificate::{ends_unix_ms, starts_unix_ms};
use proto::admin::Node;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::net::TcpStream;
use wire::localized::LocalizedText;

use super::{Finding, Level};
use crate::cluster::name;

const CHECK: &str = "certificate";
const PEER_CHECK: &str = "peer certificate";
const WAIT_MAX: Duration = Duration::from_secs(5);
const DAY_MS: i64 = 86_400_000;
/// Less remaining validity than this is a warning.
const WARN_MS: i64 = 30 * DAY_MS;
/// Less remaining validity than this is a failure.
const BAD_MS: i64 = 3 * DAY_MS;

/// Connects to a node's client port and checks its certificate.
pub async fn finding(place: &str, grpc: &str) -> Finding {
    let asked = tokio::time::timeout(WAIT_MAX, served(grpc)).await;
    let told = match asked {
        Err(_) => Err("no answer in time".to_owned()),
        Ok(Err(error)) => Err(error),
        Ok(Ok(chain)) => {
            of_chain(place, &chain, now_ms()).ok_or_else(|| "the certificate cannot be read".to_owned())
        }
    };
    match told {
        Ok(found) => found,
        Err(error) => {
            let advice = LocalizedText::new(
                "reach_port",
                "check that this machine can reach the port: clients with TLS cannot connect either",
            );
            let what = LocalizedText::new("tls_fails", "the TLS connection to {address} failed: {error}");
            let what = what.with("address", grpc).with("error", error);
            Finding::new(Level::Unknown, CHECK, place, what, advice)
        }
    }
}

/// Checks the dates of all certificates that a client port sends, its own first. `None` if its own cannot be read.
fn of_chain(place: &str, chain: &[CertificateDer<'_>], now_ms: i64) -> Option<Finding> {
    let advice = LocalizedText::new(
        "new_certificate",
        "replace the files grpc.tls_cert and grpc.tls_key: the node loads them within seconds",
    );
    let own = judge(CHECK, advice.clone(), place, ends_unix_ms(chain.first()?)?, now_ms);
    if own.level != Level::Ok {
        return Some(own);
    }
    // This is only a warning: clients may not need every certificate of the chain, and their clocks may differ.
    let doubt = chain.iter().enumerate().find_map(|(index, der)| {
        let (starts_ms, ends_ms) = (starts_unix_ms(der)?, ends_unix_ms(der)?);
        let what = LocalizedText::new(
            "chain_dates",
            "certificate {number} of its chain is valid only from {start_unix_ms} until {end_unix_ms}",
        );
        let what = what.with("number", index + 1).at("start_unix_ms", starts_ms).at("end_unix_ms", ends_ms);
        (now_ms < starts_ms || ends_ms - now_ms < WARN_MS).then_some(what)
    });
    Some(doubt.map_or(own, |what| Finding::new(Level::Warn, CHECK, place, what, advice)))
}

/// Checks the certificate that a node presents to its peers. `None` if the node reports none.
pub(crate) fn of_peer_port(node: &Node) -> Option<Finding> {
    let (ends_ms, now_ms) = (node.peer_certificate_ends_unix_ms?, now_ms());
    // Until the certificate has expired this is only a warning, so that certificates with a short life do not fail the doctor.
    let level = if ends_ms < now_ms { Level::Bad } else { Level::Warn };
    let advice = LocalizedText::new(
        "new_peer_certificate",
        "replace the files peer.tls_cert and peer.tls_key: the node loads them within seconds",
    );
    if node.peer_certificate_refusal.is_empty() {
        let expiry = judge(PEER_CHECK, advice, &name(node), ends_ms, now_ms);
        return Some(Finding { level: expiry.level.min(level), ..expiry });
    }
    let what =
        LocalizedText::new("certificate_refused", "peers with its authority refuse new connections: {error}");
    let what = what.with("error", &node.peer_certificate_refusal);
    Some(Finding::new(level, PEER_CHECK, name(node), what, advice))
}

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}

fn judge(check: &'static str, advice: LocalizedText, place: &str, ends_ms: i64, now_ms: i64) -> Finding {
    let found =
        LocalizedText::new("certificate_ends", "valid until {end_unix_ms}").at("end_unix_ms", ends_ms);
    match ends_ms - now_ms {
        ..BAD_MS => Finding::new(Level::Bad, check, place, found, advice),
        BAD_MS..WARN_MS => Finding::new(Level::Warn, check, place, found, advice),
        _ => Finding::ok(check, place, found),
    }
}

/// Accepts any certificate. This is safe because the certificate is only read, and no data is sent over the connection.
#[derive(Debug)]
struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        credentials::crypto::provider().signature_verification_algorithms.supported_schemes()
    }
}

async fn served(grpc: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let provider = Arc::new(credentials::crypto::provider());
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let mut config = config
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyCertificate))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let host = grpc.rsplit_once(':').map_or(grpc, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
    let stream = TcpStream::connect(grpc).await.map_err(|error| error.to_string())?;
    let connected = tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, stream).await;
    let connected = connected.map_err(|error| error.to_string())?;
    let (_, session) = connected.get_ref();
    session.peer_certificates().map(<[_]>::to_vec).ok_or_else(|| "the port sent no certificate".to_owned())
}

#[cfg(test)]
mod tests {
    use wire::moment::print_unix_ms;

    use super::*;

    #[test]
    fn the_end_of_a_certificate_is_read() {
        for (year, month, day) in [(2031, 2, 28), (2049, 12, 31), (2051, 1, 1)] {
            let mut parameters = rcgen::CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
            parameters.not_after = rcgen::date_time_ymd(year, month, day);
            let key = rcgen::KeyPair::generate().unwrap();
            let made = parameters.self_signed(&key).unwrap();
            let expected = format!("{year:04}-{month:02}-{day:02}T00:00:00");
            let ends = print_unix_ms(ends_unix_ms(made.der()).expect("a certificate"));
            assert!(ends.starts_with(&expected), "{ends} is not {expected}");
            for cut in 0..made.der().len() / 2 {
                assert_eq!(ends_unix_ms(&made.der()[..cut]), None, "cut at {cut}");
            }
        }
    }

    #[test]
    fn both_dates_of_every_certificate_in_a_chain_count() {
        let level = |years: &[(i32, i32)]| {
            let mut chain = Vec::new();
            for &(first, last) in years {
                let mut parameters = rcgen::CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
                parameters.not_before = rcgen::date_time_ymd(first, 1, 1);
                parameters.not_after = rcgen::date_time_ymd(last, 1, 1);
                let key = rcgen::KeyPair::generate().unwrap();
                chain.push(parameters.self_signed(&key).unwrap().der().clone());
            }
            // A day in 2024.
            of_chain("node1", &chain, 20_000 * DAY_MS).map(|found| found.level)
        };
        let (valid, expired, future) = ((2020, 2030), (2020, 2021), (2029, 2030));
        assert_eq!(level(&[]), None);
        assert_eq!(level(&[valid, valid]), Some(Level::Ok));
        assert_eq!(level(&[future]), Some(Level::Warn));
        assert_eq!(level(&[valid, expired]), Some(Level::Warn));
        assert_eq!(level(&[expired, valid]), Some(Level::Bad));
    }

    #[test]
    fn one_that_ends_soon_is_told_of() {
        let level = |left| {
            judge(CHECK, LocalizedText::default(), "node1", 1_000 * DAY_MS + left, 1_000 * DAY_MS).level
        };
        assert_eq!(level(31 * DAY_MS), Level::Ok);
        assert_eq!(level(29 * DAY_MS), Level::Warn);
        assert_eq!(level(2 * DAY_MS), Level::Bad);
        assert_eq!(level(-DAY_MS), Level::Bad);
    }

    #[test]
    fn a_peer_certificate_is_judged_by_its_end_and_its_refusal() {
        let level = |days: Option<i64>, refusal: &str| {
            let node = Node {
                peer_certificate_ends_unix_ms: days.map(|days| now_ms() + days * DAY_MS),
                peer_certificate_refusal: refusal.to_owned(),
                ..Node::default()
            };
            of_peer_port(&node).map(|found| found.level)
        };
        assert_eq!(level(None, ""), None);
        assert_eq!(level(Some(90), ""), Some(Level::Ok));
        assert_eq!(level(Some(1), ""), Some(Level::Warn));
        assert_eq!(level(Some(90), "unknown issuer"), Some(Level::Warn));
        assert_eq!(level(Some(-1), "expired"), Some(Level::Bad));
    }
}
