//! Recognises a response that asks the client to log in again.
//!
//! A write that is sent twice, or acknowledged although it was refused, makes a correct system look broken.
//! So a refusal is certain only if the protocol or the test says so. A login page is only a sign: a server
//! may also show it after carrying out the request, and the outcome is then unknown.

use super::{
    Request, html,
    question::{Question, Unclear},
    response::Response,
};
use reqwest::Url;

/// What the paths of login pages end with, without punctuation.
const LOGIN_NAMES: [&str; 6] = ["login", "logon", "signin", "sso", "authorize", "authenticate"];

/// Whether a URL is that of a path, whatever their queries and a servlet's `;jsessionid=`.
pub(super) fn is_page(url: &Url, path: &str) -> bool {
    bare(url.path()) == bare(path)
}

fn bare(path: &str) -> &str {
    path.split(['?', ';']).next().unwrap_or_default().trim_end_matches('/')
}

/// As `/accounts/login/`, `/users/sign_in`, `/wp-login.php` and `/session/new` are.
pub(super) fn is_named_like_login(path: &str) -> bool {
    let path = bare(path).to_lowercase();
    let last = path.rsplit('/').next().and_then(|name| name.split('.').next()).unwrap_or_default();
    let words = [&last.replace(['-', '_'], ""), last.rsplit(['-', '_']).next().unwrap_or_default()];
    words.iter().any(|word| LOGIN_NAMES.contains(word))
        || path.ends_with("session/new")
        || path.ends_with("sessions/new")
}

/// Whether a URL is an authorization request of OAuth (RFC 6749, section 4.1.1) or SAML, or the path at which
/// Spring Security makes one.
fn starts_single_sign_on(url: &Url) -> bool {
    let has = |wanted: &str| url.query_pairs().any(|(name, _)| name == wanted);
    has("response_type") && has("client_id")
        || has("SAMLRequest")
        || ["/oauth2/authorization/", "/saml2/authenticate/"].iter().any(|part| url.path().contains(part))
}

impl Question {
    /// `requested` is the URL of the request, if it was sent by HTTP.
    pub(super) async fn check_login(
        &self,
        request: &Request,
        response: &Response,
        requested: Option<&str>,
    ) -> Result<(), Unclear> {
        if self.spec.session.is_none() {
            return Ok(());
        }
        let holds = |expression| response.holds(expression) == Ok(true);
        let is_result = || request.ok.as_ref().is_some_and(|ok| ok.0.wants("status") && holds(ok));
        if self.spec.logged_out.iter().any(holds) || response.is_unauthenticated() && !is_result() {
            return Err(Unclear::LoggedOut { why: response.summary(), certain: true });
        }
        let status = response.status();
        let (why, condition) = match response.redirect().zip(requested) {
            // Boxed, since its state is large and would be copied for every request.
            Some((target, requested)) if Box::pin(self.is_login_page(target, requested)).await => {
                let page = target.path().split(';').next().unwrap_or_default();
                // Another path may also be that of ordinary pages.
                let text = if is_named_like_login(page) { page } else { "TEXT OF ITS ADDRESS" };
                (
                    format!("{status} to the login page {page}"),
                    format!("status == {status} and '{text}' in headers.location"),
                )
            }
            // A page may have a login form for other reasons; `ok` can tell by the rest of the page.
            None if self.has_login_form(response)
                && !request.ok.as_ref().is_some_and(|ok| response.holds_because_of_body(ok)) =>
            {
                (
                    format!(
                        "{status} with a login form (if an ordinary page has it, let `ok` name a text of that page)"
                    ),
                    "'TEXT OF THE LOGIN PAGE' in body".to_owned(),
                )
            }
            _ => return Ok(()),
        };
        let is_declared =
            || response.is_ok(request) != Ok(true) && request.fail.iter().chain(&self.spec.fail).any(holds);
        // These two statuses say that the request has not been carried out.
        if self.is_safe(request) || ["307", "308"].contains(&status) || is_declared() {
            return Err(Unclear::LoggedOut { why, certain: true });
        }
        Err(self.doubtful_refusal(&why, &condition))
    }

    /// An unknown outcome, with the `condition` under which the test can declare it a refusal.
    pub(super) fn doubtful_refusal(&self, why: &str, condition: &str) -> Unclear {
        let why = format!("{why}; if such a request never takes effect, add `logged-out: \"{condition}\"`");
        self.state.logins.note_doubt(|| self.access.redact(why.clone()));
        Unclear::LoggedOut { why, certain: false }
    }

    /// Remembers where `session` is shown the login form.
    pub(super) fn note_login_page(&self, response: &Response, url: &str) {
        if let Some(url) = Url::parse(url).ok().filter(|_| self.has_login_form(response)) {
            self.state.logins.add_form_page(bare(url.path()));
        }
    }

    async fn is_login_page(&self, target: &Url, requested: &str) -> bool {
        if is_named_like_login(target.path()) || starts_single_sign_on(target) {
            return true;
        }
        // A login page is told where to send the user afterwards, as in `?next=/cart`.
        let comes_back = Url::parse(requested).is_ok_and(|requested| {
            let mut places = target.query_pairs().filter(|(_, it)| it.starts_with('/') || it.contains("://"));
            places.any(|(_, place)| target.join(&place).is_ok_and(|url| is_page(&url, requested.path())))
        });
        let steps = self.spec.session_requests();
        let last_login = steps.iter().rposition(|step| step.sends_password()).unwrap_or(steps.len());
        let mut before_login = steps.iter().take(last_login + 1);
        let is_of_login = before_login
            .any(|step| self.requests_page(step, target) && (comes_back || step.sends_password()));
        // A home page may have the form only for visitors, and one script may serve all pages.
        let serves_more = is_of_login && !comes_back && target.query().is_some();
        if serves_more || self.state.logins.is_form_page(bare(target.path())) {
            return self
                .visit(target)
                .await
                .is_none_or(|page| !page.is_success() || self.has_login_form(&page));
        }
        // `session` may log in through an API, and never see the page to which browsers are sent.
        let is_unseen = comes_back && !steps.iter().any(|step| self.requests_page(step, target));
        is_of_login || is_unseen && self.visit(target).await.is_none_or(|page| self.has_login_form(&page))
    }

    /// Whether a request of `session` goes to the page of a URL.
    pub(super) fn requests_page(&self, step: &Request, url: &Url) -> bool {
        let page = step.line().and_then(|(_, page)| page.render(&self.nodes).ok());
        page.is_some_and(|page| is_page(url, &page))
    }

    /// Whether a page has a form to log in, as opposed to one that changes a password or confirms an action.
    pub(super) fn has_login_form(&self, response: &Response) -> bool {
        let Some(page) = response.html() else { return false };
        html::forms(&page).iter().any(|form| {
            let mut passwords = form.fields.iter().filter(|field| field.is_password);
            let (Some(password), None) = (passwords.next(), passwords.next()) else { return false };
            let steps = self.spec.session_requests().iter().filter(|step| step.sends_password());
            let is_sent = steps.clone().flat_map(Request::fields).any(|(name, _)| *name == password.name)
                || steps.clone().all(|step| step.fields().next().is_none())
                || password.name.is_empty();
            let has_user = form.fields.iter().any(|field| {
                let name = field.name.to_lowercase();
                field.value.is_empty() && ["user", "email", "login"].iter().any(|part| name.contains(part))
            });
            let action = self.origin.as_ref().and_then(|origin| origin.join(&form.action).ok());
            // One script may take all forms.
            let logs_in = |url: &Url| {
                is_named_like_login(url.path())
                    || is_sent && steps.clone().any(|step| self.requests_page(step, url))
            };
            let is_like_login =
                match action.filter(|_| !form.action.is_empty() && !form.action.starts_with(['?', '#'])) {
                    Some(action) => logs_in(&action),
                    None => is_sent,
                };
            is_like_login || has_user && !password.is_new_password
        })
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_redirect_to_an_identity_provider_asks_for_a_login() {
        for (page, expected) in [
            ("/realms/shop/protocol/openid-connect/auth?response_type=code&client_id=shop", true),
            ("/adfs/ls/?SAMLRequest=fZJN", true),
            ("/shop/oauth2/authorization/keycloak", true),
            ("/saml2/authenticate/okta", true),
            ("/invoices?client_id=7", false),
            ("/payments/authorization/7", false),
        ] {
            let url = format!("http://localhost{page}").parse().unwrap();
            assert_eq!(super::starts_single_sign_on(&url), expected, "{page}");
        }
    }

    #[test]
    fn a_login_page_is_known_by_the_end_of_its_path() {
        for path in
            ["/accounts/login/", "/users/sign_in", "/wp-login.php", "/session/new", "/Login;jsessionid=1"]
        {
            assert!(super::is_named_like_login(path), "{path}");
        }
        for path in ["/", "/counters/", "/logins", "/login/history", "/picasso", "/orders/new"] {
            assert!(!super::is_named_like_login(path), "{path}");
        }
    }
}
