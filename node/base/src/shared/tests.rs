//! Compares the containers and their clones with those of the standard library.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};

use super::*;
use crate::Random;

#[test]
fn a_box_is_moved_only_if_it_is_not_shared() {
    let mut one = Shared::new(vec![1]);
    let other = one.clone();
    one.relocate();
    assert!(ptr::eq(&*one, &*other));
    one.push(2);
    let before = ptr::from_ref(&*one);
    one.relocate();
    assert!(!ptr::eq(&*one, before) && *one == [1, 2] && *other == [1]);
}

#[test]
fn clones_of_a_sequence_keep_their_items() {
    let (mut random, mut items, mut model, mut clones) =
        (Random::new(1), SharedVec::default(), vec![], vec![]);
    for step in 0..20_000 {
        let last = model.len().saturating_sub(1);
        let at = [0, last, random.below(last as u64 + 1) as usize][random.below(3) as usize];
        match random.below(if step < 8000 { 6 } else { 12 }) {
            0 | 1 => _ = (items.push(step), model.push(step)),
            2 | 3 => _ = (items.insert(at, step), model.insert(at, step)),
            _ if model.is_empty() => assert_eq!(items.pop(), None),
            4 => (items[at], model[at]) = (step, step),
            5 => assert_eq!(items.swap_remove(at), model.swap_remove(at)),
            _ => assert_eq!(items.remove(at), model.remove(at)),
        }
        if step % 500 == 0 {
            clones.push((items.clone(), model.clone()));
        }
        if step % 3000 == 0 {
            items.retain(|index| !(at..at + 600).contains(&index));
            model.drain(at..model.len().min(at + 600));
        }
    }
    assert!(clones.iter().all(|(items, model)| (0..items.len()).map(|at| &items[at]).eq(model)));
}

#[test]
fn a_map_finds_what_a_tree_finds() {
    let (mut random, mut map, mut model) = (Random::new(2), SharedMap::default(), BTreeMap::new());
    for step in 0..10_000 {
        let key = random.below(3000);
        match random.below(if step < 5000 { 5 } else { 12 }) {
            0..3 => assert_eq!(map.insert(key, step), model.insert(key, step)),
            3 => assert_eq!(map.remove(&key), model.remove(&key)),
            _ => assert_eq!(map.pop_first(), model.pop_first()),
        }
        for keys in [(Included(key), Excluded(key + 9)), (Excluded(key), Included(key + 9))] {
            assert!(map.range(keys).eq(model.range(keys)), "step {step}");
        }
    }
}
