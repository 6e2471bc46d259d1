//! What is around each page: the name of the cluster, the user, the menu, and what the last form has done.

use super::{Page, forms};
use crate::{
    html,
    html::Html,
    site::{Site, Visit},
};

/// The pages in the menu, by path and title.
const MENU: [(&str, &str); 10] = [
    ("/console", "Health"),
    ("/console/topics", "Topics"),
    ("/console/groups", "Groups"),
    ("/console/records", "Records"),
    ("/console/schemas", "Schemas"),
    ("/console/brokers", "Brokers"),
    ("/console/users", "Users"),
    ("/console/quotas", "Quotas"),
    ("/console/transactions", "Transactions"),
    ("/console/configs", "Configs"),
];

pub(crate) struct Around {
    cluster: String,
    /// `None` before a login, when there is no menu either.
    user: Option<Html>,
    /// What sentences call the user.
    pub(super) who: &'static str,
    status: Html,
}

impl Around {
    pub(crate) fn of_stranger(site: &Site) -> Self {
        let cluster = site.options.name.clone().unwrap_or_else(|| "Milena".to_owned());
        Self { cluster, user: None, who: "you", status: Html::default() }
    }

    /// `may_ask` is whether the cluster may be asked for its id.
    pub(super) async fn of(visit: &Visit, may_ask: bool) -> Self {
        let Visit { site, state, identity, .. } = visit;
        let cluster = match &site.options.name {
            Some(name) => name.clone(),
            None => state
                .cluster_id(may_ask)
                .await
                .map_or_else(|| "Unknown cluster".to_owned(), |id| format!("Cluster {id}")),
        };
        let log_out = html!("<form method=\"post\" action=\"/console/logout\"><button>Log out</button></form>");
        let user = match &identity.user {
            Some(user) => {
                let name = user.principal().map_or_else(|| "Unknown principal".into(), |principal| principal.name);
                html!("<bdi>{}</bdi>{}", &*name, if identity.has_session { log_out } else { Html::default() })
            }
            None if site.options.authority.is_some() => html!("<a href=\"/console/login\">Log in</a>"),
            None => Html::default(),
        };
        Self { cluster, user: Some(user), who: state.who(), status: forms::status(visit) }
    }
}

/// What is before and after the content of a page.
pub(super) struct Frame {
    pub(super) before: String,
    pub(super) after: String,
}

pub(super) fn whole(around: &Around, path: &str, page: &Page) -> String {
    let Frame { before, after } = frame(around, path, &page.title, page.is_live);
    before + &page.main.clone().into_text() + &after
}

pub(super) fn frame(Around { cluster, user, status, .. }: &Around, path: &str, title: &str, is_live: bool) -> Frame {
    // The page of a topic, and its forms, belong to that of all topics.
    let section = path.split('/').take(3).collect::<Vec<_>>().join("/");
    let menu = MENU.iter().map(|(to, name)| {
        let is_here = section == *to || to.strip_suffix('s') == Some(&section);
        let mark = if is_here { html!(" aria-current=\"page\"") } else { Html::default() };
        html!("<a href=\"{}\"{}>{}</a>", *to, mark, *name)
    });
    let tools = user.as_ref().map(|user| {
        html!(
            "<form action=\"/console/find\" role=\"search\"><label for=\"find\">Search</label>\
             <input id=\"find\" name=\"q\" type=\"search\" placeholder=\"topic, group, broker, text\" required>\
             <button>Search</button></form><div class=\"user\">{}</div><nav aria-label=\"Pages\">{}</nav>",
            user,
            menu.collect::<Html>()
        )
    });
    let before = html!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\
         <title>{} – {}</title><link rel=\"icon\" href=\"data:,\">\
         <link rel=\"stylesheet\" href=\"/console/console.css\">\
         <script src=\"/console/console.js\" async></script></head>\n<body{}>\
         <a class=\"skip\" href=\"#main\">Skip to content</a>\
         <header><a class=\"cluster\" href=\"/console\">{}</a>{}</header>\n<main>{}<div id=\"main\">",
        title,
        cluster,
        if is_live { html!(" data-live") } else { Html::default() },
        cluster,
        tools.unwrap_or_default(),
        status,
    );
    let after = "</div></main>\n<p id=\"late\" aria-live=\"polite\"></p></body></html>\n".to_owned();
    Frame { before: before.into_text(), after }
}
