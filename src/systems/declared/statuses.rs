//! The HTTP statuses that may be injected between the nodes of a declared system.
//!
//! A service often passes the status of its backend on to the client. If the test says `fail: status == 502`, a 502
//! after a commit would make Tribunal's client record a write as failed, and so accuse a correct system.

use super::{
    Declared, OPERATIONS, Request, response::Response, sample_operation, template::Expression, words,
};
use crate::systems::support::http::Answer;
use http::{HeaderValue, header::CONTENT_TYPE};
use nemesis::{Ending, Statuses};

impl Declared {
    pub(super) fn injectable_statuses(&self) -> Statuses {
        let is_unknown = |name: &str| self.declaration.is_none() && !OPERATIONS.contains(&name);
        let steps =
            || self.requests.iter().flat_map(|(name, steps)| steps.all.iter().map(move |it| (name, it)));
        let fails = |status| {
            let mut writes = steps().filter(|(name, _)| self.is_write(name) || is_unknown(name));
            writes.any(|(name, step)| {
                step.fail.iter().chain(&self.fail).any(|it| self.may_hold(it, name, step, status))
            })
        };
        let is_ok = |status| {
            steps().any(|(name, step)| step.ok.iter().any(|it| self.may_hold(it, name, step, status)))
        };
        Statuses::new(self.error_statuses.clone(), &fails, &is_ok)
    }

    /// Whether an injected status that reaches the client can meet a condition of one of its requests.
    fn may_hold(&self, condition: &Expression, operation: &str, request: &Request, status: u16) -> bool {
        let scope = self.scope(&self.sample(3), "run", words::scope(sample_operation(operation)));
        let holds = |status: u16, body: &str| {
            let answer = Answer {
                status: status.try_into().ok()?,
                headers: [(CONTENT_TYPE, HeaderValue::from_static("text/html"))].into_iter().collect(),
                body: body.to_owned().into(),
                elsewhere: None,
                moved: None,
                encoding: None,
                unframed: false,
            };
            Response::new(request, answer, scope.clone()).holds(condition).ok()
        };
        // The service may add a body of its own, as `status == 502 and 'backend' in body` expects. The condition's own
        // text stands in for that body, since it has every word that the condition looks for.
        let words = condition.0.source();
        let is_singled_out = holds(status, words) != Some(false) && holds(200, words) == Some(false);
        request.call.is_none()
            && (is_singled_out || holds(status, &Ending::error_page(status).1) == Some(true))
    }

    pub(super) fn wrong_statuses(&self) -> Option<String> {
        if self.error_statuses.is_some() && (self.is_library() || !self.at.is_empty()) {
            return Some(
                "`error-statuses` would have no effect: no request between these nodes is intercepted"
                    .to_owned(),
            );
        }
        let why = self.error_statuses.iter().flatten().find_map(|status| Ending::status(*status).err())?;
        Some(format!("in `error-statuses`: {why}"))
    }
}

#[cfg(test)]
mod tests {
    use nemesis::Side;

    #[test]
    fn a_status_is_withheld_if_it_can_decide_the_outcome_of_an_operation() {
        let cases: [(&str, &str, &str, &[u16]); 10] = [
            ("", "fail: status == 500 and 'backend' in body", "", &[500]),
            ("", "fail: ('Bad Gateway' in body)", "", &[502]),
            ("", "", "ok: 'status in [200, 504]'", &[504]),
            ("fail: status >= 500", "", "", &[502, 500, 504]),
            ("", "fail: status == 504", "", &[504]),
            ("", "fail: status == 500 and body.error == 'backend'", "", &[500]),
            ("", "ok: 'status in [200, 502]'", "", &[502]),
            ("", "fail: status == 409 or body.error == 'conflict'", "", &[]),
            ("", "ok: body.done", "", &[]),
            ("", "", "fail: status >= 500", &[]),
        ];
        for (system, write, read, expected) in cases {
            let text = format!(
                "{{workload: {{name: register, mix: {{cas: 0}}}}, system: {{name: s, start: [cat], \
                 write: {{put: '/{{{{ key }}}}/{{{{ value }}}}', {write}}}, \
                 read: {{get: '/{{{{ key }}}}', value: body, {read}}}, {system}}}}}"
            );
            let test = crate::installed::parse("test", &text).unwrap();
            let statuses = test.system.definition().error_statuses();
            assert_eq!(statuses.withheld(Side::Reply), expected, "{text}");
            assert_eq!(
                statuses.withheld(Side::Request),
                if text.contains("ok:") { expected } else { &[] },
                "{text}"
            );
        }
    }
}
