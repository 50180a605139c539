//! `tribunal doctor`: what this machine can do.

use super::Failure;
use crate::{exit, trial::doctor};

pub(super) fn main() -> Result<u8, Failure> {
    out!("{}", doctor::table(&doctor::examine()));
    let systems = "on process, links between nodes of other systems than the bundled cluster";
    match hosts::trap::possible() {
        Ok(()) => outln!("{systems}: yes"),
        Err(why) => outln!("{systems}: no, {why}"),
    }
    Ok(exit::VALID)
}
