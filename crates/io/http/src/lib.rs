//! HTTP/1.1 for the node's metrics and health checks, the console and the schema registry. hyper reads and writes the
//! protocol.
//!
//! A listener decides which connections it admits, and hands each to [`exchange`] or [`converse`], with or without TLS.
//!
//! - `connection`: serves a connection, and limits the time and memory that a client can take.
//! - `request`, `response`: what a page sees, and what it returns.
//! - `percent`: encodes and decodes paths and queries.
//! - `io`: lets hyper use a stream of tokio.
//! - [`client`]: the other end, for schema registries and identity providers.
//! - [`metrics`]: writes metrics for Prometheus.

pub mod client;
mod connection;
mod io;
pub mod metrics;
mod percent;
mod request;
mod response;

pub use connection::{CLIENT_TIMEOUT, ExchangeError, converse, exchange};
pub use hyper::body::Bytes;
pub use percent::{decoded_segment, encoded, encoded_value};
pub use request::{Request, Upload, UploadError, fields, is_local_name};
pub use response::{Body, Response, Status};
