//! The fuzzer's targets, one module each. They must accept any bytes.
//!
//! `cargo xtask explore` builds them with libFuzzer, provides seeds and runs them. A plain test runs them on their
//! seeds only. A target fails if it panics; each module lists its additional requirements. Decoding has a memory
//! budget, so that a short message cannot use much memory: see [`decoding`].

pub mod batches;
pub mod compression;
pub mod frames;
pub mod jaas;
pub mod logins;
pub mod mapping;
pub mod messages;
pub mod schemas;
pub mod stores;
pub mod telemetry;

use allocation_counter::measure;

/// A target of the fuzzer.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The name of its module and of its program.
    pub name: &'static str,
    /// Generates the inputs that the fuzzer begins with.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Tries one input.
    pub run: fn(&[u8]),
}

/// All targets.
pub const TARGETS: &[Target] = &[
    Target { name: "batches", seeds: batches::seeds, run: batches::run },
    Target { name: "compression", seeds: compression::seeds, run: compression::run },
    Target { name: "frames", seeds: frames::seeds, run: frames::run },
    Target { name: "jaas", seeds: jaas::seeds, run: jaas::run },
    Target { name: "logins", seeds: logins::seeds, run: logins::run },
    Target { name: "mapping", seeds: mapping::seeds, run: mapping::run },
    Target { name: "messages", seeds: messages::seeds, run: messages::run },
    Target { name: "schemas", seeds: schemas::seeds, run: schemas::run },
    Target { name: "stores", seeds: stores::seeds, run: stores::run },
    Target { name: "telemetry", seeds: telemetry::seeds, run: telemetry::run },
];

/// Runs `decode`, which may allocate 64 times the size of its `input`, plus 64 KiB.
///
/// # Panics
/// Panics if `decode` allocates more in total.
pub fn decoding<T>(what: &str, input: usize, decode: impl FnOnce() -> T) -> T {
    let mut decoded = None;
    let asked = measure(|| decoded = Some(decode())).bytes_total;
    let allowed = 64 * (input as u64 + 1024);
    assert!(asked <= allowed, "{what}: {input} bytes ask for {asked} bytes of memory, and {allowed} are allowed");
    decoded.expect("it has run")
}

#[test]
fn each_target_accepts_its_seeds() {
    for Target { name, seeds, run } in TARGETS {
        let seeds = seeds();
        assert!(!seeds.is_empty(), "{name} has no seeds");
        println!("{name}: {} seeds", seeds.len());
        seeds.iter().for_each(|seed| run(seed));
    }
}
