//! A declared model may add up unique values. A few of ten digits overflow a column that small ones would never fill, and a
//! checker would report that.

use super::{
    first_write::{DRAWS, FirstWrite},
    probe::Sent,
};
use crate::{operations::large_values::magnitude, scenario::Test};

/// So many writes in a row must be rejected before their sum is taken to be the reason.
const REJECTIONS: usize = 8;

/// Sends operations until a result must exceed 32 bits, if the model has such results. Returns the one that the system has
/// rejected or cut short.
pub(super) async fn find(test: &Test, first: &mut FirstWrite<'_>) -> Option<Sent> {
    let own = test.own_operations().filter(|own| own.has_model() && own.adds_up_values())?;
    let (mut sums, mut rejections) = (Vec::new(), 0);
    for _ in 0..DRAWS {
        let (op, state) = (first.next_op(), first.state.as_ref()?);
        let expected = own.returns(state, &op).ok()?.unwrap_or_default();
        let is_widening = magnitude(&own.next(state, &op).ok()?) > magnitude(state).max(i32::MAX as u64);
        sums.extend(integers(&expected.to_string()).filter(|it| i32::try_from(*it).is_err()));
        let sent = first.send(op).await;
        let Some(result) = sent.result() else {
            // Without a response, each further attempt would take a timeout.
            sent.exchange.response.as_ref()?;
            rejections += usize::from(is_widening);
            if rejections == REJECTIONS {
                return Some(sent);
            }
            continue;
        };
        if is_widening {
            rejections = 0;
        }
        let is_expected = first.advance(&sent.op, result);
        if !is_expected && integers(&result.to_string()).any(|number| is_cut_sum(number, &sums)) {
            return Some(sent);
        }
        if magnitude(&expected) > u32::MAX.into() {
            break;
        }
    }
    None
}

fn integers(text: &str) -> impl Iterator<Item = i64> {
    text.split(|c: char| !c.is_ascii_digit() && c != '-').filter_map(|it| it.parse().ok())
}

/// Whether a number is what 32 bits keep of one of these sums: it has wrapped around, or stopped at a limit.
fn is_cut_sum(number: i64, sums: &[i64]) -> bool {
    let is_limit = [i32::MIN.into(), i32::MAX.into(), u32::MAX.into()].contains(&number);
    !sums.contains(&number) && sums.iter().any(|sum| is_limit || *sum as u32 == number as u32)
}
