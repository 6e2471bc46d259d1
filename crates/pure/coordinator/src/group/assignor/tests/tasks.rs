//! Tasks are spread evenly, stay where they are, and never meet their own standby task in a process.

use std::sync::Arc;

use proptest::prelude::*;
use protocol::sorted::{SortedMap, SortedSet};

use super::super::{Role, Subtopology, TaskMember, Tasks, sticky_tasks};

/// Members by name, each in the process of its first letter.
#[derive(Clone, Debug, Default)]
struct Application {
    members: SortedMap<String, Tasks>,
    subtopologies: Vec<(Arc<str>, i32, bool)>,
    standbys: usize,
}

impl Application {
    fn new(subtopologies: &[(i32, bool)], standbys: usize) -> Self {
        let subtopologies = subtopologies
            .iter()
            .enumerate()
            .map(|(id, (tasks, is_stateful))| (id.to_string().into(), *tasks, *is_stateful));
        Self { members: SortedMap::new(), subtopologies: subtopologies.collect(), standbys }
    }

    /// Assigns tasks. Returns how many active ones changed hands.
    fn assign(&mut self) -> usize {
        let members: Vec<_> =
            self.members.iter().map(|(id, target)| TaskMember { process: &id[..1], target }).collect();
        let subtopologies = self.subtopologies.iter().map(|(id, tasks, is_stateful)| Subtopology {
            id,
            tasks: *tasks,
            is_stateful: *is_stateful,
        });
        let subtopologies: Vec<_> = subtopologies.collect();
        let new = sticky_tasks(&members, &subtopologies, self.standbys);
        let mut moved = 0;
        for (target, new) in self.members.values_mut().zip(new) {
            moved += target.difference(&new).filter(|task| task.role == Role::Active).count();
            *target = new;
        }
        moved
    }

    fn count(&self, member: &str, role: Role) -> usize {
        self.members[member].iter().filter(|task| task.role == role).count()
    }

    /// Every task has one active member and as many standby tasks as possible, all in different processes.
    fn check(&self) {
        let processes = self.members.keys().map(|id| &id[..1]).collect::<SortedSet<_>>().len();
        for (id, tasks, is_stateful) in &self.subtopologies {
            for partition in 0..*tasks {
                let mut at = Vec::new();
                for (member, target) in &self.members {
                    let of = target.iter().filter(|task| task.subtopology == *id && task.partition == partition);
                    at.extend(of.map(|task| (&member[..1], task.role)));
                }
                let active = at.iter().filter(|(_, role)| *role == Role::Active).count();
                assert_eq!(active, usize::from(processes > 0), "{self:?}");
                let copies = if *is_stateful { self.standbys } else { 0 };
                assert_eq!(at.len(), (copies + 1).min(processes), "{self:?}");
                at.sort_unstable();
                at.dedup_by_key(|(process, _)| *process);
                assert_eq!(at.len(), if *is_stateful { (copies + 1).min(processes) } else { active }, "{self:?}");
            }
        }
    }
}

#[test]
fn a_standby_task_takes_over() {
    let mut application = Application::new(&[(4, true)], 1);
    application.members.extend([("a".to_owned(), Tasks::new()), ("b".to_owned(), Tasks::new())]);
    application.assign();
    application.check();
    assert_eq!([application.count("a", Role::Active), application.count("b", Role::Active)], [2, 2]);
    assert_eq!([application.count("a", Role::Standby), application.count("b", Role::Standby)], [2, 2]);
    application.members.insert("c".to_owned(), Tasks::new());
    assert_eq!(application.assign(), 1, "the new member gets its share, and the others keep theirs");
    application.members.remove("a");
    application.assign();
    application.check();
    assert_eq!(application.count("b", Role::Active), 2);
}

#[test]
fn a_member_that_joins_its_process_gets_a_task_at_once_and_not_with_the_next_change() {
    let mut application = Application::new(&[(2, false), (3, true)], 1);
    for member in ["b1", "a1", "c1", "b2"] {
        application.members.entry(member.to_owned()).or_default();
        application.assign();
    }
    assert_eq!(application.count("b2", Role::Active), 1);
    assert_eq!(application.assign(), 0, "nothing has changed");
}

proptest! {
    #[test]
    fn tasks_are_complete_and_even(
        subtopologies in prop::collection::vec((0i32..9, any::<bool>()), 0..4),
        standbys in 0usize..3,
        steps in prop::collection::vec(("[a-e][1-4]", prop::bool::weighted(0.7)), 1..14),
    ) {
        let mut application = Application::new(&subtopologies, standbys);
        for (member, joins) in steps {
            if joins {
                application.members.entry(member).or_default();
            } else {
                application.members.remove(&member);
            }
            application.assign();
            application.check();
            let before = application.members.clone();
            application.assign();
            prop_assert_eq!(&application.members, &before, "nobody has come or left");
        }
    }
}
