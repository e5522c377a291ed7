//! `Webhook`: a receiver of alerts that accepts messages unless it is told to fail.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Instant;

use rustix::process::Signal;
use serde_json::Value;

use crate::harness::{TestServer, text, wait_until};

/// A part of its URL.
pub(crate) const SECRET: &str = "secret-of-the-hook";

/// It always rejects a message with this summary.
pub(crate) const REJECTED: &str = "what a firewall dislikes";

/// What it asks for with the status 429.
pub(crate) const RETRY_AFTER_SECONDS: u64 = 4;

#[derive(Clone)]
pub(crate) struct Webhook {
    pub(crate) url: String,
    accepted: Arc<Mutex<Vec<Value>>>,
    /// The first line of each request, with its time.
    requests: Arc<Mutex<Vec<(Instant, String)>>>,
    status: Arc<Mutex<u16>>,
}

impl Webhook {
    pub(crate) fn start() -> Webhook {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/hooks/{SECRET}", listener.local_addr().unwrap());
        let status = Arc::new(Mutex::new(200));
        let hook = Webhook { url, accepted: Arc::default(), requests: Arc::default(), status };
        let served = hook.clone();
        thread::spawn(move || listener.incoming().for_each(|socket| served.respond(&socket.unwrap())));
        hook
    }

    fn respond(&self, mut socket: &TcpStream) {
        let mut request = BufReader::new(socket);
        let head: Vec<String> =
            request.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        // The server may be killed in the middle of a request.
        let Ok(message) = serde_json::from_reader::<_, Value>(request.take(length.unwrap_or(0))) else {
            return;
        };

        let status = if message["summary"] == REJECTED { 403 } else { *self.status.lock().unwrap() };
        self.requests.lock().unwrap().push((Instant::now(), head[0].clone()));
        if status == 200 {
            self.accepted.lock().unwrap().push(message);
        }
        let pause =
            if status == 429 { format!("retry-after: {RETRY_AFTER_SECONDS}\r\n") } else { String::new() };
        let head = format!("HTTP/1.1 {status} X\r\n{pause}location: {}\r\nconnection: close", self.url);
        drop(write!(socket, "{head}\r\n\r\nno such hook: {}", self.url));
    }

    pub(crate) fn respond_with(&self, status: u16) {
        *self.status.lock().unwrap() = status;
    }

    pub(crate) fn requests(&self) -> Vec<(Instant, String)> {
        self.requests.lock().unwrap().clone()
    }

    /// Waits for at least `count` messages, and removes all.
    #[track_caller]
    pub(crate) fn take(&self, count: usize) -> Vec<Value> {
        wait_until(&format!("the webhook gets {count} messages"), || {
            self.accepted.lock().unwrap().len() >= count
        });
        std::mem::take(&mut *self.accepted.lock().unwrap())
    }

    /// Waits for exactly these next messages, each given by its status and its alert's name.
    #[track_caller]
    pub(crate) fn expect(&self, expected: &[&str]) -> Vec<Value> {
        let messages = self.take(expected.len());
        let heading = |message: &Value| format!("{} {}", text(&message["status"]), text(&message["alert"]));
        assert_eq!(messages.iter().map(heading).collect::<Vec<_>>(), expected);
        messages
    }

    pub(crate) fn rule(&self, name: &str, sql: &str) -> String {
        format!("[alerts.{name}]\nevery = '1s'\nsql = '''{sql} '''\nwebhook = '{}'\n", self.url)
    }
}

impl TestServer {
    pub(crate) fn start_with_empty_config(options: &str) -> TestServer {
        let mut server = TestServer::stopped();
        server.write("loghold.toml", "");
        server.restart(&format!("--config loghold.toml {options}"));
        server
    }

    pub(crate) fn reload(&self, config: &str) {
        let reloads = || self.log().matches("reloaded the").count();
        let before = reloads();
        self.write("loghold.toml", config);
        self.process().signal(Signal::HUP);
        wait_until("the configuration is reloaded", || reloads() > before);
    }
}
