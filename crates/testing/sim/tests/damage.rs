//! Any file of a node's directory, damaged: see `milena_sim::damage`.

use milena_sim::{Harmed, damage};

/// `HARM='<from>..<to> <times>'` runs another campaign.
#[test]
fn a_node_with_a_damaged_file_starts_with_what_it_had_or_says_what_it_cannot_use() {
    let wanted = std::env::var("HARM").ok();
    let wanted = wanted.as_deref().map_or(("0..4", "2"), |wanted| wanted.split_once(' ').expect("seeds and times"));
    let (from, to) = wanted.0.split_once("..").expect("seeds");
    let mut harmed = Harmed::default();
    for seed in from.parse().unwrap()..to.parse().unwrap() {
        damage(seed, wanted.1.parse().unwrap(), &mut harmed).unwrap_or_else(|error| panic!("{error}"));
    }
    println!("{harmed}");
    for file in
        ["meta.properties", "bootstrap.checkpoint", "metadata quorum-state", "metadata *.log", "metadata *.checkpoint"]
    {
        assert!(harmed.0.contains_key(file), "{file} was never damaged");
    }
}
