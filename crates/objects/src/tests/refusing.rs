//! What happens if the store refuses. The store is a thread on 127.0.0.1 that speaks as much of S3 as this needs.

use std::{
    io::{BufRead, BufReader, IoSlice, Read, Write},
    net::TcpListener,
    path::Path,
    sync::Arc,
};

use object_store::{RetryConfig, aws::AmazonS3Builder};
use parking_lot::Mutex;
use storage::disk::{Disk, Open};

use super::CACHED_MAX;
use crate::ObjectDisk;

const SECRET: &str = "very-secret";

/// Answers each request with a status and a body, which `answer` chooses by its first line. Returns the disk, and the
/// first lines of all requests.
fn store(answer: fn(&str) -> (u16, &'static str)) -> (ObjectDisk, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let seen = Arc::new(Mutex::new(Vec::new()));
    let requests = Arc::clone(&seen);
    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            let mut reader = BufReader::new(&stream);
            let (mut first, mut body_len) = (String::new(), 0);
            _ = reader.read_line(&mut first);
            loop {
                let mut line = String::new();
                if reader.read_line(&mut line).unwrap_or(0) <= 2 {
                    break;
                }
                if let Some(len) = line.to_lowercase().strip_prefix("content-length:") {
                    body_len = len.trim().parse().unwrap();
                }
            }
            _ = std::io::copy(&mut reader.take(body_len), &mut std::io::sink());
            let (status, body) = answer(&first);
            requests.lock().push(first);
            let len = body.len();
            _ = write!(&stream, "HTTP/1.1 {status} .\r\ncontent-length: {len}\r\nconnection: close\r\n\r\n{body}");
        }
    });
    let store = AmazonS3Builder::new()
        .with_endpoint(endpoint)
        .with_allow_http(true)
        .with_access_key_id("key")
        .with_secret_access_key(SECRET)
        .with_bucket_name("bucket")
        .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
        .build()
        .unwrap();
    let disk = ObjectDisk::over(Arc::new(store), "s3://bucket", &std::env::temp_dir(), CACHED_MAX).unwrap();
    (disk, seen)
}

#[test]
fn an_error_names_the_object_and_the_reason_but_no_secret() {
    const REFUSED: &str = "<Error><Code>SignatureDoesNotMatch</Code><Message>The signature does not match.</Message>\
                           <StringToSign>AWS4 abc</StringToSign></Error>";
    let (disk, _) = store(|_| (403, REFUSED));
    let file = disk.open(Path::new("s3://bucket/a/b"), Open::Empty).unwrap();
    file.write_at(0, &mut [IoSlice::new(b"abc")]).unwrap();
    let error = file.sync().unwrap_err();
    assert_eq!(
        error.to_string(),
        "cannot write s3://bucket/a/b: the store refuses the credentials: The signature does not match"
    );
    assert!(!error.is_missing());
    assert!(!format!("{disk:?} {file:?} {error:?}").contains(SECRET));
}

#[test]
fn a_large_file_of_which_a_part_fails_leaves_nothing_behind() {
    const BEGUN: &str = "<InitiateMultipartUploadResult><Bucket>bucket</Bucket><Key>a</Key><UploadId>7</UploadId>\
                         </InitiateMultipartUploadResult>";
    let (disk, requests) = store(|first| match first.split(' ').next() {
        Some("POST") => (200, BEGUN),
        Some("DELETE") => (204, ""),
        _ if first.contains("partNumber=2") => (400, "<Error><Message>No.</Message></Error>"),
        _ => (200, ""),
    });
    let file = disk.open(Path::new("s3://bucket/a"), Open::Empty).unwrap();
    file.truncate(20 << 20).unwrap();
    file.sync().unwrap_err();
    let requests = requests.lock();
    let count = |what: &str| requests.iter().filter(|first| first.starts_with(what)).count();
    assert_eq!((count("POST"), count("DELETE /bucket/a?uploadId=7")), (1, 1), "{requests:?}");
}

#[test]
fn a_store_that_is_away_is_named_with_the_reason() {
    // Nothing listens on port 1.
    let store = AmazonS3Builder::new()
        .with_endpoint("http://127.0.0.1:1")
        .with_allow_http(true)
        .with_access_key_id("key")
        .with_secret_access_key(SECRET)
        .with_bucket_name("bucket")
        .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
        .build()
        .unwrap();
    let disk = ObjectDisk::over(Arc::new(store), "s3://bucket", &std::env::temp_dir(), CACHED_MAX).unwrap();
    let error = disk.open(Path::new("s3://bucket/a"), Open::Existing).unwrap_err();
    assert_eq!(error.to_string(), "cannot open s3://bucket/a: Connection refused (os error 111)");
    assert!(!error.is_missing());
}
