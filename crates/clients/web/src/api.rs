//! Decides who reaches the schema registry, and passes their requests to it.
//!
//! An authenticated user reads all schemas, and changes what the ACLs allow. For anonymous requests,
//! `milena.web.anonymous` says what is open.

use std::sync::Arc;

use http::{Request, Response, Status, Upload};
use metadata::config::server::Anonymous;
use registry::{ApiError, CONTENT_TYPE, Call, Caller, Code, client::REALM};

use crate::{
    Options,
    auth::{AuthError, Authenticator, Identity, User, sessions::Header},
    limit::Limit,
    listener::Visitor,
    memory,
};

/// How many large bodies are in memory at once, for one user and for all.
const LARGE_BODIES_MAX: (usize, usize) = (4, 8);

pub(crate) struct Api {
    auth: Arc<Authenticator>,
    large_bodies: Limit,
}

impl Api {
    pub(crate) fn new(auth: Arc<Authenticator>) -> Self {
        Self { auth, large_bodies: Limit::new(LARGE_BODIES_MAX.0, LARGE_BODIES_MAX.1) }
    }

    pub(crate) async fn answer(
        &self,
        options: &Options,
        visitor: &Visitor,
        request: Request,
        upload: Upload,
    ) -> Response {
        if request.path != "/" && !registry::is_route(&request.path) {
            return Response::text(Status::Forbidden, options.why_no_pages());
        }
        let mut headers = Vec::new();
        let response = match self.call(options, visitor, (request, upload), &mut headers).await {
            Ok(text) => Response::new(Status::Ok, CONTENT_TYPE, text),
            Err(error) => {
                Response::new(Status::of_error(error.code.status()), CONTENT_TYPE, error.to_json().to_string())
            }
        };
        if response.status == Status::Unauthorized {
            headers.insert(0, ("www-authenticate", REALM.to_owned()));
        }
        Response { keeps_connection: true, headers, ..response }
    }

    /// Adds the headers that the response needs to `headers`.
    async fn call(
        &self,
        options: &Options,
        visitor: &Visitor,
        (request, upload): (Request, Upload),
        headers: &mut Vec<Header>,
    ) -> Result<String, ApiError> {
        let peer = visitor.peer(&request);
        let cross_site =
            || Code::FORBIDDEN.because("Other websites cannot use this registry. In a browser, use its IP address.");
        if peer.is_same_origin(&request) == Some(false) {
            return Err(cross_site());
        }
        let mut failed = |error: AuthError| {
            headers.extend(error.header());
            let code = if error.status() == Status::Forbidden { Code::FORBIDDEN } else { Code(error.status() as u32) };
            code.because(error.to_string())
        };
        // A standalone console cannot check ACLs, so its registry has no users.
        let identity = match options.node() {
            Some(_) => self.auth.identify(&request, &peer).await.map_err(&mut failed)?,
            None => Identity::anonymous(&peer),
        };
        let _permit = self.auth.admit(&identity).map_err(failed)?;
        headers.extend(identity.cookies.clone());
        // Serializers use any host name. A website that points its own name here reads without Origin, but has no
        // credentials. PowerShell says Mozilla too.
        let is_browser =
            request.header("user-agent").is_some_and(|it| it.starts_with("Mozilla/") && !it.contains("PowerShell"));
        let may_be_site =
            request.header("origin").is_some() || is_browser && options.anonymous.schemas && request.path != "/";
        if may_be_site && identity.user.is_none() && !options.is_own_name(&request.host) {
            return Err(cross_site());
        }
        let mut call = Call {
            method: request.method().to_owned(),
            path: request.path.clone(),
            query: request.query.clone(),
            body: Vec::new(),
            takes_new_fields: request.has_header_like("confluent-"),
        };
        // Load balancers ask `/` whether it is up, which tells nothing about schemas.
        if request.path == "/" {
            return options.registry.call(call, &Caller::trusted("", "")).await;
        }
        if identity.user.is_none() {
            options.check_anonymous(&call)?;
        }
        let read = memory::read_body(upload, &mut call.body, &self.large_bodies, &identity.owner()).await;
        let _place = read.map_err(|(status, why)| Code(status as u32).because(why))?;
        visitor.work();
        let caller = options.caller(&identity).expect("only a node authenticates the registry's users");
        options.registry.call(call, &caller).await
    }
}

impl Options {
    /// What the sender may change in the listener's registry. `None` if only the brokers can tell.
    pub(crate) fn caller(&self, Identity { user, address, .. }: &Identity) -> Option<Caller> {
        match user.as_deref() {
            None => Some(Caller::trusted("User:ANONYMOUS", address.to_string())),
            Some(User::OfNode(user)) => Some(self.node()?.caller(&user.principal, *address)),
            Some(User::OfCluster { .. }) => None,
        }
    }

    fn check_anonymous(&self, call: &Call) -> Result<(), ApiError> {
        let open = self.anonymous;
        if open.schema_changes || open.schemas && !call.is_change() {
            return Ok(());
        }
        let needed = Anonymous { schemas: true, schema_changes: call.is_change(), ..open };
        let opens = format!("{} allows anonymous access", (self.anonymous_setting)(needed));
        Err(match self.node() {
            Some(_) => Code::UNAUTHORIZED.because(format!("Authenticate as a cluster user. {opens}.")),
            None if self.is_secured => Code::FORBIDDEN.because(format!(
                "This registry has no way to authenticate users. milena.web.certificate.authentication=true accepts \
                 client certificates, and {opens}."
            )),
            None => Code::FORBIDDEN.because(format!("This registry does not support authentication. {opens}.")),
        })
    }

    fn why_no_pages(&self) -> String {
        let needed = Anonymous { pages: true, ..self.anonymous };
        let logins = if self.is_secured {
            " because neither SASL, single sign-on nor certificate authentication is enabled"
        } else {
            ""
        };
        format!("The console is disabled{logins}. {} opens it to everyone.\n", (self.anonymous_setting)(needed))
    }
}
