//! `milena schema`, `produce --schema`, `consume --decode`, and the console's pages.

use std::{fs, io::BufRead as _, process::Stdio, sync::mpsc};

use super::*;
use crate::remedies::site::{run, shell};

/// Writes a file for the test, and returns its path.
fn file(site: &Site, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = site.path(1, "files").join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, content).unwrap();
    path.display().to_string()
}

const ORDER: &str = r#"{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"id","type":"string"},
    {"name":"cents","type":"long"},{"name":"customer","type":"Customer"}]}"#;

/// Registers a schema of each format with a reference, from files as Windows saves them.
fn add_all(site: &Site) {
    let utf16 = format!("\u{feff}{ORDER}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    file(
        site,
        "c.avsc",
        "// who pays\r\n{\"type\":\"record\",\"name\":\"shop.Customer\",\"fields\":[{\"name\":\"id\",\"type\":\"int\"}]}",
    );
    file(
        site,
        "shop/customer.proto",
        "\u{feff}syntax = \"proto3\";\r\npackage shop;\r\nmessage Customer { int32 id = 1; }",
    );
    file(site, "parts/customer.json", r#"{"type":"object","properties":{"id":{"type":"integer"}}}"#);
    let proto = "syntax = \"proto3\"; package shop; import \"shop/customer.proto\"; message Other {} \
                 message Order { string id = 1; int64 cents = 2; Customer customer = 3; }";
    let json = r#"{"properties":{"id":{"type":"string"},"customer":{"$ref":"parts/customer.json"}}}"#;
    let files =
        [file(site, "order.avsc", utf16), file(site, "shop/order.proto", proto), file(site, "order.json", json)];
    for (topic, path) in ["avro", "proto", "json"].into_iter().zip(files) {
        assert_eq!(
            site.ok(&format!("schema check {topic}-value {path}")),
            format!("yes: the schema can be registered as the next version of {topic}-value.\n")
        );
        assert_eq!(site.ok(&format!("schema add {topic}-value {path} --timeout 60")).lines().count(), 2);
    }
}

const RECORDS: &str = "{\"id\":\"<b>\",\"cents\":9007199254740993,\"customer\":{\"id\":7}}\n\
                       {\"id\":\"a-2\",\"cents\":1,\"customer\":{\"id\":8}}\n";

#[test]
fn records_of_all_formats_are_written_read_and_found_as_the_same_json() {
    let (site, [web]) = cluster::<1>("");
    add_all(&site);
    for (topic, more) in [("avro", ""), ("proto", "--message Order"), ("json", "--id-in header")] {
        site.produce(&format!("{topic} --schema latest {more}"), &RECORDS.replace('\n', "\r\n\r\n"));
        assert_eq!(site.ok(&format!("consume {topic} --decode")), RECORDS);
        let printed =
            site.ok(&format!("consume {topic} --decode -o json --value-contains 740993 --registry {}", web.url()));
        assert!(printed.contains(&format!("\"value_decoded\":{},", RECORDS.lines().next().unwrap())), "{printed}");
        site.produce("copy --input json --schema latest --subject avro-value", &printed);
        let said = refusal(
            &site,
            &format!("produce {topic} --schema latest {more}"),
            "{\"id\":\"x\",\"cents\":1,\"customer\":{\"id\":\"y\"}}",
        );
        assert!(said.contains("line 1: the value does not match its schema: customer.id: "), "{said}");
    }
    assert_eq!(site.ok("consume copy --decode").lines().collect::<Vec<_>>(), [RECORDS.lines().next().unwrap(); 3]);

    site.produce("avro --input json", "{\"value_base64\":\"AAAAAGN4\"}\n");
    let output = site.run("consume avro --decode --offset 2", "");
    assert_eq!(output.stdout, b"\0\0\0\0cx\n", "what only looks like an id is printed as it is");
    assert!(
        String::from_utf8(output.stderr)
            .unwrap()
            .contains("offset 2 of avro-0 could not be decoded: Schema 99 not found")
    );

    let page = web.page("/console/records?topics=avro,proto,json&where=value.customer.id+%3D+7");
    assert_eq!(page.matches("&lt;b&gt;&quot;</bdi>").count(), 3, "{page}");
    assert!(!page.contains("a-2") && page.contains("not applied to 1 record that could not be decoded"), "{page}");
    assert!(page.contains("/console/schema?subject=proto-value"), "{page}");
    assert_eq!(web.page("/console/records?topics=avro&text=740993").matches("<mark>").count(), 1, "a number of Avro");
    assert!(web.page("/console/records?topics=avro&where=id").contains("400 Bad Request"));
}

#[test]
fn a_schema_that_breaks_readers_is_refused_with_its_field_and_registers_no_reference() {
    let (site, [web]) = cluster::<1>("");
    add_all(&site);
    file(&site, "k.avsc", r#"{"type":"enum","name":"Currency","namespace":"shop","symbols":["EUR"]}"#);
    let edited = |more: &str| ORDER.replace("]}", &format!(r#",{{"name":"currency","type":"Currency"{more}}}]}}"#));
    let (path, before) = (file(&site, "order.avsc", edited("")), site.ok("schema export"));
    for place in [String::new(), format!("--registry {}", web.url())] {
        assert_eq!(
            refusal(&site, &format!("schema check avro-value {path} {place}"), ""),
            "no: readers with this schema cannot read version 1 (the level is BACKWARD).\n  \
             Order.currency is new and has no default. Add a default.\n"
        );
    }
    assert!(refusal(&site, &format!("schema add avro-value {path}"), "").contains("Add a default."));
    assert!(site.ok(&format!("schema diff avro-value {path}")).contains("breaks new readers  Order.currency"));
    assert_eq!(site.ok("schema export"), before);
    file(&site, "order.avsc", edited(r#","default":"EUR""#));
    assert!(site.ok(&format!("schema add avro-value {path}")).ends_with("avro-value has version 2, ID 8.\n"));
    let page = web.page("/console/schema?subject=avro-value");
    assert!(
        page.contains("● compatible") && page.contains("Order.currency") && page.contains("shop.Currency, version 1"),
        "{page}"
    );
    file(&site, "order.avsc", "{\n  \"type\": \"recrod\"\n}");
    assert!(refusal(&site, &format!("schema add avro-value {path}"), "").contains("order.avsc"));
}

#[test]
fn an_export_restores_ids_deletes_and_settings_and_never_half_of_a_conflict() {
    let ((old, _), (new, [web])) = (cluster::<1>(""), cluster::<1>(""));
    add_all(&old);
    let extra = file(&old, "x.avsc", avro("x")["schema"].as_str().unwrap());
    for words in [
        "alter proto-value --level full --set normalize=true",
        "alter other-name --set alias=proto-value",
        "alter avro-value --mode READONLY",
        "delete json-value --yes",
        &format!("add :.eu:a {extra}"),
        // Both ids are 1, so this alias would be refused afterwards.
        "alter far --set alias=:.eu:a",
        &format!("add :.ap:far {}", file(&old, "int.avsc", "\"int\"")),
        &format!("add gone {extra}"),
        "delete gone --permanent --yes",
        &format!("add :.us:gone {extra}"),
        "delete :.us:gone --permanent --yes",
    ] {
        old.ok(&format!("schema {words}"));
    }
    let export = old.ok("schema export");
    // As an interrupted import leaves it.
    new.ok("schema alter other-name --mode IMPORT --force");
    for place in [format!("--registry {}", web.url()), String::new()] {
        let output = new.run(&format!("schema import - --timeout 60 {place}"), &export);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(new.ok("schema export"), export);
    }
    assert_eq!(web.add(&new, "next", &avro("y"))["id"], 8, "7 was deleted for good, and stays unused");
    assert_eq!(web.add(&new, ":.us:next", &avro("y"))["id"], 2, "also in a context that has no schema left");
    let before = new.ok("schema export");
    let mut ruled = serde_json::from_str::<Value>(&export).unwrap();
    ruled["schemas"][0]["ruleSet"] = json!({ "domainRules": [{ "name": "r" }] });
    assert!(refusal(&new, "schema import -", &ruled.to_string()).contains("belongs to another schema"));
    let clashing = json!([{ "subject": "a", "version": 1, "id": 20, "schema": "\"int\"" }, { "subject": "b", "version": 1, "id": 8, "schema": "\"int\"" }]);
    for words in ["schema import -".to_owned(), format!("schema import - --registry {}", web.url())] {
        assert!(refusal(&new, &words, &clashing.to_string()).contains("ID 8 belongs to another schema"));
    }
    assert_eq!(new.ok("schema export"), before);
}

#[test]
fn a_file_far_away_is_not_published_unasked() {
    let ((site, _), far) = (cluster::<1>(""), tempfile::tempdir().unwrap());
    let private = far.path().join("private.json");
    fs::write(&private, "{}").unwrap();
    let schema = file(&site, "a.json", json!({ "$ref": private }).to_string());
    assert!(refusal(&site, &format!("schema add a {schema}"), "").contains("--include"));
    site.ok(&format!("schema add a {schema} --include {} --timeout 60", far.path().display()));
}

#[test]
fn an_id_that_readers_would_take_for_another_is_not_written() {
    let (site, [web]) = cluster::<1>("");
    assert_eq!(web.add(&site, "a-value", &avro("a")), web.add(&site, ":.eu:b-value", &avro("b")));
    let words = "c --schema latest --subject :.eu:b-value";
    assert!(refusal(&site, &format!("produce {words}"), "{\"b\":1}\n").contains("--id-in header"));
    site.produce(&format!("{words} --id-in header"), "{\"b\":1}\n");
    assert_eq!(site.ok("consume c --decode"), "{\"b\":1}\n");

    site.ok("schema alter other-name --set alias=:.eu:b-value");
    for words in ["b --subject a-value", "c --subject other-name"] {
        assert!(refusal(&site, &format!("produce {words} --schema latest"), "").contains("--id-in header"), "{words}");
    }
    site.ok("schema alter d-value --set alias=:.eu:b-value");
    site.produce("d --schema latest", "{\"b\":1}\n");
    assert_eq!(site.ok("consume d --decode"), "{\"b\":1}\n");
}

#[test]
fn a_record_whose_schema_is_gone_is_not_read_with_that_of_another_context() {
    let (site, [web]) = cluster::<1>("");
    assert_eq!(web.add(&site, "Order", &avro("a")), web.add(&site, ":.us:t-value", &avro("b")));
    site.produce("t --schema latest --subject :.us:t-value", "{\"b\":1}\n");
    site.ok("schema delete :.us:t-value --permanent --yes --timeout 60");
    for place in [String::new(), format!("--registry {}", web.url())] {
        let output = site.run(&format!("consume t --decode {place}"), "");
        assert_eq!(output.stdout, b"\0\0\0\0\x01\x02\n", "{place}");
        assert!(String::from_utf8(output.stderr).unwrap().contains("Schema 1 not found"));
    }
}

#[test]
fn a_check_at_a_url_says_no_where_add_is_refused() {
    let (site, [web]) = cluster::<1>("");
    web.add(&site, "ref", &avro("a"));
    for words in ["delete ref --yes", "alter closed --mode READONLY", "alter other-name --set alias=closed"] {
        site.ok(&format!("schema {words} --registry {}", web.url()));
    }
    let (list, int) = (file(&site, "list.avsc", r#"{"type":"array","items":"A"}"#), file(&site, "int.avsc", "\"int\""));
    for (words, why) in
        [(format!("w {list} --reference A=ref:1"), "is deleted"), (format!("other-name {int}"), "READONLY")]
    {
        for command in ["check", "add"] {
            let said = refusal(&site, &format!("schema {command} {words} --registry {}", web.url()), "");
            assert!(said.contains(why), "{said}");
        }
    }
}

#[test]
fn a_proxy_without_a_registry_behind_it_is_passed_over() {
    let ((site, [web]), proxy) = (cluster::<1>(""), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    web.add(&site, "orders-value", &avro("a"));
    let words = format!("schema list --timeout 60 --registry http://{},{}", proxy.local_addr().unwrap(), web.url());
    std::thread::spawn(move || {
        for mut stream in proxy.incoming().flatten() {
            _ = stream.read(&mut [0; 4096]);
            _ = stream.write_all(b"HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
        }
    });
    assert!(site.ok(&words).contains("orders-value"));
}

#[test]
fn a_registry_that_takes_connections_and_says_nothing_is_passed_over() {
    let ((site, [web]), silent) = (cluster::<1>(""), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    web.add(&site, "orders-value", &avro("a"));
    let words = format!("schema list --timeout 4 --registry http://{},{}", silent.local_addr().unwrap(), web.url());
    site.until(|| String::from_utf8(site.run(&words, "").stdout).unwrap().find("orders-value"));
}

/// Passes requests on to a registry, and returns its own URL. `judge` may change the method and address of each, or
/// refuse it with an error code.
fn proxy(web: Web, mut judge: impl FnMut(String) -> Result<String, u32> + Send + 'static) -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut reader = io::BufReader::new(&stream);
            let head = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
            let head = head.collect::<Vec<_>>();
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            let body = serde_json::from_reader(reader.take(length.unwrap_or(0))).unwrap_or_default();
            let (status, body) = match judge(head[0].trim_end_matches(" HTTP/1.1").to_owned()) {
                Ok(line) => web.send(&line, "Confluent-Accept-Unknown-Properties: true\r\n", &body),
                Err(code) => ((code / 100) as u16, json!({ "error_code": code, "message": "Not now." }).to_string()),
            };
            _ = write!(
                &stream,
                "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            );
        }
    });
    url
}

#[test]
fn no_new_schema_takes_an_id_of_an_import_that_was_given_up() {
    let (site, [web]) = cluster::<1>("");
    let one = |subject, id| json!({ "subject": subject, "version": 1, "id": id, "schema": avro(&format!("f{id}"))["schema"] });
    let export = json!({ "schemas": [one("a", 1), one("b", 2), one(":.eu:c", 7)], "max_ids": { "": 2 } }).to_string();
    for (parameter, advice) in [("ignored", "are not reserved"), ("maxId", "are reserved")] {
        let url = proxy(web, move |line| match line.starts_with("POST /subjects/b/") {
            true => Err(42205),
            false => Ok(line.replace("maxId", parameter)),
        });
        let said = refusal(&site, &format!("schema import - --timeout 60 --registry {url}"), &export);
        assert!(said.contains(advice) && !said.contains("\\n"), "{said}");
    }
    site.ok("schema alter --global --mode READWRITE --timeout 60");
    site.ok("schema alter :.eu: --mode READWRITE --timeout 60");
    assert_eq!(web.add(&site, "new", &avro("x"))["id"], 3);
    assert_eq!(web.add(&site, ":.eu:new", &avro("x"))["id"], 8);
    succeeds(&site.line("schema import - --timeout 60"), &export);
    assert_eq!(web.get("/subjects/b/versions/1")["id"], 2);
}

#[test]
fn a_request_is_sent_again_while_the_topic_is_away_but_a_delete_is_not() {
    let ((site, [web]), mut seen) = (cluster::<1>(""), Vec::new());
    let url = proxy(web, move |line| match seen.contains(&line) {
        true => Ok(line),
        false => {
            seen.push(line);
            Err(50001 + seen.len() as u32 % 2)
        }
    });
    let path = file(&site, "int.avsc", "\"int\"");
    assert_eq!(site.ok(&format!("schema add a {path} --timeout 60 --registry {url}")), "a has version 1, ID 1.\n");
    assert!(refusal(&site, &format!("schema delete a --yes --timeout 60 --registry {url}"), "").contains("not now"));
    assert_eq!(web.get("/subjects"), json!(["a"]));
}

#[test]
fn an_export_asks_only_for_the_settings_that_exist() {
    let ((site, [web]), (sender, lines)) = (cluster::<1>(""), mpsc::channel());
    web.add(&site, "usual", &avro("a"));
    site.ok("schema alter strict --level FULL --timeout 60");
    let url = proxy(web, move |line| sender.send(line.clone()).map(|()| line).map_err(|_| 50003));
    assert_eq!(site.ok(&format!("schema export --timeout 60 --registry {url}")), site.ok("schema export"));
    assert_eq!(lines.try_iter().find(|line| line.contains("usual")), None);
}

#[test]
fn the_json_of_avro_is_read_only_if_the_user_names_it() {
    let (site, [web]) = cluster::<1>("");
    let decimal = json!({ "type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2 });
    let fields = json!([{ "name": "b", "type": "bytes" }, { "name": "d", "type": decimal }]);
    let record = json!({ "type": "record", "name": "R", "fields": fields });
    web.add(&site, "t-value", &json!({ "schema": record.to_string() }));
    web.add(&site, "t-key", &json!({ "schema": decimal.to_string() }));
    web.add(&site, "json-value", &json!({ "schemaType": "JSON", "schema": "{}" }));
    let line = "{\"b\": \"test\", \"d\": \"2\"}\n";
    site.produce("t --schema latest --avro-json", line);
    for words in ["t", "t --input json --avro-json", "json --avro-json"] {
        let said = refusal(&site, &format!("produce {words} --schema latest"), line);
        assert!(said.contains("--avro-json"), "{said}");
    }
    let said = refusal(&site, "produce t --schema latest --key-schema latest --key 2 --avro-json", line);
    assert!(said.contains("the key does not match"), "{said}");
    assert_eq!(site.ok("consume t --decode"), "{\"b\":\"dGVzdA==\",\"d\":0.50}\n");
}

#[test]
fn an_empty_line_that_makes_no_record_does_not_count_as_written() {
    let (site, [web]) = cluster::<1>("");
    web.add(&site, "t-value", &avro("a"));
    let output = site.run("produce t --schema latest --timeout 60 -o json", "{\"a\":1}\n\n\n{\"a\":2}\nx\n");
    let progress = serde_json::from_slice::<Value>(&output.stdout).unwrap();
    assert_eq!(progress["skip_written"], "4");
    let said = refusal(&site, "produce t --schema latest --timeout 60", "{\"a\":1}\n\n\n{\"a\":2}\nx\n");
    assert!(said.contains("written      lines 1,4\n"), "{said}");
}

#[test]
fn a_reference_that_is_a_url_is_refused_as_one() {
    let (site, _) = cluster::<1>("");
    file(&site, "x.json", "{}");
    let schema = file(&site, "a.json", json!({ "$ref": "file://x.json" }).to_string());
    assert!(
        refusal(&site, &format!("schema add a {schema} --timeout 60"), "")
            .contains("is a URL that Milena does not fetch")
    );
}

#[test]
fn a_hint_leads_to_the_registry_that_was_named() {
    let (site, [web]) = cluster::<1>("");
    let (url, other) = (web.url(), "MILENA_BOOTSTRAP_SERVER=127.0.0.1:1 milena schema");
    let named = format!("--timeout 60 --registry {}", url.replace("//", "//ann:sesame@"));
    let said = succeeds(&format!("{other} list {named}"), "");
    assert!(said.contains(&format!("FILE --registry {url}`")), "{said}");
    let said = String::from_utf8(run(&format!("{other} describe absent {named}"), "").stderr).unwrap();
    assert!(said.starts_with("error: ") && !said.contains("127.0.0.1:1 "), "{said}");
    let said = succeeds(&format!("{other} import - {named}"), r#"{"schemas":[],"modes":{"":"READONLY"}}"#);
    assert!(!said.contains("sesame"), "{said}");
    succeeds(said.split('`').nth(1).unwrap(), "");
    assert_eq!(site.until(|| Some(web.get("/mode")).filter(is_final))["mode"], "READWRITE");
}

#[test]
fn an_import_that_is_interrupted_says_how_to_go_on() {
    let ((site, [web]), (sender, reached), (_release, held)) =
        (cluster::<1>(""), mpsc::channel(), mpsc::channel::<()>());
    let url = proxy(web, move |line| {
        if line.starts_with("POST /subjects/") {
            _ = (sender.send(()), held.recv());
        }
        Ok(line)
    });
    let path = file(&site, "all.json", r#"[{"subject":"a","version":1,"id":1,"schema":"\"int\""}]"#);
    let line = format!("exec {}", site.line(&format!("schema import {path} --timeout 600 --registry {url}")));
    let import = shell(&line).stderr(Stdio::piped()).spawn().unwrap();
    reached.recv_timeout(Duration::from_secs(120)).unwrap();
    succeeds(&format!("kill {}", import.id()), "");
    let output = import.wait_with_output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(1) && said.contains("are reserved"), "{said}");
    assert!(said.contains(&format!("--mode READWRITE --registry {url}`")), "{said}");
}

#[test]
fn a_node_that_cannot_read_the_topic_exports_its_memory_only_on_demand() {
    let (mut site, [web]) = cluster::<1>("");
    site.add(2, BROKER, "");
    site.wait_for_brokers(2);
    site.create("_schemas", "--replica-assignment 2 -c cleanup.policy=compact");
    web.add(&site, "a", &avro("a"));
    // With these settings, memory has an answer to each request of an export.
    site.ok("schema alter --global --level FULL --mode READWRITE --timeout 60");
    let export = format!("schema export --registry {}", web.url());
    let whole = site.ok(&format!("{export} --timeout 60"));
    site.kill(2);
    site.until(|| refusal(&site, &format!("{export} --timeout 5"), "").find("--from-memory"));
    let output = site.run(&format!("{export} --from-memory --timeout 60"), "");
    assert_eq!(String::from_utf8(output.stdout).unwrap(), whole);
    assert!(String::from_utf8(output.stderr).unwrap().contains("the memory of one node"));
}

#[test]
fn an_old_version_that_is_added_again_does_not_become_the_latest() {
    let (site, _) = cluster::<1>("");
    let add = |schema| succeeds(&site.line("schema add a - --format avro --timeout 60"), schema);
    let said = [r#""int""#, r#""long""#, r#""long""#, r#""int""#].map(add);
    assert_eq!(said.map(|said| said.contains("is still the latest")), [false, false, false, true]);
}

#[test]
fn a_reference_names_the_subject_behind_an_alias() {
    let (site, [web]) = cluster::<1>("");
    web.add(&site, "old", &avro("a"));
    web.add(&site, "new", &avro("b"));
    site.ok("schema alter old --set alias=new");
    let list = file(&site, "list.avsc", r#"{"type":"array","items":"A"}"#);
    site.ok(&format!("schema add t-value {list} --reference A=old"));
    site.produce("t --schema latest", "[{\"b\":1}]\n");
    assert_eq!(site.ok("consume t --decode"), "[{\"b\":1}]\n");
    site.ok("schema alter far --set alias=:.us:far");
    assert!(refusal(&site, &format!("schema add far {list} --reference A=new"), "").contains("; specify that subject"));
}

#[test]
fn a_context_in_the_url_counts_like_one_in_the_subject() {
    let (site, [web]) = cluster::<1>("");
    web.add(&site, ":.k:new", &avro("b"));
    site.ok("schema alter :.k:old --set alias=new");
    site.ok("schema alter :.k:list --set alias=:.k:lists");
    let list = file(&site, "list.avsc", r#"{"type":"array","items":"A"}"#);
    for action in ["check", "add"] {
        site.ok(&format!("schema {action} list {list} --reference A=old --registry {}/contexts/.k", web.url()));
    }
    assert_eq!(web.get("/subjects/:.k:lists/versions/1")["references"][0]["subject"], "new");
}

#[test]
fn describe_names_the_dependants_of_all_contexts_and_no_others() {
    let (site, [web]) = cluster::<1>("");
    let list = |subject: &str| {
        let references = [json!({ "name": "A", "subject": subject, "version": 1 })];
        json!({ "schema": r#"{"type":"array","items":"A"}"#, "references": references })
    };
    web.add(&site, ":.eu:part", &avro("a"));
    // Its id is that of part.
    assert_eq!(web.add(&site, ":.us:far", &list(":.eu:part"))["id"], 1);
    web.add(&site, ":.eu:near", &list("part"));
    let said = site.ok("schema describe :.eu:part");
    assert!(said.contains("used by    :.eu:near version 1, :.us:far version 1\n"), "{said}");
}

#[test]
fn a_reset_works_whichever_mode_would_refuse_it() {
    let (site, [web]) = cluster::<1>("");
    site.ok("schema alter closed --level FULL --mode READONLY");
    site.ok("schema alter closed --reset");
    site.ok("schema alter open --set alias=:.:other --mode READWRITE");
    site.ok("schema alter --global --mode READONLY");
    site.ok("schema alter open --reset");
    assert_eq!(web.get("/subjects?settingsOnly=true"), json!([]));
}

#[test]
fn a_context_in_the_url_does_not_capture_the_subjects_of_others() {
    let (site, [web]) = cluster::<1>("");
    let within = format!("--registry {}/contexts/.k", web.url());
    let list = file(&site, "list.avsc", r#"{"type":"array","items":"A"}"#);
    for name in ["part", "gone"] {
        web.add(&site, name, &avro("x"));
        web.add(&site, &format!(":.k:{name}"), &avro("y"));
    }
    site.ok(&format!("schema delete :.:gone --permanent --yes {within}"));
    assert_eq!(web.get("/subjects"), json!([":.k:gone", ":.k:part", "part"]));
    site.ok(&format!("schema add t-value {list} --reference A=:.:part {within}"));
    site.produce(&format!("t --schema latest {within}"), "[{\"x\":5}]\n");
    assert_eq!(site.ok(&format!("consume t --decode {within}")), "[{\"x\":5}]\n");
    assert!(site.ok(&format!("schema describe --id 1 --schema-only {within}")).contains("\"y\""));
    assert_eq!(site.ok(&format!("schema list {within}")).matches(":.k:").count(), 3);
    for words in ["export", "alter --global --mode READONLY"] {
        assert!(refusal(&site, &format!("schema {words} {within}"), "").contains("whole registry"));
    }
}

#[test]
fn an_import_that_a_mode_would_stop_or_that_could_lose_one_changes_nothing() {
    let (site, [web]) = cluster::<1>("");
    web.add(&site, ":.eu:a", &avro("a"));
    let export = site.ok("schema export");
    site.ok("schema delete :.eu:a --yes");
    for (scope, mode) in [(":.eu:", "READONLY"), (":.eu:a", "READWRITE")] {
        site.ok(&format!("schema alter {scope} --mode {mode}"));
        let said = refusal(&site, &format!("schema import - --registry {}", web.url()), &export);
        assert!(said.contains("no changes were made") && said.contains(mode), "{said}");
        assert_eq!(web.get("/mode")["mode"], "READWRITE");
        site.ok(&format!("schema alter {scope} --reset"));
    }
}

#[test]
fn a_reset_that_is_refused_leaves_the_lock_and_the_level() {
    let (site, [web]) = cluster::<1>("");
    web.add(&site, "a", &avro("a"));
    web.add(&site, ":.eu:t", &avro("b"));
    site.ok("schema alter a --level FULL --mode READONLY");
    for (more, global) in [
        ("--level FUL", "READWRITE"),
        ("--set normalise=true", "READWRITE"),
        ("--set validateFields=true", "READWRITE"),
        ("--set compatibilityPolicy=LENIANT", "READWRITE"),
        ("--set alias=:.eu:t", "READWRITE"),
        ("", "READONLY"),
    ] {
        site.ok(&format!("schema alter --global --mode {global}"));
        refusal(&site, format!("schema alter a --reset --registry {} {more}", web.url()).trim_end(), "");
        assert_eq!([&web.get("/mode/a")["mode"], &web.get("/config/a")["compatibilityLevel"]], ["READONLY", "FULL"]);
    }
}

#[test]
fn large_polls_are_decoded_in_order_around_undecodable_records() {
    let (site, [web]) = cluster::<1>("");
    let id = web.add(&site, "t-value", &json!({ "schemaType": "JSON", "schema": "{}" }))["id"].clone();
    assert_eq!(id, 1);
    site.create("t", "");
    let is_broken = |offset: &usize| [100, 2500, 3999].contains(offset);
    let payload = |offset: usize| if is_broken(&offset) { "{".to_owned() } else { format!("[{offset}]") };
    let input = (0..4000).map(|offset| format!("\0\0\0\0\x01{}\n", payload(offset))).collect::<String>();
    assert!(site.run("produce t", &input).status.success());

    let output = site.run("consume t --decode", "");
    let frame = |offset| if is_broken(&offset) { "\0\0\0\0\x01" } else { "" };
    let expected = (0..4000).map(|offset| format!("{}{}\n", frame(offset), payload(offset))).collect::<String>();
    assert!(output.stdout == expected.as_bytes(), "{}", String::from_utf8_lossy(&output.stdout));
    let warnings = String::from_utf8(output.stderr).unwrap();
    let offsets = warnings.split("at offset ").skip(1).map(|rest| rest.split(' ').next().unwrap()).collect::<Vec<_>>();
    assert_eq!(offsets, ["100", "2500", "3999"], "{warnings}");
    assert_eq!(site.ok("consume t --decode --max-records 3000").lines().count(), 3000);
}
