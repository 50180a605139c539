//! A replicated key-value store on the crate `raft`, with bugs that can be switched on. See README.md.

mod bug;
mod disk;
mod http;
mod log;
mod machine;
mod node;
mod peers;
mod requests;

use anyhow::{Context, Result, bail, ensure};
use bug::Bug;
use std::{net::TcpListener, path::PathBuf, sync::mpsc};

const USAGE: &str = "usage: raft-store ID DIRECTORY HTTP-ADDRESS PEER-ADDRESS,… SNAPSHOT-EVERY BUG";

struct Options {
    /// This node's place in `peers`, from 1.
    id: u64,
    directory: PathBuf,
    http: String,
    /// The addresses at which the nodes listen to each other, including that of this node.
    peers: Vec<String>,
    /// How many entries are applied between two snapshots.
    snapshot_every: u64,
    bug: Bug,
}

impl Options {
    fn parse(words: &[String]) -> Result<Options> {
        let [id, directory, http, peers, snapshot_every, bug] = words else { bail!(USAGE) };
        let options = Options {
            id: id.parse().context("ID is not a number")?,
            directory: directory.into(),
            http: http.clone(),
            peers: peers.split(',').map(str::to_owned).collect(),
            snapshot_every: snapshot_every.parse().context("SNAPSHOT-EVERY is not a number")?,
            bug: bug.parse()?,
        };
        ensure!((1..=options.peers.len() as u64).contains(&options.id), "there is no address for node {id}");
        Ok(options)
    }
}

fn main() -> Result<()> {
    let options = Options::parse(&Vec::from_iter(std::env::args().skip(1)))?;
    let node = node::Node::recover(&options)?;
    let listen = |address: &str| TcpListener::bind(address).with_context(|| format!("cannot bind {address}"));
    let (events, inbox) = mpsc::channel();
    peers::receive(listen(&options.peers[options.id as usize - 1])?, events.clone());
    http::serve(listen(&options.http)?, events);
    // After an I/O error the state of the disk is unknown, so the node exits.
    node.run(&inbox)
}
