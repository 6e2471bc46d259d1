//! The console's forms for users, ACLs and quotas.

use std::{
    fs::{self, File},
    io::{Read as _, Write as _},
    net::TcpStream,
    process::Command,
};

use serde_json::{Value, json};
use testkit::wait::eventually;

use super::{Console, MILENA, Node};
use crate::access::Secured;

/// A secured node, and a console that acts as one of its users.
struct Fixture {
    console: Console,
    node: Node,
}

impl Fixture {
    /// `admin` is a super user, and `app` has no ACLs.
    fn start(user: &str) -> Self {
        let Secured(node) = Secured::start();
        let dir = node.data.path();
        let admin = fs::read_to_string(dir.join("admin.properties")).unwrap();
        fs::write(dir.join("app.properties"), admin.replace("\"admin\"", "\"app\"").replace("\"a\"", "\"b\"")).unwrap();
        let (config, log) = (dir.join(format!("{user}.properties")), File::create(dir.join("console.log")).unwrap());
        let options =
            ["-b", &node.address, "--command-config", config.to_str().unwrap(), "--anonymous", "pages,records,changes"];
        Self { console: Console::run_by(Command::new(MILENA).stderr(log), &options), node }
    }

    /// Runs a command as `admin`, and returns its JSON.
    fn run(&self, line: &str) -> Value {
        let config = self.node.data.path().join("admin.properties");
        let args = line.split(' ').chain(["-o", "json", "--command-config", config.to_str().unwrap()]);
        serde_json::from_str(&self.node.ok(&args.collect::<Vec<_>>())).unwrap()
    }

    /// Waits until a listing has exactly these values under `key`.
    #[track_caller]
    fn expect(&self, line: &str, key: &str, expected: &Value) {
        eventually(|| {
            let listing = self.run(line);
            let rows = listing.get("quotas").unwrap_or(&listing).as_array().unwrap();
            (rows.iter().map(|row| row[key].clone()).collect::<Value>() == *expected).then_some(())
        });
    }

    /// Submits a form, and returns the response with its headers.
    #[track_caller]
    fn post(&self, path: &str, body: &str, status: u16) -> String {
        let (mut stream, mut response) = (TcpStream::connect(&self.console.address).unwrap(), String::new());
        let headers = format!("Host: localhost\r\nOrigin: http://localhost\r\nContent-Length: {}", body.len());
        write!(stream, "POST {path} HTTP/1.0\r\n{headers}\r\n\r\n{body}").unwrap();
        stream.read_to_string(&mut response).unwrap();
        assert_eq!(response[9..12].parse(), Ok(status), "{response}");
        response
    }

    #[track_caller]
    fn apply(&self, path: &str, preview: &str, status: u16) -> String {
        self.post(path, &field(preview, "plan"), status)
    }

    #[track_caller]
    fn preview_and_apply(&self, path: &str, body: &str) {
        self.apply(path, &self.post(path, body, 200), 303);
    }

    fn follow(&self, redirect: &str) -> String {
        self.console.answered(between(redirect, "location: ", '\r'))
    }

    /// The URL of the form that removes the user's first ACL.
    fn revoke_url(&self, user: &str) -> String {
        let (page, path) = (self.console.answered(&format!("/console/user?name={user}")), "/console/user/revoke");
        format!("{path}{}", between(&page, path, '"').replace("&amp;", "&"))
    }
}

#[track_caller]
fn between<'a>(text: &'a str, start: &str, end: char) -> &'a str {
    text.split_once(start).expect(text).1.split_once(end).unwrap().0
}

/// A hidden field as a browser submits it.
fn field(page: &str, name: &str) -> String {
    format!("{name}={}", between(page, &format!("name=\"{name}\" value=\""), '"'))
}

const QUOTAS: &str = "/console/user/quotas?name=ann";
const STALE: &str = "Review the updated preview.";

#[test]
fn the_quota_form_changes_only_edited_fields_and_rejects_a_stale_plan() {
    let fixture = Fixture::start("admin");
    // Sorted by key: consume, partitions, produce, request time.
    let expect = |limits: &[f64]| fixture.expect("quota list", "limit", &json!(limits));
    fixture.run("quota set --user ann --consume 1 --partitions 2 --produce 3");
    expect(&[1.0, 2.0, 3.0]);
    let shown = field(&fixture.console.answered(QUOTAS), "shown");

    // While the form is open, someone else changes, adds and removes one quota each.
    fixture.run("quota set --user ann --consume 10 --request-time 40");
    fixture.run("quota remove --user ann --partitions");
    expect(&[10.0, 3.0, 40.0]);
    fixture.preview_and_apply(QUOTAS, &format!("{shown}&consume=1&partitions=2&produce=30&time="));
    expect(&[10.0, 30.0, 40.0]);
    fixture.post(QUOTAS, &format!("{shown}&consume=5&partitions=2&produce=3&time="), 409);

    let preview = fixture.post(QUOTAS, "consume=&produce=300&time=40", 200);
    fixture.run("quota set --user ann --produce 31");
    expect(&[10.0, 31.0, 40.0]);
    let preview = fixture.apply(QUOTAS, &preview, 200);
    assert!(preview.contains(STALE), "{preview}");
    // A quota that the plan does not touch cannot make it stale.
    fixture.run("quota set --user ann --request-time 41");
    expect(&[10.0, 31.0, 41.0]);
    fixture.apply(QUOTAS, &preview, 303);
    expect(&[300.0, 41.0]);
    fixture.post(QUOTAS, "produce=0&time=41", 422);
}

#[test]
fn the_quota_form_needs_no_permission_to_describe_quotas() {
    let fixture = Fixture::start("app");
    fixture.run("quota set --user ann --consume 1");
    let preview = fixture.post(QUOTAS, "consume=&produce=2", 200);
    assert!(preview.contains("<bdi>unknown</bdi>"), "{preview}");
    let denied = fixture.apply(QUOTAS, &preview, 403);
    assert!(denied.contains("acl add User:app alter-configs cluster"), "{denied}");

    fixture.run("acl add User:app describe-configs cluster --deny");
    fixture.run("acl add User:app alter-configs cluster");
    fixture.expect("acl list", "permission", &json!(["deny", "allow"]));
    fixture.apply(QUOTAS, &preview, 303);
    fixture.expect("quota list", "limit", &json!([1.0, 2.0]));
}

#[test]
fn removing_an_acl_is_stale_once_it_is_the_last_on_its_resource() {
    let fixture = Fixture::start("admin");
    let expect = |principals: &[&str]| fixture.expect("acl list", "principal", &json!(principals));
    fixture.run("acl add User:ann read topic t");
    fixture.run("acl add User:bob read topic t");
    expect(&["User:ann", "User:bob"]);
    let url = fixture.revoke_url("ann");
    let preview = fixture.post(&url, "", 200);
    fixture.run("acl remove User:bob --all");
    expect(&["User:ann"]);
    let preview = fixture.apply(&url, &preview, 200);
    assert!(preview.contains(STALE) && preview.contains("allow.everyone.if.no.acl.found"), "{preview}");
    fixture.apply(&url, &preview, 303);
    expect(&[]);
    fixture.apply(&url, &preview, 422);
}

#[test]
fn forms_distinguish_names_that_differ_only_in_whitespace() {
    let fixture = Fixture::start("admin");
    for (user, group) in [("ann", "g"), ("ann%20", "g%20")] {
        let added = fixture.post("/console/users/add", &format!("name={user}&password=p"), 303);
        assert_eq!(fixture.follow(&added).contains("trailing whitespace"), user != "ann");
        fixture.post(&format!("/console/user/allow?name={user}"), &format!("right=read&group={group}"), 303);
    }
    fixture.expect("user list", "user", &json!(["ann", "ann "]));
    fixture.expect("acl list", "resource_name", &json!(["g", "g "]));
    for (group, answer) in [("g", "<p>no: "), ("g%20", "<p>yes: ")] {
        let page = fixture.post("/console/user/check?name=ann%20", &format!("right=read&group={group}"), 200);
        assert!(page.contains(answer), "{page}");
    }

    fixture.preview_and_apply("/console/user/quotas?name=ann%20", "produce=1");
    fixture.expect("quota list", "entity", &json!([{ "user": "ann " }]));
    fixture.preview_and_apply(&fixture.revoke_url("ann%20"), "");
    fixture.expect("acl list", "principal", &json!(["User:ann"]));
    fixture.preview_and_apply("/console/user/remove?name=ann%20", "");
    fixture.expect("user list", "user", &json!(["ann"]));
}

#[test]
fn a_password_appears_in_no_page_url_or_log() {
    const PASSWORD: &str = "correct-horse-battery";
    let fixture = Fixture::start("app");
    let add = |rest: &str, status| fixture.post("/console/users/add", &format!("password={PASSWORD}{rest}"), status);
    let mut texts =
        vec![add("&name=ann", 403), add("&name=", 422), add("%0Ax&name=ann", 422), add("&name=ann&plan=expired", 422)];
    fixture.run("acl add User:app alter cluster");
    fixture.expect("acl list", "operation", &json!(["alter"]));
    let redirect = add("&name=ann", 303);
    let page = fixture.follow(&redirect);
    assert!(page.contains("sasl.mechanism=SCRAM-SHA-512"), "{page}");
    texts.extend([redirect, page]);
    let logs = [fixture.node.log(), fixture.node.data.path().join("console.log")];
    texts.extend(logs.map(|log| fs::read_to_string(log).unwrap()));
    for text in texts {
        // A sealed plan would carry the input.
        assert!(!text.contains(PASSWORD) && !text.contains("name=\"plan\""), "{text}");
    }
}
