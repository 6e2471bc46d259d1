//! Configs that do not take effect.

use super::site::{BROKER, CONTROLLER, Site};

#[test]
fn a_min_insync_replicas_that_the_controllers_default_overrides_is_reported() {
    let mut site = Site::new(&[2]);
    site.add(2, CONTROLLER, "");
    site.add(1, BROKER, "min.insync.replicas=2");
    let problem = site.problem("config_overridden", "The default min.insync.replicas=1 overrides");
    assert_eq!(problem.json["severity"], "at_risk");
    assert!(site.log(1).contains(r#"shows the fix ignored="min.insync.replicas""#));

    site.ok("cluster wait --ignore disk_full");
    assert!(!site.run("cluster wait --ignore disk_full --fail-on config_overridden --timeout 1", "").status.success());
    problem.follow_and_agree("config alter");
    site.recovers_from("config_overridden");
}
