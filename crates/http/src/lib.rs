//! HTTP/1.1 for the node's metrics and health checks, and for the console. hyper reads and writes the protocol.
//!
//! A listener decides which connections it admits, and hands each to [`exchange`], with or without TLS.
//!
//! - `connection`: serves a connection, and limits the time and memory that a client can take.
//! - `request`, `response`: what a page sees, and what it returns.
//! - `io`: lets hyper use a stream of tokio.
//! - [`metrics`]: writes metrics for Prometheus.

mod connection;
mod io;
pub mod metrics;
mod request;
mod response;

pub use connection::{CLIENT_TIMEOUT, ExchangeError, exchange};
pub use request::Request;
pub use response::{Body, Response, Status};
