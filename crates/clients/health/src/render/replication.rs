//! Offline and under-replicated partitions, and brokers that are down.

use std::{ops::Range, slice};

use client::escape::operands;
use metadata::topic_name::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};
use tools_common::human;

use super::{disks, name, partitions, states::reason, verb, when};
use crate::{
    BrokerState, Downtime, Part, Sentence,
    partitions::Why,
    problems::replication::{Effects, MissingReplicas, ReplicationProblem, ReplicationRemedy},
    sentence::say,
};

/// How many topics or partitions a problem lists.
const LISTED_MAX: usize = 5;

pub(super) fn describe(problem: &ReplicationProblem) -> (Sentence, Sentence) {
    match problem {
        ReplicationProblem::Outage { effects: of_outage, replicas, offline_dirs, lost, .. } => {
            let dirs = offline_dirs.iter().map(disks::is_offline).collect::<Sentence>();
            (effects(of_outage), missing_replicas(replicas).then(dirs).then(lost_offsets(lost)))
        }
        ReplicationProblem::BrokerUnavailable { id, state, downtime, error, in_sync } => {
            let mut why = downtime.map(|downtime| has_been_down(say!["it"], downtime)).unwrap_or_default();
            if let Some(error) = error {
                why.add(say![error.to_string()]);
            }
            why.add(match in_sync {
                None => say!["it has no partitions"],
                Some(0) => say!["it leads no partition visible to this user"],
                Some(count) => say!["it is still in the ISR of ", partitions(*count)]
                    .then("if it is hung, writes with acks=all are blocked there until it is removed"),
            });
            (say![*id, if *state == BrokerState::Down { " is down" } else { " is unreachable" }], why)
        }
    }
}

fn has_been_down(subject: Sentence, downtime: Downtime) -> Sentence {
    let running = "its process is running and fetching metadata, but has not joined the cluster";
    say![subject, format!(" has been down for {downtime}")].then_if(downtime.is_fetching_metadata, running)
}

fn lost_offsets(lost: &[(TopicPartition, Range<i64>)]) -> Sentence {
    let listed = lost.iter().take(LISTED_MAX).map(|(partition, offsets)| {
        let offsets = human::offsets(slice::from_ref(offsets));
        say!["no available replica has the committed ", offsets, " of ", name(&partition.to_string())]
    });
    listed.collect::<Sentence>().then_if(lost.len() > LISTED_MAX, "other partitions have lost records too")
}

fn missing_replicas(replicas: &[MissingReplicas]) -> Sentence {
    let (mut detailed, mut plain) = (Sentence::default(), SortedMap::<Why, Vec<BrokerId>>::new());
    for &MissingReplicas { broker, why, lag, downtime } in replicas {
        match downtime {
            Some(downtime) => detailed.add(has_been_down(say![broker], downtime)),
            None if lag.records > 0 => detailed.add(reason(why, &[broker], Some(&lag))),
            None => plain.entry(why).or_default().push(broker),
        }
    }
    detailed.then(plain.iter().map(|(why, ids)| reason(*why, ids, None)).collect::<Sentence>())
}

pub(super) fn effects(effects: &Effects) -> Sentence {
    match effects {
        Effects::None => Sentence::default(),
        Effects::UnderReplicated { partitions: all, at_min_isr } => {
            let risk = format!(
                "if another broker fails, {} may fall below min.insync.replicas and reject writes with acks=all",
                partitions(*at_min_isr)
            );
            say![all, if all.count == 1 { " is" } else { " are" }, " under-replicated"].then_if(*at_min_isr > 0, risk)
        }
        Effects::Unavailable { offline, is_only_from_here, blocked_groups, under_min_isr } => {
            let offline = offline.as_ref().map(|offline| {
                let (state, cannot) = if *is_only_from_here {
                    (" unreachable from this machine", "may fail to")
                } else {
                    (" offline", "cannot")
                };
                let includes = |name: &str| offline.topics.iter().any(|topic| topic == name);
                say![offline, if offline.count == 1 { " is" } else { " are" }, state]
                    .then_if(includes(CONSUMER_OFFSETS), format!("some groups {cannot} commit offsets"))
                    .then_if(includes(TRANSACTION_STATE), format!("some transactions {cannot} begin or complete"))
                    .then_if(!blocked_groups.is_empty(), say!["blocked groups: ", Part::Groups(blocked_groups.clone())])
            });
            let rejecting = under_min_isr.as_ref().map(|all| {
                let are = if all.count == 1 { " is" } else { " are" };
                say![all, are, " below min.insync.replicas, so writes with acks=all are rejected"]
            });
            offline.into_iter().chain(rejecting).collect()
        }
    }
}

fn fix_and_restart(search: &str, brokers: &[BrokerId]) -> Sentence {
    let them = verb(brokers, "it", "them");
    say!["look for ", search, " in the server log of ", brokers.to_vec(), ", fix the cause, and restart ", them]
}

pub(super) fn advise(remedy: &ReplicationRemedy) -> Sentence {
    match remedy {
        ReplicationRemedy::InspectDisks(brokers) => fix_and_restart("errors and warnings", brokers),
        ReplicationRemedy::RepairLogsAndRestart(brokers) => fix_and_restart("\"open a log\"", brokers),
        ReplicationRemedy::UnblockLogs { brokers, is_remote_storage_failing } => {
            let fix = say!["look for \"open a log\" in the server log of ", brokers, ", and fix the cause"];
            match is_remote_storage_failing {
                true => fix.then("a tiered partition may just be waiting for remote storage to recover"),
                false => say![fix, ": no restart is required"],
            }
        }
        ReplicationRemedy::RestoreLogDir(brokers) => {
            say!["if a directory was removed from log.dirs or its disk was replaced, put it back and restart ", brokers]
        }
        ReplicationRemedy::AwaitWithdrawal(brokers) => {
            say!["check again in a few seconds: ", brokers, " must first report the loss to the controller"]
                .then("if this persists, check the controller, remote storage and the server log")
        }
        ReplicationRemedy::RestoreLostEnd => say![
            "if a backup has these records, stop one of these brokers, restore the partition's directory, and start \
             the broker again"
        ],
        ReplicationRemedy::UnblockLeaderRepair(brokers) => {
            say!["resolve the leader's corrupt or missing records first: ", brokers, " cannot fetch past them"]
        }
        ReplicationRemedy::FixConnectionToLeader(brokers) => {
            say![
                "fix the connection to the leader. For the cause, look for \"this node cannot\" in the server log of ",
                brokers
            ]
        }
        // Clearing the topic's lists works wherever the rate is configured.
        ReplicationRemedy::RemoveThrottle { topic, has_more_topics } => say![format!(
            "wait, or remove the throttle{}: `milena topic alter --unset leader.replication.throttled.replicas --unset \
             follower.replication.throttled.replicas {}`",
            when(*has_more_topics, " from each topic"),
            operands(&[topic])
        )],
        ReplicationRemedy::AwaitCatchUp { brokers, is_remote_storage_failing } => {
            let (have, logs) = (verb(brokers, " has", " have"), verb(brokers, "its server log", "their server logs"));
            let tiered = "a replica of a tiered topic cannot catch up until remote storage recovers";
            say!["wait until ", brokers, have, " caught up: `milena cluster wait`"]
                .then(say!["if the lag does not shrink, a disk may be too full for the next batch; check ", logs])
                .then_if(*is_remote_storage_failing, tiered)
        }
        ReplicationRemedy::StopFailedLeader { leader, partition, has_more_partitions } => {
            let (index, topic) = (partition.partition, operands(&[&partition.topic]));
            let each = when(*has_more_partitions, "; repeat this for each affected partition");
            let rest = format!(
                " once `milena cluster can-stop {leader}` succeeds: no other replica can become leader while it is \
                 running. If none is elected even though its broker is running, `milena topic elect --unclean \
                 --partition {index} {topic}` forces an election, which loses any records that the new leader does not \
                 have{each}. Only then start broker {leader} again"
            );
            say!["if that is not possible, stop ", *leader, rest]
        }
        ReplicationRemedy::LowerMinIsr { topic, to, from } => say![format!(
            "if the replica's files are lost, `milena topic alter --set min.insync.replicas={to} {}` allows it to be \
             rebuilt from the leader. Set it back{} once the replica is in sync: until then, new records are less \
             durable",
            operands(&[topic]),
            from.map(|from| format!(" to {from}")).unwrap_or_default()
        )],
        ReplicationRemedy::ElectUnclean { topics } => {
            let topics = topics.iter().map(String::as_str).collect::<Vec<_>>();
            // Without names, the command applies to all topics.
            let names = if topics.len() <= LISTED_MAX { format!(" {}", operands(&topics)) } else { String::new() };
            say![format!(
                "if that is not possible, `milena topic elect --unclean{names}` forces an unclean leader election, \
                 which loses those records"
            )]
        }
    }
}
