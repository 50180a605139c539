//! What `tribunal try` prints.

use super::held::Held;
use crate::{
    adapter::{exchange::Status, hooks::is_read},
    analysis::program::NO_VERDICT,
    operations::{Declared, normalized, rehearsal::misreading},
    runner::run::script::unchecked_refusal,
    trial::ask::{Asked, Tried},
};
use checkers::Ret;
use nemesis::{AnyKind, Receipt};
use serde_json::Value as Json;
use workloads::Outcome;

/// What happened, and whether all of it was understood. Only a system that `has_requests` can classify responses.
pub(super) fn render(
    tried: &Tried,
    declared: Option<&Declared>,
    is_eventual: bool,
    has_requests: bool,
) -> (String, bool) {
    let asked = &tried.asked;
    let mut out = if tried.initialized { block("init", &tried.init, "ok") } else { String::new() };
    if !tried.session.is_empty() {
        out += &block("session", &tried.session, "ok");
    }
    if !tried.warm_up.is_empty() {
        out += &block("warm-up", &tried.warm_up, "refused");
    }
    // The second list is about the operations that this test does not send.
    let (mut to_mend, mut unused) = (Vec::new(), Vec::new());
    // Unknown after an operation that may or may not have changed it.
    let mut state = declared.map(|declared| declared.initial().clone());
    let (mut held, mut has_written) = (Held::default(), false);
    for one @ Asked { op, trace, outcome, .. } in asked {
        out += &format!("{op}\n");
        trace.iter().for_each(|line| out += &format!("  {}\n", shortened(line)));
        let (how, mend) = match outcome {
            Outcome::Ok(Ret::Done, _) => ("ok".to_owned(), None),
            Outcome::Ok(ret, _) => (format!("ok: {ret}"), None),
            Outcome::Fail(why) => {
                (format!("fail, it did not happen: {why}"), one.has_sql_error.then(|| format!("{op}: {why}")))
            }
            Outcome::Info(why) => (
                format!("unknown, it may have happened: {why}"),
                Some(match one.status {
                    Some(Status::Rejection(_)) if has_requests => format!(
                        "{op}: classify this response with `ok` if it is a result, or with `fail` if it had no effect"
                    ),
                    _ => format!("{op}: {}", why.lines().next().unwrap_or_default()),
                }),
            ),
        };
        let to_mend = if one.is_used { &mut to_mend } else { &mut unused };
        // In an eventually consistent system, a result after a write may be behind.
        let is_compared = !(is_eventual && has_written);
        has_written |= !declared.map_or(is_read(op), |declared| declared.is_final_read(op.f()));
        to_mend.extend(held.advance(op, outcome).filter(|_| is_compared));
        if let (Some(declared), Outcome::Ok(Ret::Custom(result), _), true) = (declared, outcome, is_compared)
        {
            to_mend.extend(declared.broken_invariant(op, result));
        }
        out += &format!("  {how}\n\n");
        to_mend.extend(mend.or(
            declared.filter(|_| is_compared).and_then(|declared| against_model(declared, &mut state, one)),
        ));
    }
    let mut kinds =
        Vec::from_iter(asked.iter().filter(|it| it.is_used && declared.is_none()).map(|it| it.op.f()));
    kinds.retain(|f| asked.iter().all(|it| it.op.f() != *f || matches!(it.outcome, Outcome::Fail(_))));
    to_mend.extend(
        std::collections::BTreeSet::from_iter(kinds).into_iter().map(|f| format!("no {f} succeeded")),
    );
    for rule in declared.into_iter().flat_map(Declared::rules) {
        let mut outcomes =
            asked.iter().filter(|asked| asked.op.f() == rule.name).map(|asked| &asked.outcome).peekable();
        if outcomes.peek().is_some() && outcomes.all(|outcome| matches!(outcome, Outcome::Fail(_))) {
            to_mend.push(format!("no {} succeeded", rule.name));
        }
        if rule.takes_results() && rule.has_weight() && asked.iter().all(|asked| asked.op.f() != rule.name) {
            to_mend.push(format!("no {} was sent, since its `result-of` got no result", rule.name));
        }
    }
    if let Some((trace, held)) = &tried.settled {
        out += &block("settled", trace, if held.is_ok() { "ok" } else { "does not hold" });
        to_mend.extend(held.as_ref().err().map(|why| format!("`settled` never held: {why}")));
    }
    for (node, state) in &tried.states {
        match state {
            Ok(it) => {
                out += &format!("agreement on {node}\n  position {}, digest {}\n\n", it.position, it.digest)
            }
            Err(why) => to_mend.push(format!("`agreement` gives no state of {node}: {why}")),
        }
    }
    for receipt in &tried.faults {
        out += &format!("fault {} on {}\n", receipt.kind, receipt.on);
        out += &format!("  after do    {}\n  after undo  {}\n\n", receipt.effect.what, receipt.healed.what);
        let is_last = tried.faults.iter().all(|it| it.kind != receipt.kind || it.step <= receipt.step);
        let problem = fault_problem(receipt).filter(|_| is_last || receipt.error.is_some());
        to_mend.extend(problem.map(|why| format!("the fault `{}` {why}", receipt.kind)));
    }
    to_mend.extend(tried.troubles.iter().cloned());
    if let Some(verdict) = &tried.check {
        let reason = verdict.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
        out += &format!("check\n  {}{reason}\n\n", verdict.validity);
        to_mend.extend(
            verdict
                .anomalies
                .first()
                .filter(|_| !is_eventual)
                .map(|anomaly| format!("`check` rejects these operations: {}", anomaly.message)),
        );
        to_mend.extend(
            verdict
                .stats
                .contains_key(NO_VERDICT)
                .then(|| "`check` must print a verdict and exit with 0".to_owned()),
        );
    }
    if to_mend.is_empty() && !asked.iter().any(|asked| matches!(asked.outcome, Outcome::Ok(..))) {
        to_mend.push("no operation succeeded".to_owned());
    }
    let is_answered = |it: &Asked| it.has_response || matches!(it.outcome, Outcome::Ok(..));
    let has_response = asked.iter().any(is_answered) || tried.has_response;
    if let Some(port) = tried.port.as_ref().filter(|_| !has_response) {
        to_mend.push(format!("no request got a response: {port}"));
    }
    out.extend(tried.warning.iter().map(|warning| format!("Warning: {warning}.\n")));
    if !unused.is_empty() {
        out += "To fix before another workload uses these operations:\n";
        unused.iter().for_each(|mend| out += &format!("  {mend}\n"));
    }
    if to_mend.is_empty() && !unused.is_empty() {
        out += "Each operation of this test was understood.\n";
    } else if to_mend.is_empty() {
        out += "Each operation was understood.\n";
    } else {
        out += "To fix:\n";
        to_mend.iter().for_each(|mend| out += &format!("  {}\n", mend.replace('\n', "\n  ")));
    }
    (out, to_mend.is_empty())
}

fn block(title: &str, trace: &[String], end: &str) -> String {
    let lines: String = trace.iter().map(|line| format!("  {}\n", shortened(line))).collect();
    format!("{title}\n{lines}  {end}\n\n")
}

/// A line of a trace, with only the beginning of an HTML page. It is masked first, since a token may have
/// been recognised after the line was made.
fn shortened(line: &str) -> String {
    const LONGEST: usize = 200;
    let line = hosts::secrets::mask(line);
    if !line.starts_with("response") || !line.split_whitespace().nth(2).is_some_and(|it| it.starts_with('<'))
    {
        return line.into_owned();
    }
    let text = line.split_whitespace().collect::<Vec<_>>().join(" ");
    if text.len() > LONGEST { format!("{}…", &text[..text.floor_char_boundary(LONGEST)]) } else { text }
}

/// Advances the model by one operation. Returns how its result differs from the model's.
fn against_model(declared: &Declared, state: &mut Option<Json>, asked: &Asked) -> Option<String> {
    let (op, before) = (&asked.op, state.clone()?);
    let expected = declared.returns(&before, op).ok().flatten();
    let ret = match &asked.outcome {
        Outcome::Ok(ret, _) => ret,
        Outcome::Fail(_) => return unchecked_refusal(declared, &before, op),
        Outcome::Info(_) => {
            state.take_if(|_| declared.rule(op.f()).is_some_and(|rule| rule.writes()));
            return None;
        }
    };
    *state = declared.next(&before, op).ok();
    let (Some(expected), Ret::Custom(result)) = (expected, ret) else { return None };
    if expected == normalized(result) {
        return None;
    }
    let resends = declared.rules().iter().any(|rule| rule.idempotent);
    let usual = if resends {
        "is `value` right, is the model, and did a resend take effect once?"
    } else {
        "is `value` right, and is the model?"
    };
    let hint = misreading(&expected, result, asked.lacking.as_deref()).unwrap_or(usual.to_owned());
    Some(format!("{op} returned {result}, and the model expects {expected}: {hint}"))
}

fn fault_problem(receipt: &Receipt<AnyKind>) -> Option<String> {
    match &receipt.error {
        Some(error) => Some(format!("failed: {error}")),
        None if !receipt.effect.seen => Some(
            "had no effect: `do` must succeed, and `seen`, if there is one, must then exit with 0".to_owned(),
        ),
        None if receipt.unhealed || !receipt.healed.seen => {
            Some("stayed in effect: `seen` must fail after `undo`".to_owned())
        }
        None => None,
    }
}
