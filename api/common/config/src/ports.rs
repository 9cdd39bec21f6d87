//! `[grpc]`, `[http]` and `[peer]`: the ports of a node, their public addresses, and TLS.

use std::path::PathBuf;

use raft::tls::{PeerTls, PeerTlsFiles, TlsError};
use serde::{Deserialize, Serialize};

/// `[grpc]`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GrpcSection {
    /// Address and port for clients. The port accepts both TLS and plaintext.
    pub bind: String,
    /// `host:port` that clients connect to. With `cluster.members`, set the address there instead. Empty: `bind`; a single node
    /// names the address that each client has dialled.
    pub advertise: String,
    /// The `grpc.bind` of other nodes on this machine, on loopback. When one of them fails, this node serves its clients.
    pub takeover_binds: Vec<String>,
    /// PEM file with the certificate chain of this port and the HTTP port. Empty: the node generates one at its first start.
    pub tls_cert: PathBuf,
    /// PEM file with the private key of the certificate. Changed files are loaded without a restart.
    pub tls_key: PathBuf,
    /// Accept only TLS. If false, the port accepts both TLS and plaintext; the first byte of a connection distinguishes them.
    pub tls_only: bool,
}

/// `[http]`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HttpSection {
    /// Address and port for health checks, metrics, the HTTP API and the console.
    pub bind: String,
    /// `host:port` that browsers and health checks connect to. With `cluster.members`, set the address there instead. Empty: `bind`.
    pub advertise: String,
    /// Accept only TLS.
    pub tls_only: bool,
}

/// `[peer]`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PeerSection {
    /// Address and port for peers.
    pub bind: String,
    /// `host:port` that peers connect to. Empty: `bind`. The IP address behind a host name may change. After a change of this
    /// value, the node does not vote until its peers have confirmed its data.
    pub advertise: String,
    /// PEM file with the certificates of an authority that signs only the certificates of nodes. Must be set on all nodes or on
    /// none. Empty: no TLS, and any process that reaches the port is accepted as a peer.
    pub tls_authority: PathBuf,
    /// PEM file with this node's certificate, used as server and as client. It must be for the host that peers connect to.
    pub tls_cert: PathBuf,
    /// PEM file with the private key of the certificate. Changed files are loaded without a restart.
    pub tls_key: PathBuf,
    /// A peer's certificate must be for one of these names. Empty: any name.
    pub tls_names: Vec<String>,
}

impl PeerSection {
    /// Reads the certificates and the key. Without configured files there is no TLS.
    ///
    /// # Errors
    /// The error names the file that cannot be used.
    pub fn tls(&self) -> Result<PeerTls, TlsError> {
        if self.tls_authority.as_os_str().is_empty() {
            return Ok(PeerTls::off());
        }
        let files = PeerTlsFiles {
            authority: self.tls_authority.clone(),
            certificate: self.tls_cert.clone(),
            key: self.tls_key.clone(),
        };
        PeerTls::of_files(files, &self.tls_names)
    }
}

impl Default for GrpcSection {
    fn default() -> Self {
        GrpcSection {
            bind: "127.0.0.1:8081".into(),
            advertise: String::new(),
            takeover_binds: Vec::new(),
            tls_cert: PathBuf::new(),
            tls_key: PathBuf::new(),
            tls_only: false,
        }
    }
}

impl Default for HttpSection {
    fn default() -> Self {
        HttpSection { bind: "127.0.0.1:8082".into(), advertise: String::new(), tls_only: false }
    }
}

impl Default for PeerSection {
    fn default() -> Self {
        PeerSection {
            bind: "127.0.0.1:8083".into(),
            advertise: String::new(),
            tls_authority: PathBuf::new(),
            tls_cert: PathBuf::new(),
            tls_key: PathBuf::new(),
            tls_names: Vec::new(),
        }
    }
}
