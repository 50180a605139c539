//! Sends the requests of `session` and `init`, which are no operations: they have no result, and no place in
//! the history.

use super::{
    Request,
    credentials::Source,
    html,
    logged_out::{is_named_like_login, is_page},
    question::{Purpose, Question, Unclear},
    response::Response,
    variables::{Kept, is_nil},
};
use minijinja::{Value, value::merge_maps};

impl Question {
    /// Sends one of `steps`, and adds what it keeps. Returns whether it is the last, by its `done`.
    pub(super) async fn set_up(
        &self,
        steps: &[&Request],
        index: usize,
        kept: &mut Kept,
        purpose: Purpose,
    ) -> Result<bool, Unclear> {
        let (step, variables) = (steps[index], &self.state.variables);
        let scope = merge_maps([self.nodes.clone(), Value::from(kept.clone())]);
        if let Some(condition) = &step.condition
            && !condition.0.value(&scope).map_err(Unclear::Rejected)?.is_true()
        {
            return Ok(false);
        }
        let mut response = self.send(step, &scope, purpose).await?;
        let rejected = |why| Unclear::Rejected(self.access.redact(why));
        let source = if step.sends_password() { Source::Login } else { Source::Setup };
        variables.keep(step, &mut response, kept, source).map_err(rejected)?;
        // A test that keeps the `Location` follows it itself, and a ticket in it may be valid only once.
        let keeps_location = step.keep.values().any(|it| it.0.source().to_lowercase().contains("location"));
        if source == Source::Login && self.jar.is_some() && !keeps_location {
            self.follow_login(&response, &steps[index + 1..]).await;
        }
        let conditions = || steps.iter().flat_map(|step| step.condition.iter().chain(&step.done));
        for (name, expression) in &step.keep {
            let is_optional = expression.0.has_fallback() || conditions().any(|it| it.0.wants(name));
            if is_nil(&kept[name]) && !is_optional {
                let (source, response) = (expression.0.source(), response.summary());
                return Err(rejected(format!("`{name}: {source}` finds nothing in the response {response}")));
            }
        }
        step.done.as_ref().map_or(Ok(false), |done| response.holds(done)).map_err(rejected)
    }
}

/// Whether the response to such a request is `ok`. `Fail` says that it is safe to send it again.
pub(super) fn classify(request: &Request, response: &Response, path: Option<&str>) -> Result<(), Unclear> {
    let is_read = request.line().is_some_and(|(method, _)| ["GET", "HEAD"].contains(&method));
    let ok = response.is_ok(request);
    let target = response.redirect();
    if request.ok.is_none() && request.sends_password() {
        // Web frameworks answer a wrong password with the form, or with a redirect to it.
        let has_form = response.page().is_some_and(|page| html::fields(&page).any(|field| field.is_password));
        let returns = target.zip(path).is_some_and(|(to, from)| {
            // One script may serve all pages, by their queries.
            is_page(to, from) && (to.query().is_none() || is_named_like_login(from))
        });
        if returns || has_form && response.is_success() {
            let status = response.status();
            return Err(Unclear::Rejected(format!(
                "{status}, which leads to the form again: is the password right?"
            )));
        }
    }
    if ok == Ok(true) || request.ok.is_none() && target.is_some() && !is_read {
        return Ok(());
    }
    let why = ok.err().unwrap_or_else(|| response.summary());
    if response.is_busy() || request.fail.as_ref().is_some_and(|fail| response.holds(fail) == Ok(true)) {
        Err(Unclear::Fail(why))
    } else if response.is_server_error() || target.is_some() && is_read {
        Err(Unclear::Info(why))
    } else {
        Err(Unclear::Rejected(why))
    }
}
