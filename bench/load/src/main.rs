//! Measures how fast a server answers: `bench-load PROTOCOL ADDRESS CONNECTIONS SECONDS [PATH]`.
//!
//! Each connection sends its next request as soon as it has an answer. Prints the answers in a second, and
//! the median and 99th percentile of the latency in microseconds. One program measures all protocols, so that
//! the client costs the same for each.

use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

/// The number of unanswered messages on a connection that does not wait for each answer.
const WINDOW: usize = 1024;

/// The record that is appended.
const RECORD: [u8; 128] = [b'x'; 128];

#[derive(Clone)]
enum Protocol {
    /// `GET` of a path.
    Get(String),
    /// `POST` of a record.
    Post,
    /// `XADD` to a Redis stream.
    Redis,
    /// A message to a `JetStream` stream, which answers when the message is stored.
    Nats,
    /// The same, with 1,024 unanswered messages on one connection.
    NatsPipe,
}

fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [protocol, address, connections, seconds, more @ ..] = words.as_slice() else {
        panic!("PROTOCOL ADDRESS CONNECTIONS SECONDS [PATH]")
    };
    let protocol = match protocol.as_str() {
        "get" => Protocol::Get(more.first().expect("a path").clone()),
        "post" => Protocol::Post,
        "redis" => Protocol::Redis,
        "nats" => Protocol::Nats,
        "nats-pipe" => Protocol::NatsPipe,
        other => panic!("{other} is no protocol"),
    };
    let connections: usize = connections.parse().unwrap();
    let seconds: u64 = seconds.parse().unwrap();
    let time = Duration::from_secs(seconds);
    if matches!(protocol, Protocol::NatsPipe) {
        println!("{} 0 0", pipe(address, time).expect("the server answers") / seconds);
        return;
    }
    let threads: Vec<_> = (0..connections)
        .map(|number| {
            let protocol = protocol.clone();
            let address = address.clone();
            thread::spawn(move || ask(&protocol, &address, number, time).expect("the server answers"))
        })
        .collect();
    let mut micros: Vec<u32> = threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect();
    micros.sort_unstable();
    let at = |share: usize| micros.get(micros.len() * share / 100).copied().unwrap_or_default();
    println!("{} {} {}", micros.len() as u64 / seconds, at(50), at(99));
}

/// Sends requests until the time is over. Returns the latency of each.
fn ask(protocol: &Protocol, address: &str, number: usize, time: Duration) -> io::Result<Vec<u32>> {
    let mut writer = TcpStream::connect(address)?;
    writer.set_nodelay(true)?;
    let mut reader = BufReader::new(writer.try_clone()?);
    let request = match protocol {
        Protocol::Get(path) => format!("GET {path} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n").into_bytes(),
        Protocol::Post => {
            with_record("POST /v1/log/records HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 128\r\n\r\n", "")
        }
        Protocol::Redis => {
            with_record("*5\r\n$4\r\nXADD\r\n$4\r\nload\r\n$1\r\n*\r\n$1\r\nr\r\n$128\r\n", "\r\n")
        }
        Protocol::Nats | Protocol::NatsPipe => {
            read_line(&mut reader)?;
            write!(writer, "CONNECT {{\"verbose\":false}}\r\nSUB answer.{number} 1\r\n")?;
            if number == 0 {
                let stream = r#"{"name":"load","subjects":["load"],"storage":"file"}"#;
                write!(writer, "PUB $JS.API.STREAM.CREATE.load answer.0 {}\r\n{stream}\r\n", stream.len())?;
                read_answer(protocol, &mut reader, &mut writer)?;
            } else {
                // The first connection creates the stream.
                thread::sleep(Duration::from_millis(300));
            }
            with_record(&format!("PUB load answer.{number} 128\r\n"), "\r\n")
        }
    };
    let (mut took, began) = (Vec::new(), Instant::now());
    while began.elapsed() < time {
        let asked = Instant::now();
        writer.write_all(&request)?;
        read_answer(protocol, &mut reader, &mut writer)?;
        took.push(u32::try_from(asked.elapsed().as_micros()).unwrap_or(u32::MAX));
    }
    Ok(took)
}

/// Sends messages without waiting for each answer. Returns how many were stored.
fn pipe(address: &str, time: Duration) -> io::Result<u64> {
    let mut asked = TcpStream::connect(address)?;
    let mut reader = BufReader::new(asked.try_clone()?);
    read_line(&mut reader)?;
    write!(asked, "CONNECT {{\"verbose\":false}}\r\nSUB answer.0 1\r\n")?;
    let stream = r#"{"name":"pipe","subjects":["pipe"],"storage":"file"}"#;
    write!(asked, "PUB $JS.API.STREAM.CREATE.pipe answer.0 {}\r\n{stream}\r\n", stream.len())?;
    read_answer(&Protocol::Nats, &mut reader, &mut asked)?;
    let message = with_record("PUB pipe answer.0 128\r\n", "\r\n");
    let mut writer = BufWriter::new(asked.try_clone()?);
    let mut outstanding = 0;
    let mut stored = 0;
    let began = Instant::now();
    while began.elapsed() < time {
        while outstanding < WINDOW {
            writer.write_all(&message)?;
            outstanding += 1;
        }
        writer.flush()?;
        // Answers that have already arrived are read before more is sent.
        loop {
            read_answer(&Protocol::Nats, &mut reader, &mut asked)?;
            outstanding -= 1;
            stored += 1;
            if reader.buffer().is_empty() {
                break;
            }
        }
    }
    Ok(stored)
}

fn with_record(before: &str, behind: &str) -> Vec<u8> {
    [before.as_bytes(), &RECORD, behind.as_bytes()].concat()
}

fn read_line(reader: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    reader.read_line(&mut line)?;
    if line.is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(line) }
}

fn read_answer(protocol: &Protocol, reader: &mut impl BufRead, writer: &mut TcpStream) -> io::Result<()> {
    let length = match protocol {
        Protocol::Get(_) | Protocol::Post => {
            let status = read_line(reader)?;
            assert!(status.starts_with("HTTP/1.1 20"), "{status}");
            let mut length = 0;
            loop {
                let line = read_line(reader)?;
                if line == "\r\n" {
                    break length;
                }
                if let Some(given) = line.to_ascii_lowercase().strip_prefix("content-length:") {
                    length = given.trim().parse().expect("a length");
                }
            }
        }
        Protocol::Redis => {
            let line = read_line(reader)?;
            line.strip_prefix('$')
                .unwrap_or_else(|| panic!("{line}"))
                .trim()
                .parse::<u64>()
                .expect("a length")
                + 2
        }
        Protocol::Nats | Protocol::NatsPipe => loop {
            let line = read_line(reader)?;
            if line.starts_with("PING") {
                writer.write_all(b"PONG\r\n")?;
            } else {
                assert!(line.starts_with("MSG"), "{line}");
                break line.split_whitespace().last().expect("a length").parse::<u64>().expect("a length")
                    + 2;
            }
        },
    };
    let mut body = Vec::new();
    reader.take(length).read_to_end(&mut body)?;
    assert!(!body.windows(5).any(|word| word == b"error"), "{}", String::from_utf8_lossy(&body));
    Ok(())
}
