//! `dist` inherits the overrides that shorten the first `release` build, and must reset each of them.

use std::collections::BTreeMap;

/// The `opt-level` settings of a profile, by their key within it. Handles table headers and dotted keys.
fn opt_levels(manifest: &str, profile: &str) -> BTreeMap<String, String> {
    let mut table = "";
    let mut levels = BTreeMap::new();
    for line in manifest.lines().map(|line| line.split('#').next().unwrap().trim()) {
        if line.starts_with('[') {
            table = line.trim_matches(['[', ']']);
        } else if line.contains("opt-level") {
            assert!(!line.contains('{'), "this test cannot read inline tables; use a dotted key: {line}");
            let setting = format!("{table}.{line}").replace([' ', '"', '\''], "");
            if let Some(setting) = setting.strip_prefix(&format!("profile.{profile}.")) {
                let (key, level) = setting.split_once('=').unwrap();
                levels.insert(key.to_owned(), level.to_owned());
            }
        }
    }
    levels
}

fn unoptimized_in_dist(manifest: &str) -> Vec<String> {
    let mut levels = opt_levels(manifest, "release");
    levels.extend(opt_levels(manifest, "dist"));
    // Build scripts and procedural macros are not shipped.
    levels.retain(|key, level| matches!(level.as_str(), "0" | "1") && !key.starts_with("build-override"));
    levels.into_keys().collect()
}

#[test]
fn inherited_overrides_are_found() {
    let manifest = r#"
        [profile.release.package.a]
        opt-level = 0
        [profile.release.package]
        b.opt-level = 1
        c.opt-level = 0
        [profile.dist.package]
        c.opt-level = "s"
    "#;
    assert_eq!(unoptimized_in_dist(manifest), ["package.a.opt-level", "package.b.opt-level"]);
}

#[test]
fn dist_optimizes_every_package() {
    let keys = unoptimized_in_dist(include_str!("../../../Cargo.toml"));
    assert!(keys.is_empty(), "set these to 2, 3 or \"s\" in [profile.dist]: {keys:#?}");
}
