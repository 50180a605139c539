//! Exit codes, the same as Jepsen's, for every command that judges.

use checkers::Validity;

/// Valid.
pub const VALID: u8 = 0;
/// Invalid: a promise was broken.
pub const INVALID: u8 = 1;
/// Unknown: not decided, or a pass would have meant nothing.
pub const UNKNOWN: u8 = 2;
/// Valid, but an objective was missed: slow is not wrong.
pub const MISSED: u8 = 3;
/// Bad arguments, a mistake in a test file, or a test that cannot be carried out here. No load was
/// run.
pub const BAD_ARGUMENTS: u8 = 254;
/// The tester itself failed: it could not set up the cluster, or write its results.
pub const FAILED: u8 = 255;

/// The exit code of a verdict.
pub fn of(validity: Validity) -> u8 {
    match validity {
        Validity::Valid => VALID,
        Validity::Invalid => INVALID,
        Validity::Unknown => UNKNOWN,
    }
}

/// The exit code of several runs: that of the worst.
pub fn worst(codes: impl IntoIterator<Item = u8>) -> u8 {
    const ORDER: [u8; 6] = [INVALID, FAILED, BAD_ARGUMENTS, UNKNOWN, MISSED, VALID];
    let rank = |code: &u8| ORDER.iter().position(|known| known == code).unwrap_or(0);
    // Of none: nothing was judged.
    codes.into_iter().min_by_key(rank).unwrap_or(UNKNOWN)
}

/// Why a test cannot be carried out with this machine or these hosts, however often it is tried. No
/// load was run.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refused(pub String);
