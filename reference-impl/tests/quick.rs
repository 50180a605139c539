//! The quick tests of whole clusters.

mod cluster;
mod duel;
mod failover;
mod hand_over;
mod links;
mod proto;
mod round_trips;
