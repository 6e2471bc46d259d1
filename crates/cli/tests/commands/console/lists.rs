//! Finding topics and groups: filters, sorting, and the rankings of the overview.

use testkit::wait::eventually;

use super::{Console, Node};

/// The names that a page's tables link to, in order.
fn names(page: &str) -> Vec<&str> {
    let cells = page.split("<td role=\"cell\" class=\"name\"").skip(1);
    cells.filter_map(|cell| Some(cell.split_once("</td>")?.0.split_once("</a>")?.0.rsplit_once('>')?.1)).collect()
}

#[test]
fn lists_are_filtered_and_sorted_before_they_are_paged() {
    let node = Node::start();
    let idle = (0..101).map(|index| format!("idle-{index:03}")).collect::<Vec<_>>();
    let idle = idle.iter().map(String::as_str).collect::<Vec<_>>();
    node.ok(&[&["topic", "create", "--partitions", "1"], &idle[..]].concat());
    // As text, 9 would sort after 100.
    for (topic, group, count) in [("z-a", "billing", 20), ("z-b", "rebill", 9), ("z-c", "audit", 100)] {
        node.ok_with(&["produce", topic], &"x\n".repeat(count));
        node.ok(&["group", "reset-offsets", group, "-t", topic, "--to-earliest", "--execute"]);
    }
    let console = Console::of(&node);
    for (query, expected) in [
        ("topics?q=z-&sort=-size", &["z-c", "z-a", "z-b"][..]),
        ("topics?q=Z*&sort=size", &["z-b", "z-a", "z-c"]),
        ("topics?q=*-*&sort=size&p=2", &["idle-100", "z-b", "z-a", "z-c"]),
        ("topics?q=z-&sort=--size", &["z-a", "z-b", "z-c"]),
        ("groups?sort=-lag", &["audit", "billing", "rebill"]),
        ("groups?q=BILL&sort=lag", &["rebill", "billing"]),
        ("groups?q=bill*", &["billing"]),
    ] {
        assert_eq!(names(&console.answered(&format!("/console/{query}"))), expected, "{query}");
    }
    let page = console.answered("/console/topics?q=idle&sort=-name");
    assert!(page.contains("href=\"/console/topics?q=idle&amp;sort=-name&amp;p=2\">Next"), "{page}");
    assert!(page.contains("aria-sort=\"descending\"><a href=\"/console/topics?q=idle&amp;sort=name\">"), "{page}");
    assert!(console.answered("/console/find?q=bill").contains("location: /console/groups?q=bill\r"));
}

#[test]
fn the_overview_ranks_topics_and_groups_and_does_not_guess_a_first_rate() {
    let node = Node::start();
    node.ok(&["topic", "create", "fast", "idle", "few"]);
    for (topic, group) in [("few", "a"), ("fast", "b"), ("idle", "c")] {
        node.ok(&["group", "reset-offsets", group, "-t", topic, "--to-earliest", "--execute"]);
    }
    let console = Console::of(&node);
    let page = console.answered("/console");
    assert!(page.contains("Records/s</dt><dd>?<") && page.contains("Measuring") && names(&page).is_empty(), "{page}");
    node.ok_with(&["produce", "few"], "x\n");
    node.ok_with(&["produce", "fast"], &"x\n".repeat(50));
    let page = eventually(|| Some(console.answered("/console")).filter(|page| !page.contains("Measuring")));
    assert_eq!(names(&page), ["fast", "few", "b", "a"]);
}
