//! `tribunal doctor`: what this machine can do.

use super::Failure;
use crate::{exit, scenario::On, trial::doctor};

pub(super) fn main() -> Result<u8, Failure> {
    out!("{}", doctor::table(&doctor::examine()));
    let systems = "on process, links between nodes of other systems than the bundled cluster";
    match hosts::trap::possible() {
        Ok(()) => outln!("{systems}: yes"),
        Err(why) => outln!("{systems}: no, {why}"),
    }
    let triggers = "on process and netns, crash points";
    match doctor::traps_files(On::Process) {
        Ok(()) => outln!("{triggers}: yes"),
        Err(why) => outln!("{triggers}: no, {why}"),
    }
    Ok(exit::VALID)
}
