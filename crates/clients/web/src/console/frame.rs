//! What is around each page: the name of the cluster, the user, the menu, and what the last form has done.

use super::{Page, forms};
use crate::{
    html,
    html::Html,
    site::{Site, Visit},
};

/// The pages in the menu: path, title, and the outline of an icon on a 20 by 20 grid.
const MENU: &[(&str, &str, &str)] = &[
    ("/console", "Overview", "M2 10h4l2.5-6 3 12 2.5-6h4"),
    ("/console/topics", "Topics", "M10 3l7 3.5-7 3.5-7-3.5zM3 10l7 3.5 7-3.5M3 13.5l7 3.5 7-3.5"),
    ("/console/groups", "Groups", "M7.5 2.5h5v4h-5zM2.5 13.5h5v4h-5zM12.5 13.5h5v4h-5zM10 6.5V10M5 13.5V10h10v3.5"),
    ("/console/records", "Records", "M5 2.5h7l3.5 3.5v11.5H5zM8 9.5h4.5M8 13h4.5"),
    ("/console/schemas", "Schemas", "M7.5 3.5h-2v5L3.5 10l2 1.5v5h2M12.5 3.5h2v5l2 1.5-2 1.5v5h-2"),
    ("/console/brokers", "Brokers", "M3 3.5h14V9H3zM3 11h14v5.5H3zM6 6.2h1M6 13.8h1"),
    ("/console/mirrors", "Mirrors", "M10 2.5v15M7 6v8H2.5zM13 6v8h4.5z"),
    ("/console/users", "Users", "M7 6a3 3 0 1 0 6 0 3 3 0 1 0-6 0M4 17c0-7 12-7 12 0"),
    ("/console/quotas", "Quotas", "M4.5 16a7.5 7.5 0 1 1 11 0M10 11.5l3-4"),
    ("/console/transactions", "Transactions", "M3 6.5h14l-3-3M17 13.5H3l3 3"),
    ("/console/configs", "Configs", "M3 5h14M3 10h14M3 15h14M7 3v4M13 8v4M8 13v4"),
];

/// The mark beside the cluster's name.
const LOGO: &str = "M3.5 15.5v-11l6.5 7 6.5-7v11";

fn icon(outline: &str) -> Html {
    html!("<svg class=\"icon\" viewBox=\"0 0 20 20\" aria-hidden=\"true\"><path d=\"{}\"/></svg>", outline)
}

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
    let is_here = |to: &str| section == to || to.strip_suffix('s') == Some(&section);
    let menu = MENU.iter().map(|(to, name, outline)| {
        let mark = if is_here(to) { html!(" aria-current=\"page\"") } else { Html::default() };
        html!("<a href=\"{}\"{}>{}{}</a>", *to, mark, icon(outline), *name)
    });
    let menu = user
        .as_ref()
        .map(|_| html!("<nav class=\"menu\" aria-label=\"Pages\"><div>{}</div></nav>", menu.collect::<Html>()));
    let parent = MENU.iter().find(|(to, ..)| user.is_some() && is_here(to) && *to != path);
    let parent = parent.map(|(to, name, _)| html!("<p class=\"crumb\"><a href=\"{}\">{}</a></p>", *to, *name));
    // The script replaces the time zone with a switch.
    let tools = user.as_ref().map(|user| {
        html!(
            "<form action=\"/console/find\" role=\"search\"><label for=\"find\">Search</label>\
             <input id=\"find\" name=\"q\" type=\"search\" placeholder=\"Topic, group, broker or record text\" \
             required><button>Search</button></form><div class=\"zone quiet\"><span>Times in UTC</span></div>\
             <div class=\"user\">{}</div>",
            user
        )
    });
    let before = html!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\
         <title>{} – {}</title><link rel=\"icon\" href=\"data:,\">\
         <link rel=\"stylesheet\" href=\"/console/console.css\">\
         <script src=\"/console/console.js\" async></script></head>\n<body{}>\
         <a class=\"skip\" href=\"#main\">Skip to content</a>\
         <header><a class=\"cluster\" href=\"/console\" title=\"{}\">{}<span>{}</span></a>{}</header>{}\n\
         <main><p id=\"late\" aria-live=\"assertive\"></p>{}{}<div id=\"main\">",
        title,
        cluster,
        if is_live { html!(" data-live") } else { Html::default() },
        cluster,
        icon(LOGO),
        cluster,
        tools.unwrap_or_default(),
        menu.unwrap_or_default(),
        status,
        parent.unwrap_or_default(),
    );
    let after = "</div></main>\n</body></html>\n".to_owned();
    Frame { before: before.into_text(), after }
}
