//! Who has said something, whichever node passes it on. Only Byzantine agreement needs that.
//!
//! ```text
//! node 3 votes ─ signed ─→ node 1 ─ in a proof ─→ node 2: node 3 has said it
//! ```
//! A node's key follows from the name of the cluster and the number of the node: a cluster on trial
//! needs no files with keys, and has nothing to hide from those who know its name. A client's key
//! is its own; the client's number is the beginning of it.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use ed25519_dalek::{PUBLIC_KEY_LENGTH, Signature, Signer, SigningKey, VerifyingKey};
use prost::bytes::Bytes;
use sha2::{Digest as _, Sha256};
use sorted::Set;

use super::ballot::NodeId;
use super::command::Command;
use super::learner::{Portable, fnv};

/// A signature; of a client's command with the client's public key before it.
pub type Seal = Bytes;

/// What stands for a block: no two blocks have the same.
pub type Digest = [u8; 32];

/// How a node signs, and knows the signatures of others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Keys {
    /// Checksums instead of signatures, for simulations: there no liar uses another node's name.
    #[default]
    Simulated,
    /// Ed25519 (RFC 8032).
    Ed25519(Arc<Ring>),
}

/// The own key, and the public ones of all nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ring {
    own: SigningKey,
    nodes: BTreeMap<NodeId, VerifyingKey>,
}

impl Hash for Ring {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.own.verifying_key(), &self.nodes).hash(state);
    }
}

fn sha256(what: &impl Hash) -> Digest {
    let mut hash = Sha256::new();
    what.hash(&mut Portable(|bytes: &[u8]| hash.update(bytes)));
    hash.finalize().into()
}

fn checksum(what: &impl Hash) -> Seal {
    Bytes::copy_from_slice(&fnv(what).to_le_bytes())
}

impl Keys {
    /// The keys of node `own` in the cluster of this name.
    pub fn of(cluster: &str, own: NodeId, nodes: &Set<NodeId>) -> Keys {
        let pair = |node: NodeId| SigningKey::from_bytes(&sha256(&("node", cluster, node)));
        let nodes = nodes.iter().map(|node| (*node, pair(*node).verifying_key())).collect();
        Keys::Ed25519(Arc::new(Ring { own: pair(own), nodes }))
    }

    /// What stands for this.
    pub(super) fn digest(&self, what: &impl Hash) -> Digest {
        match self {
            Keys::Ed25519(_) => sha256(what),
            Keys::Simulated => {
                let mut digest = Digest::default();
                digest[..8].copy_from_slice(&fnv(what).to_le_bytes());
                digest
            }
        }
    }

    /// Signs in the name of node `own`.
    pub(super) fn sign(&self, own: NodeId, what: &impl Hash) -> Seal {
        match self {
            Keys::Simulated => checksum(&(own, what)),
            Keys::Ed25519(ring) => Bytes::copy_from_slice(&ring.own.sign(&sha256(what)).to_bytes()),
        }
    }

    /// Whether `node` has signed this.
    pub(super) fn is_by(&self, node: NodeId, what: &impl Hash, seal: &Seal) -> bool {
        match self {
            Keys::Simulated => *seal == checksum(&(node, what)),
            Keys::Ed25519(ring) => ring.nodes.get(&node).is_some_and(|key| verifies(key, what, seal)),
        }
    }

    /// Whether the client that the command names has signed it.
    pub(super) fn is_by_client(&self, command: &Command, seal: &Seal) -> bool {
        match self {
            Keys::Simulated => *seal == checksum(command),
            Keys::Ed25519(_) => seal.split_at_checked(PUBLIC_KEY_LENGTH).is_some_and(|(key, seal)| {
                key.starts_with(&command.client.to_le_bytes())
                    && VerifyingKey::try_from(key).is_ok_and(|key| verifies(&key, command, seal))
            }),
        }
    }

    /// What the client of a simulated cluster signs its command with.
    pub fn simulated_client(command: &Command) -> Seal {
        checksum(command)
    }
}

fn verifies(key: &VerifyingKey, what: &impl Hash, seal: &[u8]) -> bool {
    Signature::from_slice(seal).is_ok_and(|seal| key.verify_strict(&sha256(what), &seal).is_ok())
}

/// A client's key.
#[derive(Clone, Debug)]
pub struct ClientKey(SigningKey);

impl ClientKey {
    /// The key that follows from this secret.
    pub fn new(secret: &str) -> Self {
        ClientKey(SigningKey::from_bytes(&sha256(&("client", secret))))
    }

    /// The client's number.
    pub fn client(&self) -> u64 {
        self.0
            .verifying_key()
            .as_bytes()
            .iter()
            .take(8)
            .rev()
            .fold(0, |number, byte| number << 8 | u64::from(*byte))
    }

    /// Signs a command of this client.
    pub fn seal(&self, command: &Command) -> Seal {
        [&self.0.verifying_key().as_bytes()[..], &self.0.sign(&sha256(command)).to_bytes()[..]]
            .concat()
            .into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::Op;

    /// Logs hold digests and signatures. These were made by `hmac-sha256` and `ed25519-compact`, which
    /// earlier releases used.
    #[test]
    fn digests_and_signatures_match_those_of_earlier_releases() {
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let (keys, client) = (Keys::of("c", 1, &Set::from([1])), ClientKey::new("secret"));
        let command = Command { client: client.client(), seq: 7, op: Op::Delete { key: "a".into() } };
        assert_eq!(
            hex(&keys.digest(&"a")),
            "8dd06b5ab6b594257e41b7d8dd440a4062eddc67fdab5c13b4dc300176896f6e"
        );
        assert_eq!(
            hex(&keys.sign(1, &"a")),
            "e896624b984e238be172162bc51e107bb6f1d23d81c440a3aebee83959e728ba\
             3f4659213c1e275d52fc1e7142b534c57cb0ae37ba7eeb0f91d87c7165ee9f04"
        );
        assert_eq!(
            hex(&client.seal(&command)),
            "c2a1f521ba615136d2a595c406d666fb40efa82d6ed30e498a18f65d9dc88e31\
             2076c8f430e1cd93c36825abd8d5caaac914816bafe06e2bc3bec61ed3634dd1\
             7ea95f54e58823fa1d37883bc76eac8534f97b47254c1bcac6b1f706c9fedf09"
        );
    }

    #[test]
    fn only_the_signer_and_what_was_signed_pass() {
        let nodes = Set::from([1, 2]);
        for [one, two] in
            [[Keys::of("c", 1, &nodes), Keys::of("c", 2, &nodes)], [Keys::Simulated, Keys::Simulated]]
        {
            let seal = one.sign(1, &"a");
            assert!(two.is_by(1, &"a", &seal));
            assert!(!two.is_by(2, &"a", &seal) && !two.is_by(1, &"b", &seal) && !two.is_by(3, &"a", &seal));
            assert_ne!(one.digest(&"a"), one.digest(&"b"));
            assert_eq!(one.digest(&"a"), two.digest(&"a"));
        }
        let seal = Keys::of("another cluster", 1, &nodes).sign(1, &"a");
        assert!(!Keys::of("c", 2, &nodes).is_by(1, &"a", &seal));
    }

    #[test]
    fn a_command_is_its_clients() {
        let (key, keys) = (ClientKey::new("secret"), Keys::of("c", 1, &Set::from([1])));
        let command = |client, seq| Command { client, seq, op: Op::Delete { key: "a".into() } };
        let seal = key.seal(&command(key.client(), 7));
        assert!(keys.is_by_client(&command(key.client(), 7), &seal));
        assert!(!keys.is_by_client(&command(key.client(), 8), &seal));
        let stolen = key.seal(&command(1, 7));
        assert!(!keys.is_by_client(&command(1, 7), &stolen), "another client's number");
        assert!(!keys.is_by_client(&command(1, 7), &Seal::new()));
    }
}
