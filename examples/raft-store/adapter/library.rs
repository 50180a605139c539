//! Stands for the client library of a service. It sends each request once, on a connection of its own.

use anyhow::{Context, Result};
use serde_json::Value;
use std::net::SocketAddr;
use tribunal::tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

pub enum Error {
    /// The request will never take effect.
    NotExecuted(String),
    /// The request may have taken effect, or may do so later.
    Unknown(String),
}

impl From<Error> for String {
    fn from(error: Error) -> String {
        let (Error::NotExecuted(text) | Error::Unknown(text)) = error;
        text
    }
}

/// Sends a request such as `GET /status`, and returns the body of its response.
pub async fn call(node: SocketAddr, request: &str, body: Value) -> Result<Value, Error> {
    let stream = TcpStream::connect(node).await.map_err(|error| Error::NotExecuted(error.to_string()))?;
    match exchange(stream, request, &body.to_string()).await {
        Ok((200, body)) => Ok(body),
        // This store promises that. Many services answer 503 to a request that may still take effect.
        Ok((503, body)) => Err(Error::NotExecuted(body.to_string())),
        Ok((status, body)) => Err(Error::Unknown(format!("{status} {body}"))),
        Err(error) => Err(Error::Unknown(error.to_string())),
    }
}

async fn exchange(mut stream: TcpStream, request: &str, body: &str) -> Result<(u16, Value)> {
    let message = format!("{request} HTTP/1.1\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(message.as_bytes()).await?;
    // The server then closes the connection after its response.
    stream.shutdown().await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    let (head, body) = response.split_once("\r\n\r\n").context("the response is cut off")?;
    let status = head.split(' ').nth(1).context("the response has no status")?;
    Ok((status.parse()?, serde_json::from_str(body)?))
}
