use super::*;

/// Counts the requests in its log. 0 only reads, and [`COMMITTED`] what is committed; another negative number is
/// subtracted again at the next timeout.
#[derive(Default)]
struct Counter {
    sum: i64,
    delayed: Vec<i64>,
}

const COMMITTED: i64 = i64::MIN;

impl Coordinator for Counter {
    type Request<'a> = i64;
    type Response = Result<i64, ErrorCode>;
    type Change = Vec<i64>;
    /// A number that is now in the log for good.
    type Effect = i64;
    /// The sum before.
    type Before = i64;

    fn handle(&self, _: Now, token: Token, request: i64) -> Outcome<Self> {
        let mut outcome = Outcome::answer(token, Ok(self.sum + request.max(0)));
        match request {
            1.. => {
                outcome.records.push(record(request));
                outcome.effects.push(request);
            }
            0 | COMMITTED => {}
            _ => outcome.changes.push([self.delayed.clone(), vec![-request]].concat()),
        }
        outcome
    }

    fn on_timeout(&self, _: Now) -> Outcome<Self> {
        let mut outcome = Outcome::nothing();
        outcome.records.extend(self.delayed.iter().map(|n| record(*n)));
        outcome.changes.push(Vec::new());
        outcome
    }

    fn poll_timeout(&self) -> Option<Monotonic> {
        (!self.delayed.is_empty()).then_some(Monotonic(5))
    }

    fn replay(&mut self, _: Position, key: &[u8], _: Option<&[u8]>) {
        self.sum += i64::from_be_bytes(key.try_into().unwrap());
    }

    fn keep(&self, _: Position, _: &[u8], before: &mut Vec<i64>) {
        before.push(self.sum);
    }

    fn exchange(&mut self, before: &mut i64) {
        std::mem::swap(&mut self.sum, before);
    }

    fn asks_for_committed(request: &i64) -> bool {
        *request == COMMITTED
    }

    fn apply(&mut self, change: Vec<i64>) {
        self.delayed = change;
    }

    fn unload(self, _: ErrorCode) -> Vec<Completion<Self::Response>> {
        Vec::new()
    }

    fn fail(response: &mut Self::Response, error: ErrorCode) {
        *response = Err(error);
    }
}

fn record(n: i64) -> Record {
    Record { key: n.to_be_bytes().to_vec(), value: None }
}

fn shard() -> Shard<Counter> {
    Shard::new(Counter::default(), Offset(0), Offset(0))
}

fn ask(shard: &mut Shard<Counter>, token: u64, request: i64) -> Step<Counter> {
    shard.handle(Now::default(), Token(token), request)
}

/// Sends a request that needs a record, and appends it after all others.
fn append(shard: &mut Shard<Counter>, token: u64, request: i64) {
    let Step::Append(append) = ask(shard, token, request) else { panic!("{request} needs a record") };
    let start = shard.appended_to();
    shard.appended(append, start..start.plus(1));
}

fn later(ms: u64) -> Now {
    Now { mono: Monotonic(0).plus_ms(ms), ..Now::default() }
}

fn answers(completions: Vec<Completion<Result<i64, ErrorCode>>>) -> Vec<(u64, Result<i64, ErrorCode>)> {
    completions.into_iter().map(|completion| (completion.token.0, completion.response)).collect()
}

fn committed(shard: &mut Shard<Counter>, high_watermark: i64) -> Vec<(u64, Result<i64, ErrorCode>)> {
    answers(shard.committed(Offset(high_watermark)).complete)
}

#[test]
fn an_answer_leaves_once_its_records_are_committed() {
    let mut shard = shard();
    append(&mut shard, 1, 10);
    append(&mut shard, 2, 5);
    assert_eq!(committed(&mut shard, 1), [(1, Ok(10))]);
    assert_eq!(committed(&mut shard, 1), []);
    assert_eq!(committed(&mut shard, 2), [(2, Ok(15))]);
}

#[test]
fn what_was_read_before_it_is_committed_is_told_only_after() {
    let mut shard = shard();
    append(&mut shard, 1, 10);
    let Step::Done(completions) = ask(&mut shard, 2, 0) else { panic!() };
    assert_eq!(answers(completions.complete), []);
    assert_eq!(committed(&mut shard, 1), [(1, Ok(10)), (2, Ok(10))]);
    let Step::Done(completions) = ask(&mut shard, 3, 0) else { panic!() };
    assert_eq!(answers(completions.complete), [(3, Ok(10))]);
}

#[test]
fn who_asks_for_the_committed_state_does_not_wait_for_the_rest() {
    let mut shard = shard();
    let sum = |shard: &mut Shard<Counter>| {
        let Step::Done(completions) = ask(shard, 9, COMMITTED) else { panic!() };
        answers(completions.complete)
    };
    for request in [10, 5, 1] {
        append(&mut shard, 1, request);
    }
    for (committed_to, expected) in [(0, 0), (1, 10), (2, 15), (3, 16)] {
        committed(&mut shard, committed_to);
        assert_eq!(sum(&mut shard), [(9, Ok(expected))]);
        assert_eq!(shard.core().sum, 16, "only that answer is about the past");
    }
    append(&mut shard, 1, 4);
    assert_eq!(sum(&mut shard), [(9, Ok(16))]);
    let mut elected = Shard::new(Counter { sum: 10, ..Counter::default() }, Offset(1), Offset(0));
    assert_eq!(sum(&mut elected), [], "the leader before it may have told somebody of the 10");
    assert_eq!(committed(&mut elected, 1), [(9, Ok(10))]);
}

#[test]
fn what_a_coordinator_found_is_told_once_it_is_committed() {
    let mut shard = Shard::new(Counter { sum: 10, ..Counter::default() }, Offset(1), Offset(0));
    assert_eq!(shard.begin(Now::default()).effects, []);
    let Step::Done(completions) = ask(&mut shard, 1, 0) else { panic!() };
    assert_eq!(answers(completions.complete), [], "another leader may come without it");
    assert_eq!(committed(&mut shard, 1), [(1, Ok(10))]);
}

#[test]
fn an_append_that_failed_has_changed_nothing() {
    let mut shard = shard();
    let Step::Append(append) = ask(&mut shard, 1, 10) else { panic!() };
    let told = shard.append_failed(append, ErrorCode::NOT_ENOUGH_REPLICAS);
    assert_eq!(answers(told), [(1, Err(ErrorCode::COORDINATOR_NOT_AVAILABLE))]);
    assert_eq!(shard.core().sum, 0);
}

#[test]
fn a_timer_whose_append_failed_rests_and_tries_again() {
    let mut shard = shard();
    let Step::Done(_) = ask(&mut shard, 1, -7) else { panic!() };
    let now = Now { mono: Monotonic(5), ..Now::default() };
    let Step::Append(append) = shard.tick(now) else { panic!("it is due") };
    assert_eq!(answers(shard.append_failed(append, ErrorCode::KAFKA_STORAGE_ERROR)), []);
    assert_eq!(shard.poll_timeout(), Some(now.mono.plus_ms(500)));
    let Step::Done(_) = shard.tick(now) else { panic!("it rests") };
    let Step::Append(append) = shard.tick(Now { mono: now.mono.plus_ms(500), ..now }) else {
        panic!("it is due again")
    };
    shard.appended(append, Offset(0)..Offset(1));
    assert_eq!((shard.core().sum, shard.poll_timeout()), (7, None));
}

#[test]
fn what_is_to_be_done_elsewhere_waits_until_its_decision_is_committed() {
    let mut shard = shard();
    append(&mut shard, 1, 10);
    append(&mut shard, 2, 5);
    let Step::Done(nothing) = shard.tick(later(5_000)) else { panic!() };
    assert_eq!((answers(nothing.complete).len(), nothing.effects), (2, vec![]), "clients do not wait for ever");
    assert_eq!(shard.committed(Offset(1)).effects, [10]);
    assert_eq!(shard.committed(Offset(2)).effects, [5]);
}

#[test]
fn an_answer_that_is_not_committed_in_time_is_an_error() {
    let mut shard = shard();
    append(&mut shard, 1, 10);
    assert_eq!(shard.poll_timeout(), Some(later(5_000).mono));
    let Step::Done(early) = shard.tick(later(4_999)) else { panic!() };
    assert_eq!(answers(early.complete), []);
    let Step::Done(late) = shard.tick(later(5_000)) else { panic!() };
    assert_eq!(answers(late.complete), [(1, Err(ErrorCode::COORDINATOR_NOT_AVAILABLE))]);
    assert_eq!((shard.poll_timeout(), committed(&mut shard, 1)), (None, vec![]));
}

#[test]
fn a_shard_that_ends_answers_all_who_wait() {
    let mut shard = shard();
    append(&mut shard, 1, 10);
    let Step::Done(_) = ask(&mut shard, 2, 0) else { panic!() };
    let told = answers(shard.unload(ErrorCode::NOT_COORDINATOR));
    assert_eq!(told, [(1, Err(ErrorCode::NOT_COORDINATOR)), (2, Err(ErrorCode::NOT_COORDINATOR))]);
}

#[test]
fn known_bugs_are_seen() {
    protocol::bugs::are_noticed(&[
        ("state-without-log", an_append_that_failed_has_changed_nothing),
        ("elected-is-committed", what_a_coordinator_found_is_told_once_it_is_committed),
        ("reads-need-no-commit", what_was_read_before_it_is_committed_is_told_only_after),
    ]);
}
