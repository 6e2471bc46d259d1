//! Reads the routes of the web listener from the source of its routers, so that a new one cannot be forgotten.

/// A method, and the segments of a path. `None` matches any segment.
pub(super) type Route = (&'static str, Vec<Option<&'static str>>);

macro_rules! source {
    ($file:literal) => {
        include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../clients/", $file))
    };
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    text.split_once(start).and_then(|(_, rest)| rest.split_once(end)).expect("the router has moved").0
}

fn literals(text: &str) -> impl Iterator<Item = &str> {
    text.split('"').skip(1).step_by(2)
}

fn segments(path: &str) -> Vec<Option<&str>> {
    path.split('/').filter(|segment| !segment.is_empty()).map(Some).collect()
}

/// The paths that the slice patterns in a line match, such as `["config" | "mode", _]`.
fn expand(line: &'static str) -> Vec<Vec<Option<&'static str>>> {
    let paths = |pattern: &'static str| {
        pattern.split_terminator(',').fold(vec![Vec::new()], |paths, segment| {
            let choices = segment.split('|').map(|choice| literals(choice).next());
            choices.flat_map(|choice| paths.iter().map(move |path| [&path[..], &[choice]].concat())).collect()
        })
    };
    line.split('[').skip(1).flat_map(|rest| paths(rest.split_once(']').unwrap().0)).collect()
}

pub(super) fn all() -> Vec<Route> {
    let mut routes = Vec::new();
    for arm in between(source!("registry/src/api.rs"), "match (method, &self.parts()[..])", "return None").split('(') {
        let Some((methods, patterns)) = arm.split_once(',') else { continue };
        routes
            .extend(literals(methods).flat_map(|method| expand(patterns).into_iter().map(move |path| (method, path))));
    }
    for arm in between(source!("web/src/rest.rs"), "match (is_post, &parts[..])", "_ => Err").lines() {
        let method = if arm.contains("(true") { "POST" } else { "GET" };
        routes.extend(expand(arm).into_iter().map(|path| (method, [vec![Some("topics")], path].concat())));
    }
    for form in literals(between(source!("web/src/console/forms.rs"), "\"/console/\")?", "return None")) {
        routes.extend(["GET", "POST"].map(|method| (method, [vec![Some("console")], segments(form)].concat())));
    }
    let pages =
        [source!("web/src/console.rs"), source!("web/src/console/json.rs"), source!("web/src/console/login.rs")];
    let arms = pages
        .into_iter()
        .flat_map(str::lines)
        .filter(|line| line.trim_start().starts_with(['"', '|']) || line.starts_with("const"));
    routes.extend(arms.flat_map(literals).filter(|text| text.starts_with('/')).map(|path| ("GET", segments(path))));
    routes
}

/// Whether a request line such as `GET /subjects?deleted=true` takes a route.
pub(super) fn matches((method, pattern): &Route, line: &str) -> bool {
    let mut words = line.split([' ', '?']);
    let (own, path) = (words.next().unwrap(), segments(words.next().unwrap()));
    own == *method && path.len() == pattern.len() && pattern.iter().zip(path).all(|(a, b)| a.is_none() || *a == b)
}
