use std::cell::Cell;

use protocol::{
    ErrorCode,
    messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest},
    types::{Monotonic, Offset, Str},
};

use super::{
    filter::{ANY_CODE, MATCH},
    *,
};
use crate::{
    Controller, Image,
    config::Overrides,
    controller::{Circumstances, Decide, Mutations, Sessions},
};

thread_local! {
    /// How many fields of ACLs the index has read.
    static READS: Cell<usize> = const { Cell::new(0) };
}

pub(super) fn count_read() {
    READS.set(READS.get() + 1);
}

/// The definition of a match, which the index has to agree with.
fn is_match(filter: &AclFilter<'_>, acl: &Acl) -> bool {
    let is = |wanted: i8, code: i8| wanted == ANY_CODE || wanted == code;
    let same = |wanted: Option<&Str<'_>>, text: &Str<'_>| wanted.is_none_or(|wanted| wanted == text);
    let has_name = filter.resource_name.is_none_or(|name| {
        *name == acl.resource_name
            || filter.pattern_type == MATCH
                && match acl.pattern_type == PatternType::Prefixed.code() {
                    true => name.as_bytes().starts_with(acl.resource_name.as_bytes()),
                    false => acl.resource_name == *ANY,
                }
    });
    has_name
        && is(filter.resource_type, acl.resource_type)
        && (filter.pattern_type == MATCH || is(filter.pattern_type, acl.pattern_type))
        && same(filter.principal, &acl.principal)
        && same(filter.host, &acl.host)
        && is(filter.operation, acl.operation)
        && is(filter.permission_type, acl.permission_type)
}

fn acl(id: usize, [name, principal, host]: [&str; 3]) -> Acl {
    Acl {
        id: Uuid((id as u128 + 1).to_be_bytes()),
        resource_type: 2,
        resource_name: name.to_owned().into(),
        pattern_type: 3 + (id % 2) as i8,
        principal: principal.to_owned().into(),
        host: host.to_owned().into(),
        operation: 3,
        permission_type: 3,
    }
}

fn filter(pattern_type_filter: i8, texts: [Option<&'static str>; 3]) -> DeleteAclsFilter<'static> {
    let [resource_name_filter, principal_filter, host_filter] = texts.map(|text| text.map(Str::from));
    DeleteAclsFilter {
        resource_type_filter: ANY_CODE,
        resource_name_filter,
        pattern_type_filter,
        principal_filter,
        host_filter,
        operation: ANY_CODE,
        permission_type: ANY_CODE,
    }
}

#[test]
fn the_index_agrees_with_a_full_scan() {
    const TEXTS: [&str; 10] = ["*", "a", "", "ab", "abc", "aa", "abd", "b", "é", "abcabc"];
    let mut state = 1_u64;
    let mut below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % bound
    };
    let (mut acls, mut matches) = (AclsImage::default(), 0);
    for _ in 0..4000 {
        let new = acl(below(200), [10, 3, 3].map(|choices| TEXTS[below(choices)]));
        let [resource_type, operation, permission_type] = [(); 3].map(|()| 2 + below(2) as i8);
        match below(3) {
            0 => acls.replay_remove(new.id),
            _ => acls.replay(Acl { resource_type, operation, permission_type, ..new }),
        }
        let texts = [10, 4, 4].map(|choices| (below(2) == 0).then(|| TEXTS[below(choices)]));
        let [resource_type, operation, permission_type] = [(); 3].map(|()| 1 + below(3) as i8);
        let filter = filter(1 + below(4) as i8, texts);
        let filter = AclFilter { resource_type, operation, permission_type, ..AclFilter::from(&filter) };
        let mut found = acls.matching(filter).collect::<Vec<_>>();
        found.sort_by_key(|acl| acl.id);
        assert_eq!(found, acls.iter().filter(|acl| is_match(&filter, acl)).collect::<Vec<_>>(), "{filter:?}");
        matches += found.len();
    }
    assert!(matches > 4000, "{matches}");
}

#[test]
fn delete_acls_costs_in_proportion_to_its_matches() {
    // Each third shares one field, so an index on a single field would not be enough.
    let mut image = Image::default();
    for id in 0..12_000 {
        let unique = format!("x{id}.");
        let mut texts = [unique.as_str(); 3];
        texts[id % 3] = "shared";
        image.acls.replay(acl(id, texts));
    }
    let sessions = Sessions::begin(1, &image, Monotonic(0));
    let controller = Controller::resume(1, Overrides::default(), image);
    let delete = |filter, times| {
        let around = Circumstances {
            ids: &mut || Uuid::ONE,
            log_end: Offset::ZERO,
            now: Monotonic(0),
            incarnation_id: Uuid::ONE,
            sessions: &sessions,
            mutations: &mut Mutations::default(),
        };
        READS.set(0);
        let outcome = DeleteAclsRequest { filters: vec![filter; times] }.decide(&controller, around);
        let last = &outcome.response.filter_results[times - 1];
        (last.error_code, last.matching_acls.len(), outcome.records.len())
    };
    let shared = Some("shared");
    for (pattern_type, texts, count) in [
        (3, [shared, Some("x6."), Some("x6.")], 1),
        (ANY_CODE, [Some("x7."), None, None], 1),
        (ANY_CODE, [None, Some("x6."), None], 1),
        (ANY_CODE, [None, None, Some("x6.")], 1),
        (ANY_CODE, [shared, shared, None], 0),
        (ANY_CODE, [shared, None, shared], 0),
        (ANY_CODE, [None, shared, shared], 0),
        (MATCH, [Some("x7.orders"), None, None], 1),
        (MATCH, [Some("shared.orders"), Some("x9."), None], 1),
    ] {
        assert_eq!(delete(filter(pattern_type, texts), 2), (ErrorCode::NONE, count, count), "{texts:?}");
        assert!((1..2000).contains(&READS.get()), "{texts:?} took {} reads", READS.get());
    }
    let (broad, rejected) = (filter(ANY_CODE, [None, shared, None]), (ErrorCode::INVALID_REQUEST, 0, 0));
    assert_eq!(delete(broad.clone(), 3), (ErrorCode::NONE, 4000, 4000));
    assert_eq!(delete(broad.clone(), 10_000), rejected);
    assert!(READS.get() < 1_000_000, "{} reads", READS.get());
    assert_eq!((delete(broad, 100_001), READS.get()), (rejected, 0));
    assert_eq!(delete(filter(ANY_CODE, [None; 3]), 1), rejected);
}
