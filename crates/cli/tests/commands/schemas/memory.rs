//! Every route of the web listener, on a node with limited memory. The table is `memory/requests.txt`.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

use testkit::ports::free_port;

use super::{COMBINED, Site, Web};

mod inputs;
mod routes;

/// The node aborts beyond this much allocated memory.
const CAP_MIB: usize = 1200;

/// The budget, the idle node, and what the allocator keeps.
const PEAK_MIB_MAX: usize = 700;

/// 4 MiB, and one more record.
const RESPONSE_BYTES_MAX: usize = 10 << 20;

fn rows() -> impl Iterator<Item = [&'static str; 4]> {
    let lines = include_str!("memory/requests.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| {
        let mut cells = line.split('|').map(str::trim);
        [(); 4].map(|()| cells.next().unwrap_or_default())
    })
}

fn request(line: &str, input: &str) -> Vec<u8> {
    let (header, body) = inputs::request(input);
    let head = format!("{line} HTTP/1.0\r\nHost: localhost\r\nOrigin: http://localhost\r\n{header}");
    format!("{head}Content-Length: {}\r\n\r\n{body}", body.len()).into_bytes()
}

fn capped_node() -> (Site, Web) {
    let (mut site, web) = (Site::new(&[1]), Web(free_port()));
    let configs = "milena.web.anonymous=pages,records,changes,schemas,schema-changes\n\
                   offsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1";
    site.configure(1, COMBINED, &format!("milena.web.listener=127.0.0.1:{}\n{configs}", web.0));
    site.format(1, "");
    site.start_by(1, &format!("sh -c 'ulimit -d {} && exec {}'", CAP_MIB << 10, site.server_command(1)));
    site.wait_for_brokers(1);
    (site, web)
}

#[track_caller]
fn check_peak(site: &Site, after: &str) {
    let status = std::fs::read_to_string(format!("/proc/{}/status", site.pid(1))).unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim_end_matches("kB").trim().parse().ok());
    let kib: usize = peak.unwrap_or_else(|| panic!("{after}: the node has died: {}", site.log(1)));
    println!("{} MiB after {after}", kib >> 10);
    assert!(kib >> 10 <= PEAK_MIB_MAX, "{after}: the node has used {} MiB", kib >> 10);
}

#[test]
fn every_route_has_a_row() {
    let mut routes = routes::all();
    for [line, ..] in rows().filter(|[line, ..]| !line.contains("/contexts/")) {
        assert!(routes.iter().any(|route| routes::matches(route, line)), "routes.rs does not find the route of {line}");
    }
    routes.retain(|route| !rows().any(|[line, ..]| routes::matches(route, line)));
    assert!(routes.is_empty(), "add the most expensive request for these routes to requests.txt: {routes:?}");
}

#[test]
fn no_route_exceeds_the_memory_budget() {
    let (site, web) = capped_node();
    inputs::store(&site, web);
    site.ok("consume spaces --group g -n 1 --format %o");
    let mut wrong = Vec::new();
    for [line, input, status, text] in rows() {
        let response = web.exchange(&request(line, input)).unwrap_or_default();
        check_peak(&site, &format!("{line} {input}"));
        if response.get(9..12) != Some(status) || !response.contains(text) || response.len() > RESPONSE_BYTES_MAX {
            let end = &response[response.floor_char_boundary(response.len().saturating_sub(300))..];
            wrong.push(format!("{line} {input}: {:?}, {} bytes, ending in {end}", response.get(9..12), response.len()));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn concurrent_requests_share_the_budget_and_small_ones_still_pass() {
    let (site, web) = capped_node();
    site.create("large", "--partitions 1");
    inputs::store_large_record(&site);
    let download = request("GET /console/record/download?topic=large&partition=0&offset=0", "-");
    let send = || {
        let mut stream = TcpStream::connect(("127.0.0.1", web.0)).unwrap();
        stream.write_all(&download).unwrap();
        stream
    };
    // Of a successful response, the client reads only the status, so the rest stays in the node's memory.
    let rejection = |stream: &mut TcpStream| {
        let (mut status, mut rest) = ([0; 12], String::new());
        stream.read_exact(&mut status).unwrap();
        (!status.ends_with(b"200")).then(|| {
            stream.read_to_string(&mut rest).unwrap();
            assert!(status.ends_with(b"503"), "{rest}");
            rest
        })
    };
    // On a slow machine, any of these can time out instead, or all can run out of budget together.
    let mut clients: Vec<_> = (0..24).map(|_| send()).collect();
    clients.retain_mut(|stream| rejection(stream).is_none());
    site.until(|| {
        let mut stream = send();
        let response = rejection(&mut stream);
        clients.extend(response.is_none().then_some(stream));
        assert!(clients.len() < 24, "the budget has no effect");
        response.filter(|response| response.contains("retry-after: 1") && !clients.is_empty())
    });
    assert_eq!(web.add(&site, "small", &super::avro("a"))["id"], 1);
    check_peak(&site, "concurrent downloads");
    drop(clients);
    site.until(|| web.exchange(&download).ok().filter(|response| response.get(9..12) == Some("200")));
}
