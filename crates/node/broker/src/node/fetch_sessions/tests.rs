use protocol::visits;

use super::*;

const SHARDS: usize = 8;
const START: Monotonic = Monotonic(0);
const IDLE_MS: u64 = 120_000;

fn cache(slots: usize) -> FetchSessionCache {
    FetchSessionCache::new(slots, SHARDS, Arc::new(Random::from_seed(1)))
}

fn open(cache: &FetchSessionCache, is_follower: bool, now: Monotonic) -> i32 {
    cache.open(is_follower, now, || Session::new(Arc::default(), true, is_follower, [], now))
}

fn fetch(cache: &FetchSessionCache, id: i32, epoch: i32, now: Monotonic) -> Result<(), SessionError> {
    cache.resolve(SessionRequest { id, epoch, by_id: true }, None, Vec::new(), [], now).map(drop)
}

#[test]
fn the_limit_applies_to_all_shards_together() {
    for slots in [0, 1, 3, 100] {
        let cache = cache(slots);
        let ids = (0..slots).map(|_| open(&cache, false, START)).collect::<Vec<_>>();
        assert!(!ids.contains(&0));
        assert_eq!((open(&cache, false, START), cache.count()), (0, slots));
        ids.iter().for_each(|id| fetch(&cache, *id, -1, START).unwrap());
        assert_eq!((cache.count(), cache.evictions()), (0, 0));
    }
}

#[test]
fn consumers_evict_only_idle_sessions() {
    let (cache, later) = (cache(2), START.plus_ms(IDLE_MS));
    let [active, idle] = [(); 2].map(|()| open(&cache, false, START));
    fetch(&cache, active, 1, START.plus_ms(1)).unwrap();
    assert_eq!((0..SHARDS).filter(|_| open(&cache, false, later) != 0).count(), 1);
    assert_eq!(fetch(&cache, idle, 1, later), Err(SessionError::NotFound));
    assert_eq!(fetch(&cache, active, 2, later), Ok(()));
    assert_eq!((cache.count(), cache.evictions()), (2, 1));
}

#[test]
fn followers_evict_consumers_from_any_shard_but_no_active_follower() {
    let cache = cache(3);
    assert!((0..3).all(|_| open(&cache, false, START) != 0));
    assert!((0..3).all(|_| open(&cache, true, START) != 0));
    assert_eq!([true, false].map(|is_follower| open(&cache, is_follower, START)), [0, 0]);
    assert_ne!(open(&cache, true, START.plus_ms(IDLE_MS)), 0);
}

#[test]
fn abandoned_follower_sessions_do_not_accumulate() {
    let cache = cache(1000);
    (0..200).for_each(|restart| _ = open(&cache, true, START.plus_ms(restart * IDLE_MS)));
    assert!(cache.count() <= SHARDS, "{} sessions", cache.count());
    assert_eq!(cache.lock_each().map(|shard| shard.len()).sum::<usize>(), cache.count());
}

#[test]
fn a_full_cache_is_not_scanned() {
    let cache = cache(1000);
    (0..1000).for_each(|_| _ = open(&cache, false, START));
    for is_follower in [false, true] {
        let visited = visits::count(|| assert_eq!(open(&cache, is_follower, START) != 0, is_follower));
        assert!(visited < 10, "{visited} entries");
    }
}

#[test]
fn a_fetch_takes_no_lock_but_that_of_its_shard() {
    let cache = cache(1);
    let id = open(&cache, false, START);
    let mut locked = cache.lock_each().collect::<Vec<_>>();
    assert_eq!([0, -1].map(|epoch| fetch(&cache, 0, epoch, START)), [Ok(()), Ok(())]);
    locked.retain(|shard| shard.is_empty());
    assert_eq!(fetch(&cache, id, 1, START), Ok(()));
}
