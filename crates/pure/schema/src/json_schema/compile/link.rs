//! Works out what can only be known once all rules are there.

use crate::{
    Map,
    json_schema::rule::{Id, Rule, Rules, Types},
};

pub(super) fn link(mut list: Vec<Rule>, scopes: Vec<Map<String, Id>>) -> Rules {
    let mut counts = Map::<&str, usize>::default();
    for name in scopes.iter().flat_map(Map::keys) {
        *counts.entry(name).or_default() += 1;
    }
    // With only one anchor to choose from, a dynamic reference is a plain one.
    for rule in &mut list {
        rule.all.extend(rule.dynamic.take_if(|(name, _)| counts.get(&**name) == Some(&1)).map(|(_, id)| id));
    }
    let is_dynamic = list.iter().any(|rule| rule.dynamic.is_some());
    // Otherwise it matters which resources a chain leads through.
    if !is_dynamic {
        shorten_chains(&mut list);
    }
    narrow_types(&mut list);
    Rules { list, scopes, is_dynamic }
}

fn shorten_chains(list: &mut [Rule]) {
    let mut is_seen = vec![false; list.len()];
    for mut id in 0..list.len() {
        let mut chain = Vec::new();
        while !std::mem::replace(&mut is_seen[id], true) && list[id].all.len() == 1 && list[id].only_includes() {
            chain.push(id);
            id = list[id].all[0];
        }
        let (end, mut has_default) = (list[id].alias.unwrap_or(id), list[id].has_default);
        for link in chain.into_iter().rev() {
            has_default |= list[link].has_default;
            (list[link].alias, list[link].has_default) = (Some(end), has_default);
        }
    }
}

/// Visits each rule after those that it includes. In a loop, the one that is not finished yet allows all types.
fn narrow_types(list: &mut [Rule]) {
    let mut is_seen = vec![false; list.len()];
    let mut left = (0..list.len()).map(|id| (id, false)).collect::<Vec<_>>();
    while let Some((id, is_ready)) = left.pop() {
        let Rule { checks, all, union, .. } = &list[id];
        if is_ready {
            let of_values = checks.values.iter().map(|values| values.0.values().map(Types::of).collect());
            let of_union = union.iter().map(|union| union.branches.iter().map(|id| list[*id].possible).collect());
            let each = all.iter().map(|id| list[*id].possible).chain(of_values).chain(of_union);
            list[id].possible = each.fold(checks.types, |types, other| types & other);
        } else if !std::mem::replace(&mut is_seen[id], true) {
            left.push((id, true));
            left.extend(all.iter().chain(union.iter().flat_map(|union| &union.branches)).map(|id| (*id, false)));
        }
    }
}
