//! A minimal HTTP server that answers lookups.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd as _;

use anyhow::Result;
use nix::sys::socket::{Shutdown, shutdown};
use serde_json::Value;

/// A status and a body, or `None` to close the connection without a response.
pub type Response = Option<(u16, String)>;

/// Accepts connections until it is dropped.
#[derive(Debug)]
pub struct LookupServer(TcpListener);

impl LookupServer {
    pub fn start(
        listener: TcpListener,
        respond: impl Fn(Value) -> Response + Clone + Send + 'static,
    ) -> Result<Self> {
        let server = Self(listener.try_clone()?);

        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let mut stream = BufReader::new(stream);
                let respond = respond.clone();
                std::thread::spawn(move || while serve(&mut stream, &respond).is_some() {});
            }
        });

        Ok(server)
    }
}

impl Drop for LookupServer {
    fn drop(&mut self) {
        // Ends the thread, whose socket would keep a lab's namespace alive.
        let _ = shutdown(self.0.as_raw_fd(), Shutdown::Both);
    }
}

fn serve(stream: &mut BufReader<TcpStream>, respond: impl Fn(Value) -> Response) -> Option<()> {
    let lines = stream.by_ref().lines().map_while(Result::ok);
    let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
    let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name));

    let mut body = vec![0; header("content-length: ")?.parse().ok()?];
    stream.read_exact(&mut body).ok()?;
    header("webhook-signature: v1,")?;

    let (status, body) = respond(serde_json::from_slice(&body).ok()?)?;
    let response = format!(
        "HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.get_mut().write_all(response.as_bytes()).ok()
}
