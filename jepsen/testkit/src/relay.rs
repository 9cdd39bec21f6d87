//! A firewall in front of a node's peer port, which can forget connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::broadcast;

use crate::machines::Machines;
use crate::ports::PEER;

/// The distance of the port to which the node's own peer port moves. No other listener uses it.
const BEHIND: u16 = 5;

/// Passes the connections of peers on to a node. A forgotten connection stays open, and passes no more bytes.
pub struct Relay {
    /// The settings with which the node must start.
    pub settings: String,
    /// Takes the first byte of the connections to forget, or `None` for all.
    forget: broadcast::Sender<Option<u8>>,
    is_cut: Arc<AtomicBool>,
    /// `None` only while it is dropped.
    runtime: Option<Runtime>,
}

impl Relay {
    /// Listens at the address that the peers of a machine call.
    pub fn before(machines: &Machines, machine: usize) -> Relay {
        let [front, behind] = [PEER, BEHIND].map(|distance| machines.address(machine, distance));
        let settings = format!("peer.bind = {behind:?}\npeer.advertise = {front:?}\n");
        let listener = std::net::TcpListener::bind(front).expect("a reserved port");
        listener.set_nonblocking(true).expect("a socket");
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_io().build().expect("a runtime");
        let (forget, is_cut) = (broadcast::Sender::new(16), Arc::new(AtomicBool::new(false)));
        let (orders, refuses) = (forget.clone(), is_cut.clone());
        runtime.spawn(async move {
            let listener = TcpListener::from_std(listener).expect("a runtime");
            while let Ok((caller, _)) = listener.accept().await {
                let orders = orders.subscribe();
                if !refuses.load(Ordering::SeqCst) {
                    tokio::spawn(pass(caller, behind.clone(), orders));
                }
            }
        });
        Relay { settings, forget, is_cut, runtime: Some(runtime) }
    }

    /// Forgets the open connections that began with this byte.
    pub fn forget(&self, first_byte: u8) {
        // It fails only if there are none.
        let _ = self.forget.send(Some(first_byte));
    }

    /// Forgets all connections, and closes new ones. The node can still call its peers.
    pub fn cut(&self) {
        self.is_cut.store(true, Ordering::SeqCst);
        let _ = self.forget.send(None);
    }

    /// Passes new connections on again after [`Relay::cut`].
    pub fn mend(&self) {
        self.is_cut.store(false, Ordering::SeqCst);
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        // An asynchronous test must not wait for a runtime.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

async fn pass(
    mut caller: TcpStream,
    behind: String,
    mut orders: broadcast::Receiver<Option<u8>>,
) -> std::io::Result<()> {
    let mut first = [0];
    caller.peek(&mut first).await?;
    let mut node = TcpStream::connect(behind).await?;
    caller.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let forgotten =
        async { while orders.recv().await.is_ok_and(|order| order.is_some_and(|byte| [byte] != first)) {} };
    tokio::select! {
        biased;
        () = forgotten => std::future::pending().await,
        ended = copy_bidirectional(&mut caller, &mut node) => ended.map(drop),
    }
}
