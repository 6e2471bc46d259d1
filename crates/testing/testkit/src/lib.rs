//! Starts Milena and Apache Kafka nodes for command tests, conformance checks and benchmarks.
//!
//! A [`cluster::Cluster`] configures and formats several nodes, a [`node::Node`] starts, stops and kills one, and
//! [`dev`] runs `milena dev`. No process outlives its handle, and a test that panics prints the logs of its nodes.
//!
//! This crate depends on no product crate, so that a bug in the product cannot hide itself from its tests.

pub mod cache;
pub mod certificates;
pub mod cluster;
pub mod dev;
pub mod kafka;
pub mod logins;
pub mod maven;
pub mod node;
mod platform;
pub mod ports;
pub mod process;
pub mod wait;
pub mod wire;
