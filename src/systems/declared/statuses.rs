//! The HTTP statuses that may be injected between the nodes of a declared system.
//!
//! A service often passes the status of its backend on to the client. If the test says `fail: status == 502`, a 502
//! after a commit would make Tribunal's client record a write as failed, and so accuse a correct system.

use super::{
    Declared, OPERATIONS, Request, response::Response, sample_operation, template::Expression, words,
};
use crate::systems::support::http::Answer;
use nemesis::{Ending, Statuses};

impl Declared {
    pub(super) fn injectable_statuses(&self) -> Statuses {
        let is_unknown = |name: &str| self.declaration.is_none() && !OPERATIONS.contains(&name);
        let writes = || self.requests.iter().filter(|(name, _)| self.is_write(name) || is_unknown(name));
        Statuses::new(self.error_statuses.clone(), &|status| {
            writes().any(|(name, steps)| steps.all.iter().any(|step| self.is_definite(name, step, status)))
        })
    }

    /// Whether a response with this status can meet `fail` or `ok`, so that the outcome would not be unknown.
    fn is_definite(&self, operation: &str, request: &Request, status: u16) -> bool {
        let variables = words::scope(sample_operation(operation));
        let holds = |condition: &Expression, status: u16| {
            let answer = Answer {
                status: status.try_into().ok()?,
                headers: Default::default(),
                body: "<html></html>".into(),
                elsewhere: None,
                moved: None,
                encoding: None,
                unframed: false,
            };
            let scope = self.scope(&self.sample(3), "run", variables.clone());
            Response::new(request, answer, scope).holds(condition).ok()
        };
        // `status == 502 and body.error` depends on a body that only the service knows, but singles the status out.
        let may_hold = |it: &Expression| holds(it, status).unwrap_or_else(|| holds(it, 200) == Some(false));
        request.call.is_none() && request.fail.iter().chain(&self.fail).chain(&request.ok).any(may_hold)
    }

    pub(super) fn wrong_statuses(&self) -> Option<String> {
        let why = self.error_statuses.iter().flatten().find_map(|status| Ending::status(*status).err())?;
        Some(format!("in `error-statuses`: {why}"))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_status_is_withheld_if_it_can_decide_the_outcome_of_a_write() {
        let cases: [(&str, &str, &str, &[u16]); 7] = [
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
            assert_eq!(test.system.definition().error_statuses().withheld(), expected, "{text}");
        }
    }
}
