//! Uses the public items that `9ded6939` added.

use checkers::properties::{DURABILITY, MISSED_OWN_WRITE, OWN_WRITES, has_final_reads};
use nemesis::{AnyFault, Ending, FileDamage, IoError, Planned, Surge};
use tribunal::Fault;

const _: fn(&checkers::History) -> bool = has_final_reads;
const _: fn(&dyn Fault) -> bool = |fault| fault.is_maintenance();
const _: fn(&FileDamage) -> String = |damage| damage.file.clone();

#[test]
fn the_checkers_below_every_claim_keep_their_names() {
    assert_eq!([DURABILITY, OWN_WRITES, MISSED_OWN_WRITE], ["durability", "own-writes", "missed-own-write"]);
}

#[test]
fn surges_endings_and_io_errors_are_read() {
    let surge: AnyFault = serde_yaml::from_str("{fault: surge, factor: 5}").unwrap();
    assert!(surge.surge().is_some() && surge.kind().name() == Surge::NAME);
    assert!(Ending::status(502).is_ok());
    assert!(IoError::named("disk-stays-full").is_some_and(IoError::is_lack_of_space));
}
