//! Tells a test that reads only the first page of a list from a system that loses entries.

use crate::{adapter::hooks::PartialReads, exit::Refused};
use checkers::{Anomaly, Operation, Validity, Verdict};

/// Withdraws the violations on keys whose reads have left out further pages. The error is the mistake in the test.
pub(super) fn withdraw<'a>(
    verdicts: impl Iterator<Item = &'a mut Verdict>,
    partial: &PartialReads,
    operations: &[Operation],
) -> Result<(), Refused> {
    let advice = |anomaly: &Anomaly| {
        let mut shown = operations.iter().filter(|it| anomaly.operations.contains(&it.id));
        // A checker program need not name any operation.
        let unnamed = partial.values().next().filter(|_| anomaly.operations.is_empty());
        shown.find_map(|it| partial.get(it.op.key()?)).or(unnamed)
    };
    let mut mistake = None;
    for verdict in verdicts.filter(|it| it.validity == Validity::Invalid && !partial.is_empty()) {
        let Some(advice) = verdict.anomalies.iter().find_map(advice) else { continue };
        let why = format!("entries are missing from reads, but {advice}");
        // What else the checker says may depend on those reads too.
        *verdict = Verdict::unknown(verdict.checker.clone(), why.clone());
        mistake = Some(Refused(format!(
            "the test reads only a part of a list, so the system was not checked: {why}"
        )));
    }
    mistake.map_or(Ok(()), Err)
}
