//! A scripted server for the tests of clients.

use crate::adapter::Node;
use parking_lot::Mutex;
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

pub(crate) struct Mock {
    pub(crate) address: SocketAddr,
    /// What each connection has received.
    received: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    /// `respond` gets a request and the server's port; `None` closes the connection. The response to
    /// a request that contains `slow` takes longer than the client libraries' default timeouts.
    pub(crate) async fn start(
        respond: impl Fn(&str, u16) -> Option<Vec<u8>> + Clone + Send + 'static,
    ) -> Mock {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mock = Mock { address: listener.local_addr().unwrap(), received: Arc::default() };
        let (port, received) = (mock.address.port(), mock.received.clone());
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let (respond, received) = (respond.clone(), received.clone());
                let index = received.lock().len();
                received.lock().push(String::new());
                tokio::spawn(async move {
                    let mut buffer = [0; 4096];
                    while let Ok(length @ 1..) = stream.read(&mut buffer).await {
                        let request = String::from_utf8_lossy(&buffer[..length]);
                        received.lock()[index] += &request;
                        if request.contains("slow") {
                            tokio::time::sleep(Duration::from_millis(700)).await;
                        }
                        let Some(response) = respond(&request, port) else { return };
                        let _ = stream.write_all(&response).await;
                    }
                });
            }
        });
        mock
    }

    /// How often each connection has received a text.
    pub(crate) fn counts(&self, text: &str) -> Vec<usize> {
        self.received.lock().iter().map(|all| all.matches(text).count()).collect()
    }

    /// A node with this server on every port.
    pub(crate) fn node(&self) -> Node {
        let ports = ["main", "sentinel", "client"].map(|name| (name, self.address)).into();
        Node { name: "n1".into(), host: None, id: 1, ports, peers: vec![], data: "".into() }
    }
}
