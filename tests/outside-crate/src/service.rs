//! The system under test: booking logic in the client, seats in Redis.

use std::{io, process::Command, sync::Arc};
use tribunal::{
    Adapter, Client, Config, ConfigError, Given, Node, Op, Outcome, Ret, RunContext, Scenario, Session,
    System, async_trait,
    tokio::{
        io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
        net::TcpStream,
    },
};

#[derive(Clone, Copy)]
pub struct Booking {
    /// The injected bug: an error from Redis counts as a successful reservation.
    pub ignore_errors: bool,
}

impl System for Booking {
    fn name(&self) -> &str {
        "booking"
    }
    fn settings(&self) -> Config {
        Config::new().with("ignore-errors", self.ignore_errors)
    }
    fn with_settings(&self, settings: &Config) -> Result<Arc<dyn System>, ConfigError> {
        Ok(Arc::new(Booking { ignore_errors: settings.get("ignore-errors")? }))
    }
    fn apply_defaults(&self, test: &mut Scenario, given: &Given<'_>) {
        if !given.contains("cluster.nodes") {
            test.cluster.nodes = 1;
        }
    }
    fn validate(&self, test: &Scenario) -> Result<(), ConfigError> {
        match test.cluster.nodes {
            1 => Ok(()),
            _ => Err(ConfigError::invalid("nodes", "the service has one Redis")),
        }
    }
    fn adapter(&self, _: &RunContext) -> Arc<dyn Adapter> {
        Arc::new(*self)
    }
}

#[async_trait]
impl Adapter for Booking {
    fn name(&self) -> &str {
        "booking"
    }
    fn operations(&self) -> &[&str] {
        &["reserve", "taken"]
    }
    fn ports(&self) -> &[&'static str] {
        &["redis"]
    }
    fn command(&self, node: &Node) -> Option<Command> {
        let (address, mut redis) = (node.port("redis"), Command::new("redis-server"));
        redis.args(["--bind", &address.ip().to_string(), "--port", &address.port().to_string()]);
        redis.args(["--appendonly", "yes", "--dir"]).arg(&node.data);
        Some(redis)
    }
    async fn ready(&self, node: &Node) -> Result<(), String> {
        let reply = Redis::once(node, "PING").await.map_err(|error| error.to_string())?;
        if reply == "+PONG" { Ok(()) } else { Err(reply) }
    }
    async fn connect(&self, session: &Session) -> Result<Box<dyn Client>, String> {
        let redis = Redis::connect(&session.home).await.map_err(|error| error.to_string())?;
        Ok(Box::new(Desk { redis, ignore_errors: self.ignore_errors }))
    }
}

struct Desk {
    redis: Redis,
    ignore_errors: bool,
}

#[async_trait]
impl Client for Desk {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let seat = op.key().cloned().unwrap_or_default();
        let command = if op.f() == "reserve" { format!("SETNX {seat} 1") } else { format!("EXISTS {seat}") };
        match self.redis.send(&command).await {
            Ok(reply) if reply.starts_with(':') || self.ignore_errors => {
                Outcome::ok(Ret::Custom((reply != ":0").into()))
            }
            Ok(refusal) => Outcome::Fail(refusal),
            // The command may have arrived.
            Err(error) => Outcome::Info(error.to_string()),
        }
    }
}

/// Inline commands with one-line replies, so that this crate needs no dependency but `tribunal`.
pub struct Redis(BufReader<TcpStream>);

impl Redis {
    async fn connect(node: &Node) -> io::Result<Redis> {
        Ok(Redis(BufReader::new(TcpStream::connect(node.port("redis")).await?)))
    }

    async fn send(&mut self, command: &str) -> io::Result<String> {
        self.0.write_all(format!("{command}\r\n").as_bytes()).await?;
        let mut reply = String::new();
        self.0.read_line(&mut reply).await?;
        Ok(reply.strip_suffix("\r\n").ok_or(io::ErrorKind::UnexpectedEof)?.to_owned())
    }

    pub async fn once(node: &Node, command: &str) -> io::Result<String> {
        Redis::connect(node).await?.send(command).await
    }
}
