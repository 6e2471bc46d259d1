//! Transcripts of several replicas: commands and their results, in `testdata/*.txt`.
//!
//! | command | does |
//! |---|---|
//! | `quorum 1 2 3` | starts these voters, for the first time |
//! | `configured 1 2 3` | the same, but the voters come from the configuration, not from the log |
//! | `run MS` | lets time pass, and prints every message |
//! | `wait MS` | lets time pass, and prints leaders, commits and truncations |
//! | `propose ID TEXT` | has a node append a record |
//! | `cut A B`, `cut A > B`, `heal` | nothing passes between two nodes, or in one direction |
//! | `alone A` | cuts a node off from all others |
//! | `kill ID`, `power ID`, `start ID` | ends a process, cuts its power, starts it again |
//! | `disk ID` | ends a process, and gives its node an empty disk |
//! | `stop ID` | lets a node resign because it stops |
//! | `move ID` | starts a node again, at another port |
//! | `localhost ID` | starts a node again, which advertises `localhost` |
//! | `addresses` | prints the addresses of the voters according to each node |
//! | `join ID` | starts a node that is not a voter |
//! | `add ID`, `remove ID` | lets the leader change the voters |
//! | `upgrade` | has the leader write the configured voters into the log |
//! | `snapshots` | from here on nodes that start write snapshots after a few records |
//! | `state` | a line for each node: epoch and content of each batch; `·` is the quorum's own |
//!
//! `leader` stands for the node that leads.
//!
//! `RAFT_TRANSCRIPTS=write cargo test -p milena-raft transcripts` writes the files again: read the difference.

use std::{fs, path::Path};

use super::quorum::{Quorum, Told, voter};
use crate::{Input, VoterChange};

fn play(script: &str) -> String {
    let (mut quorum, mut page) = (None::<Quorum>, String::new());
    for line in script.lines().filter(|line| !line.starts_with(' ')) {
        page.push_str(line);
        page.push('\n');
        let Some(command) = line.strip_prefix("> ") else { continue };
        let words = command.split(' ').collect::<Vec<_>>();
        let leader = quorum.as_ref().and_then(Quorum::leader);
        let number = |i: usize| match words[i] {
            "leader" => leader.expect("somebody leads"),
            word => word.parse::<i32>().unwrap(),
        };
        if matches!(words[0], "quorum" | "configured") {
            let ids = words[1..].iter().map(|id| id.parse().unwrap()).collect::<Vec<_>>();
            let new = if words[0] == "quorum" { Quorum::new } else { Quorum::configured };
            quorum = Some(new(&ids, 7));
            continue;
        }
        let quorum = quorum.as_mut().expect("a story begins with a quorum");
        quorum.story.clear();
        match words[0] {
            "run" => {
                quorum.told = Told::Everything;
                quorum.run(number(1) as u64);
                quorum.told = Told::Milestones;
            }
            "wait" => quorum.run(number(1) as u64),
            "propose" => assert!(quorum.propose(number(1), words[2]), "node {} does not lead", words[1]),
            "cut" if words[2] == ">" => quorum.cut(number(1), number(3)),
            "cut" => {
                quorum.cut(number(1), number(2));
                quorum.cut(number(2), number(1));
            }
            "alone" => {
                for other in quorum.ids() {
                    quorum.cut(number(1), other);
                    quorum.cut(other, number(1));
                }
            }
            "heal" => quorum.heal(),
            "kill" => quorum.kill(number(1), false),
            "power" => quorum.kill(number(1), true),
            "disk" => quorum.replace_disk(number(1)),
            "start" => quorum.start(number(1)),
            "move" => quorum.move_away(number(1)),
            "localhost" => quorum.advertise_localhost(number(1)),
            "addresses" => quorum.addresses(),
            "join" => quorum.join(number(1)),
            "add" => quorum.change(VoterChange::Add(voter(number(1)))),
            "remove" => quorum.change(VoterChange::Remove(voter(number(1)).key)),
            "upgrade" => quorum.change(VoterChange::Upgrade),
            "stop" => quorum.say(number(1), Input::Shutdown),
            "snapshots" => quorum.snapshots = true,
            "state" => quorum.table(),
            other => panic!("no command is called {other}"),
        }
        page.push_str(&quorum.story);
    }
    page
}

#[test]
pub(super) fn the_stories_go_as_written() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/testdata");
    let mut count = 0;
    for entry in fs::read_dir(&folder).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "txt") {
            continue;
        }
        let written = fs::read_to_string(&path).unwrap();
        let played = play(&written);
        if std::env::var_os("RAFT_TRANSCRIPTS").is_some() {
            fs::write(&path, &played).unwrap();
        } else {
            assert_eq!(played, written, "{} goes another way", path.display());
        }
        count += 1;
    }
    assert!(count >= 5, "there are stories to play");
}
