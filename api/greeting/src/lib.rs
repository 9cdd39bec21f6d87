//! The first bytes between a gateway and a node, on the ports for clients.
//!
//! The gateway sends a [`Greeting`], and the node answers with a [`Report`]. Both come before TLS and are not signed. So a
//! greeting gives no rights, and a report names no address, topic or user. Numbers are big-endian.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt};

/// The first byte of a greeting. No connection of TLS, HTTP or RocketMQ 4 starts with it.
pub const FIRST_BYTE: u8 = 0xf5;
/// Starts greetings and reports. The last byte is the version.
const MAGIC: [u8; 4] = [FIRST_BYTE, b'L', b'G', 1];
/// Asks for the next report, on a connection for [`Purpose::Watch`].
pub const ASK: u8 = b'?';

/// The use of a connection after its first report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The node answers each [`ASK`] with a report.
    Watch = 0,
    /// The bytes of a client follow.
    Client = 1,
}

/// `host:port`, in at most 255 visible ASCII characters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dialled(String);

impl Dialled {
    /// `None` if the text is not such an address.
    pub fn new(text: &str) -> Option<Dialled> {
        let (host, port) = text.rsplit_once(':')?;
        let is_plain = text.len() <= usize::from(u8::MAX) && text.bytes().all(|byte| byte.is_ascii_graphic());
        let has_port = port.parse::<u16>().is_ok_and(|port| port > 0);
        (is_plain && has_port && !host.is_empty()).then(|| Dialled(text.to_owned()))
    }

    /// The address as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The port.
    pub fn port(&self) -> u16 {
        self.0.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).expect("checked when it was made")
    }
}

/// From the gateway: magic (4 bytes), purpose (1), length of the address (1), the address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Greeting {
    /// The use of the connection.
    pub purpose: Purpose,
    /// For a client: its address of the gateway, which routes must name. For a watch: the gateway's address of the node.
    pub dialled: Dialled,
}

impl Greeting {
    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        let address = self.dialled.as_str().as_bytes();
        [&MAGIC[..], &[self.purpose as u8, address.len() as u8], address].concat()
    }

    /// Reads a greeting, and no byte behind it.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] for other bytes, and the errors of the connection.
    pub async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Greeting> {
        read_magic(from).await?;
        let purpose = match from.read_u8().await? {
            0 => Purpose::Watch,
            1 => Purpose::Client,
            _ => return Err(invalid()),
        };
        let mut address = vec![0; usize::from(from.read_u8().await?)];
        from.read_exact(&mut address).await?;
        let dialled = str::from_utf8(&address).ok().and_then(Dialled::new).ok_or_else(invalid)?;
        Ok(Greeting { purpose, dialled })
    }
}

/// How well a node can serve clients. The best comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// It is ready, as for `/readyz`.
    Ready = 0,
    /// It is not ready, for example during an election, but reaches most nodes.
    Unready = 1,
    /// It is not ready, and does not reach most nodes.
    Isolated = 2,
}

/// From the node: magic (4 bytes), cluster (8), run (8), live nodes (1), health (1), client port (2), broker port (2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    /// A hash of the cluster's id; 0 while the node knows none.
    pub cluster: u64,
    /// A random number for this start of the node.
    pub run: u64,
    /// The number of nodes that it reaches, including itself.
    pub live_nodes: u8,
    /// How well it can serve clients.
    pub health: Health,
    /// The port on which it accepted this connection.
    pub client_port: u16,
    /// Its port for clients of RocketMQ 4; 0 if it serves none.
    pub broker_port: u16,
}

impl Report {
    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        [
            &MAGIC[..],
            &self.cluster.to_be_bytes(),
            &self.run.to_be_bytes(),
            &[self.live_nodes, self.health as u8],
            &self.client_port.to_be_bytes(),
            &self.broker_port.to_be_bytes(),
        ]
        .concat()
    }

    /// Reads a report, and no byte behind it.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] for other bytes, and the errors of the connection.
    pub async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Report> {
        read_magic(from).await?;
        let mut bytes = [0; 22];
        from.read_exact(&mut bytes).await?;
        let mut fields = &bytes[..];
        Ok(Report {
            cluster: fields.read_u64().await?,
            run: fields.read_u64().await?,
            live_nodes: fields.read_u8().await?,
            health: match fields.read_u8().await? {
                0 => Health::Ready,
                1 => Health::Unready,
                2 => Health::Isolated,
                _ => return Err(invalid()),
            },
            client_port: fields.read_u16().await?,
            broker_port: fields.read_u16().await?,
        })
    }
}

async fn read_magic(from: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
    let mut magic = [0; MAGIC.len()];
    from.read_exact(&mut magic).await?;
    if magic == MAGIC { Ok(()) } else { Err(invalid()) }
}

fn invalid() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "these are not the bytes between a gateway and a node")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_bytes_stay_as_they_are() {
        let greeting = Greeting { purpose: Purpose::Client, dialled: Dialled::new("mq:81").unwrap() };
        assert_eq!(greeting.encode(), b"\xf5LG\x01\x01\x05mq:81");
        let mut bytes = &b"\xf5LG\x01\x01\x05mq:81PRI"[..];
        assert_eq!(Greeting::read(&mut bytes).await.unwrap(), greeting);
        assert_eq!(bytes, b"PRI");

        let report = Report {
            cluster: 7,
            run: 8,
            live_nodes: 3,
            health: Health::Isolated,
            client_port: 258,
            broker_port: 9,
        };
        let bytes = b"\xf5LG\x01\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x08\x03\x02\x01\x02\0\x09";
        assert_eq!(report.encode(), bytes);
        assert_eq!(Report::read(&mut &bytes[..]).await.unwrap(), report);
    }

    #[tokio::test]
    async fn other_bytes_are_no_greeting() {
        let wrong: [&[u8]; 6] = [
            b"\xf5LG\x02\x01\x05mq:81",
            b"\xf5LG\x01\x02\x05mq:81",
            b"\xf5LG\x01\x01\x05m\n:81",
            b"\xf5LG\x01\x01\x04mq:0",
            b"\xf5LG\x01\x01\x03:81",
            b"\xf5LG\x01\x01\x00",
        ];
        for mut bytes in wrong {
            assert_eq!(Greeting::read(&mut bytes).await.unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }
}
