//! The tasks of Kafka Streams applications.
//!
//! A task reads one partition number of all topics of a subtopology. An *active* task processes records; a *standby*
//! task keeps a copy of its state in another process, so that it can take over.
//!
//! 1. Active tasks stay where they are, or go to where their standby task was, up to an even share for each member. The
//!    rest goes to the process with the fewest tasks per member.
//! 2. Standby tasks follow in the same way, but never to a process that has the task already. If there are too few
//!    processes, there are fewer standby tasks.
//!
//! Source: Kafka `StickyTaskAssignor`, `ProcessState`; KIP-1071.

use std::{cmp::Reverse, sync::Arc};

use protocol::sorted::{SortedMap, SortedSet};
/// What a member does with a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// It processes records.
    Active,
    /// It keeps a copy of the state.
    Standby,
    /// It prepares to take over. Kafka does not assign such tasks yet.
    Warmup,
}

/// A task of a member.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Task {
    /// What the member does with it.
    pub role: Role,
    /// The id of the subtopology.
    pub subtopology: Arc<str>,
    /// The number of the partition that it reads.
    pub partition: i32,
}

/// The tasks of a member.
pub type Tasks = SortedSet<Task>;

/// What the assignor knows about a member.
#[derive(Clone, Copy, Debug)]
pub struct TaskMember<'a> {
    /// The process that it runs in.
    pub process: &'a str,
    /// Its tasks in the last assignment.
    pub target: &'a Tasks,
}

/// What the assignor knows about a subtopology.
#[derive(Clone, Copy, Debug)]
pub struct Subtopology<'a> {
    /// Its id.
    pub id: &'a Arc<str>,
    /// How many tasks it has.
    pub tasks: i32,
    /// Whether it has state, and therefore standby tasks.
    pub is_stateful: bool,
}

/// The most rounds in which one assignment is computed.
const ROUNDS_MAX: usize = 8;

/// Returns the new tasks of each member. Each task has `standbys` standby tasks, or fewer if there are too few
/// processes.
///
/// If members and tasks stay the same, so does the next assignment.
#[must_use]
pub fn sticky_tasks(members: &[TaskMember<'_>], subtopologies: &[Subtopology<'_>], standbys: usize) -> Vec<Tasks> {
    let mut assigned = round(members, subtopologies, standbys);
    // If a standby task has moved, an active task may follow it. Do that now: otherwise the next rebalance would move a
    // running task, whatever its cause.
    for _ in 1..ROUNDS_MAX {
        let settled = members.iter().zip(&assigned);
        let settled: Vec<_> = settled.map(|(of, target)| TaskMember { process: of.process, target }).collect();
        let next = round(&settled, subtopologies, standbys);
        if next == assigned {
            break;
        }
        assigned = next;
    }
    assigned
}

fn round(members: &[TaskMember<'_>], subtopologies: &[Subtopology<'_>], standbys: usize) -> Vec<Tasks> {
    if members.is_empty() {
        return Vec::new();
    }
    // By partition number first, so that tasks that read equal numbers stay together.
    let mut tasks: Vec<(i32, &Arc<str>, bool)> = subtopologies
        .iter()
        .flat_map(|of| (0..of.tasks).map(move |partition| (partition, of.id, of.is_stateful)))
        .collect();
    tasks.sort_unstable();
    let by_subtopology = |task: &usize| (tasks[*task].1, tasks[*task].0);
    let stateful: Vec<usize> = (0..tasks.len()).filter(|task| tasks[*task].2).collect();

    // The members that had each task, by role.
    let mut had: SortedMap<(Role, usize), Vec<usize>> = SortedMap::new();
    for (member, of) in members.iter().enumerate() {
        for task in of.target {
            let found = tasks.binary_search_by(|known| (known.0, known.1).cmp(&(task.partition, &task.subtopology)));
            if let Ok(index) = found {
                had.entry((task.role, index)).or_default().push(member);
            }
        }
    }
    let had = |role, task| had.get(&(role, task)).into_iter().flatten().copied();

    let mut crew = Crew::new(members, tasks.len(), stateful.len() * standbys);
    let mut free: Vec<usize> = (0..tasks.len()).collect();
    for role in [Role::Active, Role::Standby, Role::Warmup] {
        free.retain(|task| {
            let quota = crew.active.each();
            let fitting = had(role, *task).filter(|member| crew.counts[*member] < quota);
            let Some(member) = fitting.min_by_key(|member| crew.load(*member)) else { return true };
            crew.give(member, *task, Role::Active);
            false
        });
    }
    free.sort_by_key(by_subtopology);
    for task in free {
        let member = crew.idlest(task).expect("nobody has an active task that is free");
        crew.give(member, task, Role::Active);
    }

    let mut free = Vec::new();
    for task in stateful.into_iter().rev() {
        for _ in 0..standbys {
            let quota = crew.all.each();
            let fits = |member: &usize| crew.counts[*member] < quota && !crew.process(*member).tasks.contains(&task);
            let idlest = |role| had(role, task).filter(fits).min_by_key(|member| crew.load(*member));
            let before = had(Role::Active, task).find(fits);
            let before = before.or_else(|| idlest(Role::Standby)).or_else(|| idlest(Role::Warmup));
            match before {
                Some(member) => crew.give(member, task, Role::Standby),
                None => free.push(task),
            }
        }
    }
    free.sort_by_key(by_subtopology);
    for task in free.into_iter().rev() {
        if let Some(member) = crew.idlest(task) {
            crew.give(member, task, Role::Standby);
        }
    }
    let task = |(role, task): (Role, usize)| {
        let (partition, subtopology, _) = tasks[task];
        Task { role, subtopology: Arc::clone(subtopology), partition }
    };
    crew.given.into_iter().map(|given| given.into_iter().map(task).collect()).collect()
}

/// An even share for each member. If the tasks do not divide evenly, the first members to reach their share have one
/// more.
struct Quota {
    tasks: usize,
    members: usize,
}

impl Quota {
    const fn each(&self) -> usize {
        if self.members == 0 { 0 } else { self.tasks.div_ceil(self.members) }
    }

    /// Notes that a member has `count` tasks now.
    const fn reach(&mut self, count: usize) {
        if self.members > 0 && count == self.each() {
            self.tasks -= count;
            self.members -= 1;
        }
    }
}

/// The load of a process, the number of its members, and its index.
type Rank = (usize, Reverse<usize>, usize);

#[derive(Default)]
struct Process {
    /// The number of tasks of each member, and the member.
    members: SortedSet<(usize, usize)>,
    tasks: SortedSet<usize>,
}

impl Process {
    /// Its tasks per member, with some binary places.
    fn load(&self) -> usize {
        (self.tasks.len() << 20) / self.members.len()
    }

    /// Its place among the processes that could get a task. With the same load, a process with more members comes
    /// first: one of them may be idle.
    fn rank(&self, index: usize) -> Rank {
        (self.load(), Reverse(self.members.len()), index)
    }
}

/// The members, with the tasks assigned so far.
struct Crew {
    given: Vec<Vec<(Role, usize)>>,
    counts: Vec<usize>,
    process_of: Vec<usize>,
    processes: Vec<Process>,
    by_load: SortedSet<Rank>,
    /// The share of active tasks.
    active: Quota,
    /// The share of all tasks.
    all: Quota,
}

impl Crew {
    fn new(members: &[TaskMember<'_>], active: usize, standby: usize) -> Self {
        let mut known: SortedMap<&str, usize> = SortedMap::new();
        let mut processes: Vec<Process> = Vec::new();
        let mut process_of = Vec::with_capacity(members.len());
        for (index, member) in members.iter().enumerate() {
            let process = *known.entry(member.process).or_insert_with(|| {
                processes.push(Process::default());
                processes.len() - 1
            });
            processes[process].members.insert((0, index));
            process_of.push(process);
        }
        Self {
            given: vec![Vec::new(); members.len()],
            counts: vec![0; members.len()],
            process_of,
            by_load: processes.iter().enumerate().map(|(index, process)| process.rank(index)).collect(),
            processes,
            active: Quota { tasks: active, members: members.len() },
            all: Quota { tasks: active + standby, members: members.len() },
        }
    }

    fn process(&self, member: usize) -> &Process {
        &self.processes[self.process_of[member]]
    }

    /// The load of a member: first that of its process, then its own.
    fn load(&self, member: usize) -> (usize, usize) {
        (self.process(member).load(), self.counts[member])
    }

    /// The member with the fewest tasks in the process with the lowest load that does not have this task.
    fn idlest(&self, task: usize) -> Option<usize> {
        // Few processes have a task, so the search is short.
        let mut processes = self.by_load.iter().map(|(.., process)| &self.processes[*process]);
        processes.find(|process| !process.tasks.contains(&task))?.members.first().map(|(_, member)| *member)
    }

    fn give(&mut self, member: usize, task: usize, role: Role) {
        let index = self.process_of[member];
        let process = &mut self.processes[index];
        self.by_load.remove(&process.rank(index));
        process.tasks.insert(task);
        self.by_load.insert(process.rank(index));
        let count = &mut self.counts[member];
        process.members.remove(&(*count, member));
        *count += 1;
        process.members.insert((*count, member));
        if role == Role::Active {
            self.active.reach(*count);
        }
        self.all.reach(*count);
        self.given[member].push((role, task));
    }
}
