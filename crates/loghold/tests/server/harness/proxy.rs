//! Stalls a client at a chosen point of its requests.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::Builder;

use super::TestServer;

/// A TCP proxy that passes on a number of request bytes, and no response from then on.
pub(crate) struct Proxy {
    pub(crate) address: String,
    state: Arc<ProxyState>,
}

struct ProxyState {
    bytes_left: AtomicU64,
    /// Whether the request that exceeds the limit still reaches the server whole.
    completes_request: bool,
    is_closed: AtomicBool,
}

impl Proxy {
    pub(crate) fn start(server: &TestServer, bytes: u64, completes_request: bool) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let state = ProxyState { bytes_left: bytes.into(), completes_request, is_closed: false.into() };
        let proxy = Proxy { address: listener.local_addr().unwrap().to_string(), state: Arc::new(state) };
        let state = Arc::clone(&proxy.state);
        let target = server.address().to_owned();
        let accept = move || {
            for client in listener.incoming().flatten() {
                // The port of a killed server may belong to another test by now.
                if state.is_closed.load(Ordering::SeqCst) || state.bytes_left.load(Ordering::SeqCst) == 0 {
                    return;
                }
                let server = TcpStream::connect(&target).unwrap();
                for (from, to, is_request) in [(&client, &server, true), (&server, &client, false)] {
                    let from = from.try_clone().unwrap();
                    let to = to.try_clone().unwrap();
                    let state = Arc::clone(&state);
                    Builder::new().spawn(move || state.forward(from, to, is_request)).unwrap();
                }
            }
        };
        Builder::new().spawn(accept).unwrap();
        proxy
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.state.bytes_left.load(Ordering::SeqCst) == 0
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.state.is_closed.store(true, Ordering::SeqCst);
        let _wakes_the_listener = TcpStream::connect(&self.address);
    }
}

impl ProxyState {
    fn forward(&self, mut from: TcpStream, mut to: TcpStream, is_request: bool) {
        let mut buffer = vec![0; 16 << 10];
        while let Ok(len @ 1..) = from.read(&mut buffer) {
            let used = if is_request { len as u64 } else { 0 };
            let take = |left: u64| Some(left.saturating_sub(used));
            let left = self.bytes_left.try_update(Ordering::SeqCst, Ordering::SeqCst, take).unwrap();
            if (left > 0 || (is_request && self.completes_request)) && to.write_all(&buffer[..len]).is_err() {
                break;
            }
        }
        let _may_be_closed = to.shutdown(Shutdown::Write);
    }
}
