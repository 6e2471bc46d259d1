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

#[test]
fn a_config_that_this_version_does_not_know_is_reported() {
    let site = Site::of(&[1], &[]);
    site.ok("config alter broker default --set from.the.future=1 --yes");
    let problem = site.problem("config_unsupported", "from.the.future is set for the default for all brokers");
    assert_eq!(problem.json["severity"], "note");
    assert_eq!(site.log(1).matches("does not know a dynamic config").count(), 1);

    site.ok("config alter broker default --unset from.the.future --yes");
    site.recovers_from("config_unsupported");
}

#[test]
fn the_advice_for_a_dead_letter_topic_leads_to_a_working_one() {
    let (site, kind) = (Site::of(&[1], &[]), "dead_letter_topic_unusable");
    site.ok("config alter group workers --set errors.deadletterqueue.topic.name=dlq.jobs --yes");
    site.problem(kind, "share.version is below 2").follow_and_agree("feature upgrade");
    site.problem(kind, "it does not exist").follow("topic create");
    site.recovers_from(kind);
    site.ok("config alter topic dlq.jobs --unset errors.deadletterqueue.group.enable --yes");
    site.problem(kind, "it lacks errors.deadletterqueue.group.enable").follow_and_agree("config alter");
    site.recovers_from(kind);
}
