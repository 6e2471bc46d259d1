//! Logging in and out, by a password or at the identity provider.

use client::instant::now;
use http::{Request, Response, Status};
use identity::openid::Attempt;
use security::{jwt, sasl::Failure};
use serde_json::json;

use super::{Around, FIELDS_MAX, Page, alert, html_page, redirect, whole};
use crate::{
    auth::{
        AuthError,
        sessions::{Session, cookie},
        sso::Sso,
    },
    html,
    html::{Html, link},
    listener::Peer,
    site::{Refusal, Site},
};

const LOGIN: &str = "/console/login";
const LOGOUT: &str = "/console/logout";
const TO_PROVIDER: &str = "/console/sso";
const FROM_PROVIDER: &str = "/console/sso/callback";

/// How long a person may take at the provider.
const ATTEMPT_SECONDS: i64 = 600;

pub(crate) fn is_route(path: &str) -> bool {
    [LOGIN, LOGOUT, TO_PROVIDER, FROM_PROVIDER].contains(&path)
}

/// The page after a login is always one of ours.
fn own_page(next: &str) -> &str {
    let is_own = next.strip_prefix("/console").is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '?']));
    let is_plain = next.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\') && !next.contains("/.");
    let path = next.split('?').next().unwrap_or_default();
    if is_own && is_plain && !path.contains('%') && !is_route(path) { next } else { "/console" }
}

/// Sends a browser to the login page, and from there to `next`.
pub(crate) fn redirect_to_login(next: &str, had_session: bool) -> Response {
    let query = [("next", next), ("after", "expiry")];
    redirect(&link(LOGIN, &query[..if had_session { 2 } else { 1 }]))
}

fn after_logout() -> Response {
    redirect(&link(LOGIN, &[("after", "logout")]))
}

/// For a browser whose credentials cannot be verified now.
pub(crate) fn retry_page(site: &Site, (status, why): Refusal, next: &str) -> Response {
    let (title, why) = ("Cannot verify your login", alert(html!("<p>{}</p>", why)));
    let main = html!(
        "<h1>{}</h1>{}<p><a href=\"{}\">Try again</a> · <a href=\"{}\">Log in</a></p>",
        title,
        why,
        own_page(next),
        LOGIN
    );
    html_page(status, whole(&Around::of_stranger(site), "", &Page::still(title, main)))
}

struct Login<'a> {
    site: &'a Site,
    request: &'a Request,
    peer: &'a Peer,
}

pub(crate) async fn answer(site: &Site, request: &Request, peer: &Peer, body: &[u8]) -> Response {
    let login = Login { site, request, peer };
    let fields = http::fields(&String::from_utf8_lossy(body)).take(FIELDS_MAX).collect::<Vec<_>>();
    let field = |name: &str| fields.iter().find(|(own, _)| own == name).map_or("", |(_, value)| value);
    let (mut next, user, password) =
        (own_page(request.get("next")).to_owned(), field("user").trim(), field("password"));
    let mut header = None;
    let mut failed = |error: AuthError| {
        header = error.header();
        (error.status(), error.to_string())
    };
    let result = match (request.method() == "POST", &*request.path, site.auth.sso.as_deref()) {
        (true, LOGOUT, _) => Ok(login.log_out().await),
        _ if !peer.may_send_secrets() => Err(failed(AuthError::NeedsTls)),
        (true, LOGIN, _) => site.auth.log_in(user, password, peer).await.map_err(failed).and_then(|_| {
            login.begin(&Session::Password { user: user.to_owned(), password: password.to_owned() }, &next)
        }),
        (false, TO_PROVIDER, Some(sso)) => login.go_to_provider(sso, &next).await,
        // The provider also returns here after a logout, so that operators register only one URL.
        (false, FROM_PROVIDER, Some(_)) if request.query.is_empty() => Ok(after_logout()),
        (false, FROM_PROVIDER, Some(sso)) => login.return_from_provider(sso, &mut next).await,
        _ => Err((Status::Ok, String::new())),
    };
    let mut response = result.unwrap_or_else(|refusal| login.page(refusal, user, &next));
    response.headers.extend(header);
    response
}

impl Login<'_> {
    fn page(&self, (status, why): Refusal, user: &str, next: &str) -> Response {
        let mut main = html!("<div class=\"narrow\"><h1>Log in</h1>");
        main.extend(match self.request.get("after") {
            "logout" => Some(html!("<p role=\"status\">You are logged out.</p>")),
            "expiry" => Some(html!("<p role=\"status\">Your session has ended. Log in again to continue.</p>")),
            _ => None,
        });
        main.extend((!why.is_empty()).then(|| alert(html!("<p>{}</p>", why))));
        main.extend(self.peer.may_send_secrets().then(|| self.form(user, next)));
        main.push(html!("</div>"));
        html_page(status, whole(&Around::of_stranger(self.site), "", &Page::still("Log in", main)))
    }

    fn form(&self, user: &str, next: &str) -> Html {
        // A form may not lead to another website, not even by a redirect.
        let provider = self.site.auth.sso.as_ref().map(|sso| {
            let to = link(TO_PROVIDER, &[("next", next)]);
            html!("<p><a class=\"button\" role=\"button\" href=\"{}\">Log in with {}</a></p>", to, sso.name)
        });
        if self.site.options.node().is_some_and(|node| !node.accepts_passwords()) {
            return provider.unwrap_or_else(|| {
                html!("<p>This cluster has no passwords. Use a client certificate, or a proxy that sends a token.</p>")
            });
        }
        html!(
            "{}<form class=\"fields\" method=\"post\" action=\"{}\">\
             <div><label for=\"user\">Username</label>\
             <input id=\"user\" name=\"user\" value=\"{}\" autocomplete=\"username\" autocapitalize=\"none\" required>\
             </div><div><label for=\"password\">Password</label>\
             <input id=\"password\" name=\"password\" type=\"password\" autocomplete=\"current-password\" required></div>\
             <p><button class=\"main\">Log in</button></p></form>\
             <p class=\"quiet\">Use your SASL username and password for this cluster.</p>",
            provider.unwrap_or_default(),
            link(LOGIN, &[("next", next)]),
            user
        )
    }

    fn begin(&self, session: &Session, next: &str) -> Result<Response, Refusal> {
        let too_large =
            || (Status::BadRequest, "The password or refresh token exceeds the cookie limit of 8 KiB.".to_owned());
        let (sessions, mut response) = (&self.site.auth.sessions, redirect(next));
        response.headers.extend(sessions.cookies(session, self.peer).ok_or_else(too_large)?);
        sessions.end(self.request);
        Ok(response)
    }

    async fn log_out(&self) -> Response {
        let auth = &self.site.auth;
        let at_provider = match (auth.sessions.end(self.request), &auth.sso) {
            (Some(Session::Sso(session)), Some(sso)) => sso.end(session, &self.redirect_uri()).await,
            _ => Ok(None),
        };
        let mut response = match at_provider {
            Ok(None) => after_logout(),
            // The content security policy forbids redirecting a form to another website, but not a refresh.
            Ok(Some(url)) => {
                let main =
                    html!("<h1>Logging out</h1><p><a href=\"{}\">Continue to the identity provider</a></p>", url);
                let page = whole(&Around::of_stranger(self.site), "", &Page::still("Logging out", main));
                Response { headers: vec![("refresh", format!("0; url={url}"))], ..html_page(Status::Ok, page) }
            }
            Err(failure) => {
                let why = format!("You are logged out of the console, but not of the identity provider: {failure}.");
                self.page((Status::ServiceUnavailable, why), "", "/console")
            }
        };
        response.headers.extend(auth.sessions.removal(self.request));
        response
    }

    /// Where the provider sends a browser back to. It accepts only the URLs that are registered with it.
    fn redirect_uri(&self) -> String {
        let scheme = if self.peer.has_tls { "https" } else { "http" };
        format!("{scheme}://{}{FROM_PROVIDER}", self.request.header("host").unwrap_or_default())
    }

    fn failed(&self, failure: Failure) -> Refusal {
        if let Some(node) = self.site.options.node() {
            node.log_failure(self.peer.address(), &format!("single sign-on failed: {failure}"));
        }
        let status = if let Failure::Refused(_) = failure { Status::Unauthorized } else { Status::ServiceUnavailable };
        (status, format!("Login through the identity provider failed: {failure}."))
    }

    async fn go_to_provider(&self, sso: &Sso, next: &str) -> Result<Response, Refusal> {
        let (auth, attempt) = (&self.site.auth, Attempt::random());
        let url = sso.provider.login_url(&self.redirect_uri(), &attempt).await.map_err(|it| self.failed(it))?;
        let next = if next.len() < 2000 { next } else { "/console" };
        let value = json!([attempt.state, attempt.verifier, next, attempt.nonce]);
        let sealed = auth.seal.close(TO_PROVIDER, value, now().0 + ATTEMPT_SECONDS * 1000);
        let mut response = redirect(&url);
        response.headers.push(cookie(&auth.sessions.name_of_attempt(), &sealed, ATTEMPT_SECONDS, self.peer.has_tls));
        Ok(response)
    }

    async fn return_from_provider(&self, sso: &Sso, next: &mut String) -> Result<Response, Refusal> {
        let (Self { site, request, .. }, name) = (self, self.site.auth.sessions.name_of_attempt());
        let opened = request.cookie(&name).and_then(|text| site.auth.seal.open(TO_PROVIDER, text));
        let fields = opened.and_then(|opened| serde_json::from_value::<[String; 4]>(opened.value).ok());
        let Some([state, verifier, page, nonce]) = fields.filter(|[state, ..]| state == request.get("state")) else {
            return Err((
                Status::BadRequest,
                "This login attempt expired or was started in another browser.".to_owned(),
            ));
        };
        *next = page;
        if request.get("code").is_empty() {
            let error = jwt::shown(&request.get("error").into());
            return Err((Status::Unauthorized, format!("The identity provider rejected the login with {error}.")));
        }
        let (attempt, redirect_uri) = (Attempt { state, verifier, nonce }, self.redirect_uri());
        let session =
            async { sso.begin(sso.provider.redeem(&redirect_uri, request.get("code"), &attempt).await?).await };
        let mut response = self.begin(&Session::Sso(session.await.map_err(|it| self.failed(it))?), next)?;
        response.headers.push(cookie(&name, "", 0, false));
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_after_a_login_is_one_of_ours() {
        assert_eq!(own_page("/console/topic?name=a%2Fb"), "/console/topic?name=a%2Fb");
        for next in
            ["//x.example", "https://x.example", "/consolex", "/console/..//x", "/console/%2e%2e//x", "/console\n"]
        {
            assert_eq!(own_page(next), "/console");
        }
    }
}
