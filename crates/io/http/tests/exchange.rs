//! What clients get from a connection, also if they are slow or send nonsense. The clock is simulated.

use std::time::Duration;

use milena_http::{Body, CLIENT_TIMEOUT, ExchangeError, Request, Response, Status, exchange};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex},
    sync::mpsc,
    task::{JoinHandle, yield_now},
    time::{Instant, sleep, timeout},
};

/// How many bytes can be on their way in each direction.
const WINDOW: usize = 64 * 1024;

const SECOND: Duration = Duration::from_secs(1);

struct Client {
    stream: DuplexStream,
    /// The parts of the page `/stream`.
    source: mpsc::Sender<milena_http::Bytes>,
    served: JoinHandle<Result<(), ExchangeError>>,
}

impl Client {
    async fn sends(text: &str) -> Self {
        let ((mut stream, server), (source, parts)) = (duplex(WINDOW), mpsc::channel(1));
        let page = |request: Request| async move {
            match request.path.as_str() {
                "/health" => ok(),
                "/large" => Response::text(Status::Ok, "x".repeat(100 * WINDOW)),
                "/stream" => Response { body: Body::Streamed(parts), ..Response::text(Status::Ok, "") },
                "/go" => Response { headers: vec![("location", request.get("to").into())], ..ok() },
                "/echo" => Response::text(Status::Ok, request.get("text").to_owned() + &request.accept),
                "/slow" => {
                    sleep(3 * CLIENT_TIMEOUT).await;
                    ok()
                }
                _ => Response::text(Status::NotFound, request.path + &request.accept),
            }
        };
        stream.write_all(text.as_bytes()).await.unwrap();
        Self { stream, source, served: tokio::spawn(exchange(server, page)) }
    }

    /// All that the server sends until it closes the connection.
    async fn response(&mut self) -> String {
        let mut response = String::new();
        timeout(10 * CLIENT_TIMEOUT, self.stream.read_to_string(&mut response)).await.expect("an end").unwrap();
        response
    }

    async fn end(self) -> Result<(), ExchangeError> {
        timeout(2 * CLIENT_TIMEOUT, self.served).await.expect("an end").unwrap()
    }
}

fn ok() -> Response {
    Response::text(Status::Ok, "ok\n")
}

async fn check(request: &str, status: &str, body: &str) {
    let response = Client::sends(request).await.response().await;
    let (head, text) = response.split_once("\r\n\r\n").expect("a head and a body");
    assert_eq!((&head[9..12], text), (status, body), "{request:.80}");
}

#[tokio::test(start_paused = true)]
async fn a_page_is_found_by_its_path() {
    check("GET /health HTTP/1.1\r\nHost: a\r\n\r\n", "200", "ok\n").await;
    check("GET /health?from=probe HTTP/1.0\r\n\r\n", "200", "ok\n").await;
    check("GET http://a:80/health HTTP/1.1\r\n\r\n", "200", "ok\n").await;
    check("GET /healthy HTTP/1.1\r\n\r\n", "404", "/healthy").await;
    check("GET / HTTP/1.1\r\naccept: a\r\nHost: a\r\nAccept: b\r\n\r\n", "404", "/a,b").await;
}

#[tokio::test(start_paused = true)]
async fn a_query_may_have_any_character_as_it_was_typed() {
    for character in ('!'..='~').chain(['ü']).filter(|character| !"#&+".contains(*character)) {
        let request = format!("GET /echo?text={character} HTTP/1.1\r\nAccept: \"<>\r\n\r\n");
        check(&request, "200", &format!("{character}\"<>")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn head_has_the_length_of_the_page_and_no_text() {
    let response = Client::sends("HEAD /health HTTP/1.1\r\n\r\n").await.response().await;
    assert!(response.contains("\r\ncontent-length: 3\r\n") && response.ends_with("\r\n\r\n"), "{response}");
    check("HEAD /stream HTTP/1.1\r\n\r\n", "200", "").await;
}

#[tokio::test(start_paused = true)]
async fn what_is_no_request_for_a_page_is_refused() {
    for body in ["", "content-length: 99999999999\r\nexpect: 100-continue\r\n", "transfer-encoding: chunked\r\n"] {
        check(&format!("POST /health HTTP/1.1\r\n{body}\r\n"), "405", "method not allowed: pages are read-only\n")
            .await;
    }
    check("\0\0\0\x12\0\x12\0\0", "400", "invalid HTTP method parsed\n").await;
    check("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "400", "invalid HTTP version parsed (found HTTP2 preface)\n").await;
}

#[tokio::test(start_paused = true)]
async fn the_head_of_a_request_may_arrive_in_parts_but_has_a_limit() {
    let mut client = Client::sends("GET /health HTTP/1.1\r\n").await;
    for part in [&format!("Cookie: {}\r\n", "a".repeat(15 * 1024)), "\r\n"] {
        yield_now().await;
        client.stream.write_all(part.as_bytes()).await.unwrap();
    }
    assert!(client.response().await.ends_with("\r\n\r\nok\n"));
    let refusal = "the request headers are too large\n";
    check(&format!("GET /health HTTP/1.1\r\nHost: {}", "a".repeat(16 * 1024)), "431", refusal).await;
    check(&format!("GET /health HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(101)), "431", refusal).await;
}

#[tokio::test(start_paused = true)]
async fn no_connection_stays_open_after_its_answer() {
    let began = Instant::now();
    check(&"GET /health HTTP/1.1\r\nConnection: keep-alive\r\n\r\n".repeat(2), "200", "ok\n").await;
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_probe_that_closes_its_end_gets_the_page_however_long_that_takes() {
    let mut client = Client::sends("GET /slow HTTP/1.1\r\n\r\n").await;
    client.stream.shutdown().await.unwrap();
    assert!(client.response().await.ends_with("\r\n\r\nok\n"));
}

#[tokio::test(start_paused = true)]
async fn a_request_that_trickles_in_gets_no_more_time_than_silence() {
    check("", "408", "the client sent no complete request in 30s\n").await;
    let (began, mut client) = (Instant::now(), Client::sends("GET /").await);
    while client.stream.write_all(b"a").await.is_ok() {
        assert!(began.elapsed() <= CLIENT_TIMEOUT + SECOND);
        sleep(SECOND).await;
    }
    assert!(client.response().await.starts_with("HTTP/1.1 408 "));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_reads_slowly_cannot_hold_a_page_in_memory() {
    let (began, mut client) = (Instant::now(), Client::sends("GET /large HTTP/1.1\r\n\r\n").await);
    while !client.served.is_finished() {
        assert!(began.elapsed() <= CLIENT_TIMEOUT + SECOND);
        _ = client.stream.read(&mut [0; 1024]).await.unwrap();
        sleep(SECOND).await;
    }
    assert!(matches!(client.end().await, Err(ExchangeError::SlowResponse)));
}

#[tokio::test(start_paused = true)]
async fn a_streamed_page_may_pause_and_arrives_in_chunks() {
    let mut client = Client::sends("GET /stream HTTP/1.1\r\n\r\n").await;
    for part in ["a", "", "bc"] {
        sleep(3 * CLIENT_TIMEOUT).await;
        client.source.send(part.into()).await.unwrap();
    }
    client.source = mpsc::channel(1).0;
    let response = client.response().await;
    assert!(response.ends_with("\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\n\r\n"), "{response}");
}

#[tokio::test(start_paused = true)]
async fn the_source_of_a_quiet_page_stops_when_its_reader_leaves() {
    for more in ["", "GET /next"] {
        let mut client = Client::sends(&format!("GET /stream HTTP/1.1\r\n\r\n{more}")).await;
        _ = client.stream.read(&mut [0; 1024]).await.unwrap();
        drop(client.stream);
        timeout(SECOND, client.source.closed()).await.expect("it stops");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unread_streamed_page_takes_little_memory_and_ends() {
    let (client, mut sent) = (Client::sends("GET /stream HTTP/1.1\r\n\r\n").await, 0);
    while timeout(2 * CLIENT_TIMEOUT, client.source.send("x".repeat(4096).into())).await.expect("an end").is_ok() {
        sent += 4096;
        assert!(sent < 2 * WINDOW);
    }
    assert!(matches!(client.end().await, Err(ExchangeError::SlowResponse)));
}

#[tokio::test(start_paused = true)]
async fn the_value_of_a_header_cannot_add_another_header() {
    let response = Client::sends("GET /go?to=a%0D%0Aset-cookie:+b HTTP/1.1\r\n\r\n").await.response().await;
    assert!(!response.contains("set-cookie"), "{response}");
}
