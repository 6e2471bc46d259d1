//! Access to the registry: logins, rights and host names.

use std::{fs, io::BufRead as _};

use super::*;

fn login(user: &str, password: &str) -> String {
    format!("Authorization: Basic {}\r\n", tools_common::base64::encode(format!("{user}:{password}").as_bytes()))
}

/// A node whose first listener is open to the tests, and whose second has logins.
fn secured(more: &str) -> (Site, Web) {
    let (mut site, web) = (Site::new(&[1]), Web(free_port()));
    let lines = format!(
        "listeners=PLAINTEXT://{},USERS://127.0.0.1:{},CONTROLLER://{}\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=SCRAM-SHA-256,PLAIN\n\
         listener.name.users.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;\n\
         listener.name.users.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_bob=\"b:b\";\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS\n\
         milena.web.listener=127.0.0.1:{}\n{more}",
        site.address(1),
        free_port(),
        site.controller_address(1),
        web.0
    );
    site.add(1, COMBINED, &lines);
    site.wait_for_brokers(1);
    site.until(|| web.try_send("GET /", "", &Value::Null));
    (site, web)
}

#[test]
fn a_node_with_logins_serves_only_its_users() {
    let (site, web) = secured("");
    assert!(site.run("user add ann --mechanism SCRAM-SHA-256", "sesame\n").status.success());
    site.ok("acl add User:ann write topic orders");
    site.ok("acl add User:bob write topic orders --from 10.0.0.1");
    let (ann, bob, null) = (login("ann", "sesame"), login("bob", "b:b"), &Value::Null);
    let register = "POST /subjects/orders-value/versions";
    site.until(|| (web.send(register, &ann, &avro("a")) == (200, r#"{"id":1}"#.to_owned())).then_some(()));
    assert_eq!(web.send(register, &bob, &avro("a")), (200, r#"{"id":1}"#.to_owned()), "it changes nothing");
    for (line, headers, status, words) in [
        ("GET /schemas/ids/1", "", 401, "milena.web.anonymous=schemas allows"),
        (register, "", 401, "milena.web.anonymous=schemas,schema-changes allows"),
        ("GET /contexts/./subjects", "", 401, "Authenticate as"),
        ("GET /subjects", &login("ann", "wrong-password"), 401, "Invalid username or password"),
        ("GET /subjects", &login("eve", "sesame"), 401, "Invalid username or password"),
        ("GET /subjects", &login("", ""), 401, "Invalid username or password"),
        ("GET /subjects", "Authorization: Bearer abc\r\n", 401, "Invalid token"),
        ("GET /schemas/ids/1", &bob, 200, "record"),
        (register, &bob, 403, "User:bob is not authorized: this operation requires WRITE on the topic 'orders'"),
        ("POST /subjects/other-value/versions", &ann, 403, "WRITE on the topic 'other'"),
        ("DELETE /subjects/orders-value", &ann, 403, "ALTER_CONFIGS on the topic 'orders'"),
        ("DELETE /config", &ann, 403, "WRITE on the topic '_schemas'"),
        ("GET /console", &ann, 200, "<bdi>ann</bdi>"),
        ("GET /metrics", "", 401, "Log in as a cluster user"),
        ("GET /", "Accept: application/json\r\n", 200, "{}"),
    ] {
        let body = if line.starts_with("POST") { avro("b") } else { null.clone() };
        let answer = web.send(line, headers, &body);
        assert!(answer.0 == status && answer.1.contains(words), "{line} {headers}: {answer:?}");
    }
    let file = site.path(1, "ann.properties");
    let jaas = "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"ann\" password=\"sesame\";";
    let lines = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={jaas}\n");
    fs::write(&file, format!("{lines}schema.registry.url={}\n", web.url())).unwrap();
    assert!(site.ok(&format!("schema list --command-config {}", file.display())).contains("orders-value"));
    let url = web.url().replace("//", "//ann:wrong-password@");
    assert!(!refusal(&site, &format!("schema list --registry {url}"), "").contains("wrong-password"));

    site.ok("user remove ann");
    site.until(|| (web.send("GET /subjects", &ann, null).0 == 401).then_some(()));
    let log = site.log(1);
    assert!(
        log.contains(r#"registered a schema subject="orders-value" new="version 1, id 1" principal="User:ann""#),
        "{log}"
    );
    assert!(!log.contains("sesame") && !log.contains("wrong-password"), "{log}");
}

/// A node that must connect with its users' credentials, as it does beside Apache Kafka brokers.
fn unable_to_delegate() -> (Site, Web) {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"ghost\" password=\"x\";";
    secured(&format!(
        "inter.broker.listener.name=USERS\nsasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\n\
         listener.name.users.scram-sha-256.sasl.jaas.config={module}\nmilena.web.proxies=127.0.0.1"
    ))
}

#[test]
fn a_live_tail_with_the_users_credentials_ends_at_a_new_host_denial() {
    let (site, web) = unable_to_delegate();
    site.create("orders", "-p 1");
    site.ok("acl add User:bob read topic orders");
    let bob = login("bob", "b:b");
    site.until(|| (web.send("GET /topics/orders/records", &bob, &Value::Null).0 == 200).then_some(()));
    // The client must have another address than the node.
    let request = "GET /console/records?topics=orders&follow=1 HTTP/1.0\r\nX-Forwarded-For: 127.0.0.2\r\n";
    let mut stream = TcpStream::connect(("127.0.0.1", web.0)).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(90))).unwrap();
    write!(stream, "{request}{bob}\r\n").unwrap();
    let mut lines = io::BufReader::new(stream).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("New records appear here")));
    site.ok("acl add User:bob read topic orders --deny --from 127.0.0.2");
    site.until(|| site.ok("acl list").contains("127.0.0.2").then_some(()));
    site.produce("orders", "classified\n");
    let line = lines.find(|line| line.contains("classified") || line.contains("stopped")).unwrap();
    assert!(line.contains("a TOPIC ACL denies READ for User:bob from the host 127.0.0.2"), "{line}");
}

#[test]
fn a_single_node_that_cannot_authenticate_to_itself_still_serves_its_users() {
    let (site, web) = unable_to_delegate();
    site.until(|| (web.send("GET /console/topics", &login("bob", "b:b"), &Value::Null).0 == 200).then_some(()));
    assert!(site.log(1).contains("cannot authenticate to its inter-broker listener"), "{}", site.log(1));
}

#[test]
fn unsigned_tokens_of_the_inter_broker_listener_count_only_if_it_is_chosen() {
    let encode = |json: Value| security::jwt::encode(json.to_string().as_bytes());
    let token =
        [json!({ "alg": "none" }), json!({ "sub": "ANONYMOUS", "exp": 4_000_000_000_u32 })].map(encode).join(".");
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
                  unsecuredLoginStringClaim_sub=\"ANONYMOUS\";";
    for (chosen, status) in [("", 401), ("users", 200)] {
        let (site, web) = secured(&format!(
            "inter.broker.listener.name=USERS\nsasl.mechanism.inter.broker.protocol=OAUTHBEARER\n\
             sasl.enabled.mechanisms=PLAIN,OAUTHBEARER\nlistener.name.users.oauthbearer.sasl.jaas.config={module}\n\
             milena.web.sasl.listeners={chosen}"
        ));
        let request = || web.send("GET /subjects", &format!("Authorization: Bearer {token}.\r\n"), &Value::Null).0;
        assert_eq!(site.until(|| Some(request()).filter(|status| *status < 500)), status, "{chosen}");
    }
}

#[test]
fn the_operator_opens_what_needs_no_login() {
    let (_site, web) = secured("milena.web.anonymous=schemas");
    assert_eq!(web.send("POST /subjects/a/versions", "", &avro("a")).0, 401);
    assert_eq!(web.send("PUT /mode", "", &json!({ "mode": "IMPORT" })).0, 401);
    assert_ne!(web.send("POST /compatibility/subjects/a/versions", "", &avro("a")).0, 401);

    let (mut site, web) = (Site::new(&[1]), Web(free_port()));
    site.add(1, COMBINED, &format!("milena.web.listener=:{}", web.0));
    site.until(|| Some(web.get("/subjects")).filter(is_final));
    let refused = web.send("POST /subjects/a/versions", "", &avro("a"));
    assert!(refused.0 == 403 && refused.1.contains("milena.web.anonymous=pages,schemas,schema-changes"), "{refused:?}");
}

#[test]
fn serializers_use_any_name_and_other_websites_none() {
    let (site, [web]) = cluster::<1>("");
    web.add(&site, "a%2Fb+%25..", &avro("a"));
    for (line, headers, status) in [
        ("GET /subjects", "Host: registry.internal\r\n", 200),
        ("GET /subjects", "Host: evil.example\r\nUser-Agent: Mozilla/5.0\r\n", 403),
        ("GET /subjects", "Host: evil.example\r\nUser-Agent: Mozilla/5.0\r\nAuthorization: x\r\n", 403),
        ("GET /console", "Host: registry.internal\r\n", 403),
        ("GET /subjects", "Host: localhost:1\r\nOrigin: http://localhost:1\r\n", 200),
        ("DELETE /config", "Host: localhost:1\r\nOrigin: http://localhost:2\r\n", 403),
        ("DELETE /config", "Host: evil.example\r\nOrigin: http://evil.example\r\n", 403),
        ("DELETE /config", "Origin: null\r\n", 403),
        ("GET /", "Accept: text/html\r\n", 303),
        ("PATCH /config", "", 405),
    ] {
        assert_eq!(web.send(line, headers, &Value::Null).0, status, "{line} {headers}");
    }
    assert_eq!([web.get("/"), web.get("/subjects")], [json!({}), json!(["a/b+%.."])]);

    // Three requests on one connection: in chunks after Expect, with new fields, and too large.
    let body = avro("a").to_string();
    let requests = format!(
        "POST /subjects/c/versions HTTP/1.1\r\nExpect: 100-continue\r\nTransfer-Encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n\
         GET /schemas/ids/1 HTTP/1.1\r\nConfluent-Accept-Unknown-Properties: true\r\n\r\n\
         POST /subjects/c HTTP/1.1\r\nContent-Length: 9000000\r\n\r\n",
        body.len()
    );
    let answers = web.exchange(requests.as_bytes()).unwrap();
    assert!(answers.contains(r#"{"id":1}"#) && answers.contains("\"guid\"") && answers.contains("413 "), "{answers}");
    let large =
        json!({ "schema": json!({ "type": "fixed", "name": "F", "size": 1, "doc": "x".repeat(2 << 20) }).to_string() });
    assert_eq!(web.add(&site, "large", &large)["error_code"], 42209);
}

#[test]
fn a_read_without_records_is_denied_like_any_other() {
    let (site, web) = secured("");
    site.create("empty", "-p 2");
    site.create("full", "-p 1");
    site.produce("full", "a\n");
    let status = |path: &str| web.send(&format!("GET /topics/{path}"), &login("bob", "b:b"), &Value::Null).0;
    let paths = ["full/records", "empty/records", "full/records?offset=end", "full/records?offset=1&wait=1ms"];
    site.ok("acl add User:bob describe topic '*'");
    site.until(|| site.ok("acl list").contains("bob").then_some(()));
    assert_eq!(paths.map(status), [403; 4]);
    site.ok("acl add User:bob read topic '*'");
    site.until(|| (paths.map(status) == [200; 4]).then_some(()));
}
