//! What was seen at each isolation level: `isolation.json`. Pure.

use super::level::Level;
use crate::exit;
use checkers::Validity;
use serde::Serialize;
use std::collections::BTreeMap;

pub(crate) const FILE: &str = "isolation.json";

#[derive(Debug, Serialize)]
pub(crate) struct Table {
    pub(crate) valid: Validity,
    pub(crate) schema: u32,
    /// Its product and version.
    pub(crate) server: String,
    pub(crate) engine: Option<String>,
    /// Whether the manual of its dialect describes this product and engine.
    pub(crate) has_manual: bool,
    /// Without the password.
    pub(crate) url: String,
    pub(crate) tls: bool,
    pub(crate) seed: u64,
    pub(crate) folder: String,
    pub(crate) levels: Vec<Level>,
    /// The levels that the server refuses, with its errors.
    pub(crate) not_offered: BTreeMap<&'static str, String>,
}

impl Table {
    /// The worst verdict of these levels. Without any, nothing was tested.
    pub(crate) fn verdict(levels: &[Level]) -> Validity {
        let any = |validity| levels.iter().any(|level| level.valid == validity);
        match () {
            () if any(Validity::Invalid) => Validity::Invalid,
            () if any(Validity::Unknown) || levels.is_empty() => Validity::Unknown,
            () => Validity::Valid,
        }
    }

    pub(crate) fn exit_code(&self) -> u8 {
        exit::of(self.valid)
    }
}
