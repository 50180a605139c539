//! Messages between nodes, over TCP. They may be lost, which Raft tolerates.

use crate::node::Event;
use anyhow::{Result, ensure};
use protobuf::Message as _;
use raft::prelude::Message;
use std::{
    io::{self, BufReader, Read, Write},
    net::{TcpListener, TcpStream, ToSocketAddrs},
    sync::mpsc::{self, Receiver, Sender, SyncSender},
    thread,
    time::Duration,
};

const QUEUE_LENGTH: usize = 1024;
const TIMEOUT: Duration = Duration::from_secs(1);

/// A queue of outgoing messages for each node.
pub struct Peers(Vec<SyncSender<Message>>);

impl Peers {
    pub fn new(addresses: &[String]) -> Peers {
        let start = |address: &String| {
            let (address, (queue, messages)) = (address.clone(), mpsc::sync_channel(QUEUE_LENGTH));
            thread::spawn(move || deliver(&address, &messages));
            queue
        };
        Peers(addresses.iter().map(start).collect())
    }

    /// Drops the message if the queue is full.
    pub fn send(&self, message: Message) {
        let _ = self.0[message.to as usize - 1].try_send(message);
    }
}

fn deliver(address: &str, messages: &Receiver<Message>) {
    let mut connection = None;
    for message in messages {
        let bytes = message.write_to_bytes().expect("a message has no required fields");
        let bytes = [&(bytes.len() as u32).to_le_bytes(), &bytes[..]].concat();
        let stream = connection.take().map_or_else(|| connect(address), Ok);
        match stream.and_then(|mut stream| stream.write_all(&bytes).map(|()| stream)) {
            Ok(stream) => connection = Some(stream),
            // What has queued up meanwhile is out of date.
            Err(_) => messages.try_iter().for_each(drop),
        }
    }
}

fn connect(address: &str) -> io::Result<TcpStream> {
    let address = address.to_socket_addrs()?.next().ok_or(io::ErrorKind::NotFound)?;
    let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_nodelay(true)?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

/// Passes on the messages of other nodes, in the background.
pub fn receive(listener: TcpListener, events: Sender<Event>) {
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let events = events.clone();
            thread::spawn(move || {
                let mut reader = BufReader::new(stream);
                while let Ok(message) = read_message(&mut reader) {
                    let _ = events.send(Event::Peer(Box::new(message)));
                }
            });
        }
    });
}

fn read_message(reader: &mut impl Read) -> Result<Message> {
    let (mut length, mut bytes) = ([0; 4], Vec::new());
    reader.read_exact(&mut length)?;
    let length = u32::from_le_bytes(length);
    ensure!(reader.take(length.into()).read_to_end(&mut bytes)? == length as usize, "the message is cut off");
    Ok(Message::parse_from_bytes(&bytes)?)
}
