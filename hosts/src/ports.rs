//! Ports that stay ours for the whole run, also while the node that listens on them is dead.
//!
//! A claim is a lock named after the port, which other runs respect. The port itself stays free for
//! the node, for both TCP and UDP.
//!
//! The claim vanishes with its process, however that ends. Ports come from below the range from
//! which the system takes the local ports of outgoing connections, so that none of those can land
//! on a dead node's port.

use anyhow::{Result, anyhow, bail};
use rand::RngExt;
use std::{
    io::{self, ErrorKind},
    net::{Ipv4Addr, TcpListener, UdpSocket},
    os::fd::OwnedFd,
};

/// A port of 127.0.0.1 that is free and will be given to no other program.
#[derive(Debug)]
pub struct Claim {
    /// The port.
    pub port: u16,
    _lock: OwnedFd,
}

const RANGE: std::ops::Range<u16> = 10_000..32_000;

/// Claims some free port.
///
/// # Errors
/// If none is free, or for a reason that holds for every port: too many open files, say.
pub fn claim_any() -> Result<Claim> {
    for _ in 0..500 {
        let port = rand::rng().random_range(RANGE);
        match try_claim(port) {
            Ok(claim) => return Ok(claim),
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            Err(error) => bail!("cannot claim a port: {error}{}", hint(&error)),
        }
    }
    bail!("no free port found between {} and {}: is the machine out of ports?", RANGE.start, RANGE.end)
}

/// Claims this port, or says that it is taken.
pub fn claim(port: u16) -> Result<Claim> {
    try_claim(port).map_err(|error| match error.kind() {
        ErrorKind::AddrInUse => anyhow!(
            "port {port} on 127.0.0.1 is taken; choose another `base-port`, or leave it out to have free ports found"
        ),
        _ => anyhow!("cannot claim port {port} on 127.0.0.1: {error}{}", hint(&error)),
    })
}

fn try_claim(port: u16) -> io::Result<Claim> {
    // First, so that the probes never get in the way of another run's node.
    let lock = lock(port)?;
    // Bound and closed again without ever accepting: leaves nothing behind that would stop the node
    // from binding it.
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    UdpSocket::bind((Ipv4Addr::LOCALHOST, port))?;
    Ok(Claim { port, _lock: lock })
}

/// An abstract socket has the scope of a port, the network namespace, and leaves no file.
#[cfg(target_os = "linux")]
fn lock(port: u16) -> io::Result<OwnedFd> {
    use std::os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    };
    let name = SocketAddr::from_abstract_name(format!("tribunal-port-{port}"))?;
    Ok(UnixDatagram::bind_addr(&name)?.into())
}

#[cfg(not(target_os = "linux"))]
fn lock(port: u16) -> io::Result<OwnedFd> {
    let path = std::env::temp_dir().join(format!("tribunal-port-{port}.lock"));
    let file = std::fs::File::options().create(true).append(true).open(path)?;
    match file.try_lock() {
        Ok(()) => Ok(file.into()),
        Err(std::fs::TryLockError::WouldBlock) => Err(ErrorKind::AddrInUse.into()),
        Err(std::fs::TryLockError::Error(error)) => Err(error),
    }
}

/// What helps against an error that no other port would mend.
fn hint(error: &io::Error) -> &'static str {
    let full = error.raw_os_error() == Some(rustix::io::Errno::MFILE.raw_os_error());
    if full { " (raise the limit of open files: `ulimit -n 4096`)" } else { "" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claimed_port_cannot_be_claimed_again_and_is_free_afterwards() {
        let one = claim_any().unwrap();
        let port = one.port;
        let error = claim(port).unwrap_err().to_string();
        assert!(error.contains(&format!("port {port}")) && error.contains("base-port"), "{error}");
        drop(one);
        crate::eventually(|| claim(port).is_ok());
    }

    #[test]
    fn a_node_can_bind_its_port_for_tcp_and_udp() {
        let claim = claim_any().unwrap();
        let address = (Ipv4Addr::LOCALHOST, claim.port);
        crate::eventually(|| TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok());
    }
}
