use super::*;

const MIB: usize = 1 << 20;
const TOO_LARGE: Exceeded = Exceeded::TooLarge { limit: 10 * MIB };

fn budget() -> Budget {
    Budget::new(Limits { total: 16 * MIB, request: 10 * MIB, cache: 4 * MIB, headroom: 2 * MIB })
}

#[test]
fn requests_share_the_budget_and_large_ones_leave_headroom() {
    let budget = budget();
    let request = |mib| budget.account().enter(|| reserve(mib * MIB));
    assert_eq!(request(11).unwrap_err(), TOO_LARGE);
    let first = request(10).unwrap();
    assert_eq!(request(5).unwrap_err(), Exceeded::Busy);
    let others = [4, 2].map(|mib| request(mib).unwrap());
    assert_eq!(request(1).unwrap_err(), Exceeded::Busy);
    drop((first, others));
    budget.account().enter(|| hold(MIB)).unwrap();
    assert_eq!(budget.used(), 0);
    assert!(reserve(usize::MAX).is_ok(), "there is no limit outside an account");
}

#[test]
fn an_ignored_failure_is_still_reported() {
    let budget = budget();
    budget.account().enter(|| {
        assert_eq!(measure(|| charge(100)).unwrap().1.bytes(), 100);
        assert_eq!(measure(|| charge(11 * MIB).is_ok()).unwrap_err(), TOO_LARGE);
        assert_eq!(measure_within(5, || charge(6)).unwrap_err(), Exceeded::TooLarge { limit: 5 });
        assert_eq!(watch(|| watch(|| reserve(11 * MIB))).1, Some(TOO_LARGE));
        assert_eq!(watch(|| reserve(MIB)).1, None);
    });
    assert_eq!(budget.used(), 0);
}

#[test]
fn cached_memory_counts_against_the_total_but_not_the_request() {
    let budget = budget();
    budget.account().enter(|| {
        let mut cached = reserve(4 * MIB).unwrap();
        assert!(cached.move_to_cache());
        assert!(!reserve(10 * MIB).unwrap().move_to_cache());
        assert_eq!(budget.used(), 4 * MIB);
    });
    assert_eq!(budget.used(), 0);
}

#[test]
fn a_panic_releases_the_memory_and_leaves_the_account() {
    let budget = budget();
    let work = || budget.account().enter(|| measure(|| assert!(charge(MIB).is_err())));
    assert!(std::panic::catch_unwind(work).is_err());
    assert_eq!((budget.used(), is_metered()), (0, false));
}
