//! Searches of vectors beside removals and pauses.

use std::collections::BTreeMap;

use base::Random;

use super::{Process, words};

const GRAPH: &str = "HNSW 10 M 6 EF_CONSTRUCTION 24";

type Point = [u8; 6];

/// An index on random points, and a model of it.
struct Space {
    process: Process,
    points: BTreeMap<u64, Point>,
    random: Random,
}

fn draw(random: &mut Random) -> Point {
    std::array::from_fn(|_| random.below(256) as u8)
}

fn store(process: &mut Process, key: u64, point: Point) {
    process.json(&key.to_string(), &format!("{point:?}"), None);
}

impl Space {
    fn new(algorithm: &str, count: u64) -> Space {
        let schema = format!("ON JSON SCHEMA $ AS v VECTOR {algorithm} TYPE UINT8 DIM 6 DISTANCE_METRIC L2");
        let (mut process, mut random) = (Process::new(1, &schema), Random::new(1));
        let points = BTreeMap::from_iter((0..count).map(|key| (key, draw(&mut random))));
        points.iter().for_each(|(key, point)| store(&mut process, *key, *point));
        process.settle(true);
        Space { process, points, random }
    }

    /// A random point, and all keys by their distance from it.
    fn target(&mut self) -> (Point, Vec<(u32, u64)>) {
        let target = draw(&mut self.random);
        let distance =
            |point: &Point| (0..6).map(|at| u32::from(point[at].abs_diff(target[at])).pow(2)).sum();
        let mut all = Vec::from_iter(self.points.iter().map(|(key, point)| (distance(point), *key)));
        all.sort_unstable();
        (target, all)
    }

    fn search(&mut self, query: &str, target: Point, between: impl FnMut(&mut Process)) -> Vec<u64> {
        let line = format!("FT.SEARCH i {query} NOCONTENT LIMIT 0 9999 DIALECT 2 PARAMS 2 q");
        let reply = self.process.run(&[words(&line), vec![target.to_vec()]].concat(), between).unwrap();
        reply.split(' ').skip(1).map(|key| key.parse().unwrap()).collect()
    }
}

#[test]
fn a_graph_finds_the_nearest_after_most_of_it_is_removed() {
    let mut space = Space::new(GRAPH, 2400);
    for (key, _) in space.points.extract_if(.., |key, _| key % 8 > 0) {
        space.process.put(&key.to_string(), None, None);
    }
    space.process.settle(true);
    let (mut nearest, mut inside) = (0, 0);
    for _ in 0..40 {
        let (target, all) = space.target();
        let range = format!("@v:[VECTOR_RANGE·{}·$q]", all[9].0);
        let right = |found: Vec<u64>| all[..10].iter().filter(|(_, key)| found.contains(key)).count();
        nearest += right(space.search("*=>[KNN·10·@v·$q]", target, |_| ()));
        inside += right(space.search(&range, target, |_| ()));
        assert_eq!(right(space.search(&format!("{range}=>{{$EPSILON:9}}"), target, |_| ())), 10);
        assert_eq!(right(space.search(&format!("-{range}"), target, |_| ())), 0);
    }
    assert!(nearest >= 375 && inside >= 375, "{nearest} and {inside} of 400");
}

#[test]
fn vectors_come_and_go_between_the_steps_of_searches_and_of_linking() {
    for (algorithm, misses_max) in [("FLAT 6", 0), (GRAPH, 15)] {
        let (mut space, random, mut misses) = (Space::new(algorithm, 500), &mut Random::new(2), 0);
        // The odd keys change all the time.
        space.points.retain(|key, _| key % 2 == 0);
        let mut change = |process: &mut Process| {
            store(process, 1 + 2 * random.below(250), draw(random));
            process.put(&(1 + 2 * random.below(250)).to_string(), None, None);
            process.settle(false);
            let (keys, indexes) = &mut process.cores[0];
            (0..random.below(8)).for_each(|_| _ = indexes.work(keys, 1000, true));
        };
        for _ in 0..30 {
            let (target, still) = space.target();
            let found = space.search("*=>[KNN·10·@v·$q]", target, &mut change);
            assert!(found.len() == 10 && (1..10).all(|at| !found[..at].contains(&found[at])), "{found:?}");
            let count = found.iter().filter(|key| *key % 2 == 0).count();
            misses += still[..count].iter().filter(|(_, key)| !found.contains(key)).count();

            let found = space.search(&format!("@v:[VECTOR_RANGE·{}·$q]", still[4].0), target, &mut change);
            assert!(still.iter().all(|(distance, key)| *distance <= still[4].0 || !found.contains(key)));
            misses += still[..5].iter().filter(|(_, key)| !found.contains(key)).count();
        }
        assert!(misses <= misses_max, "{algorithm}: {misses}");
    }
}

#[test]
fn knn_is_complete_if_what_its_walk_has_found_is_removed() {
    let mut space = Space::new(GRAPH, 600);
    for pause in 0..8 {
        let ((target, all), mut pauses) = (space.target(), 0..);
        let found = space.search("*=>[KNN·10·@v·$q]", target, |process| {
            if pauses.next() == Some(pause) {
                all[..30].iter().for_each(|(_, key)| process.put(&key.to_string(), None, None));
            }
        });
        assert_eq!(found.len(), 10);
    }
}

#[test]
fn a_wide_range_is_counted_and_sorted_exactly() {
    let mut space = Space::new("FLAT 6", 300);
    let (target, all) = space.target();
    for (order, (distance, key)) in [("ASC", all[4]), ("DESC", all[195])] {
        let query = format!("@v:[VECTOR_RANGE·{}·$q]=>{{$YIELD_DISTANCE_AS:d}}", all[199].0);
        let line = format!("FT.SEARCH i {query} SORTBY d {order} RETURN 1 d LIMIT 4 1 DIALECT 2 PARAMS 2 q");
        let reply = space.process.run(&[words(&line), vec![target.to_vec()]].concat(), |_| ());
        assert_eq!(reply.unwrap(), format!("200 {key} d {distance}"));
    }
}

#[test]
fn a_core_walks_less_of_its_graph_unless_keys_have_hash_tags() {
    let steps = |key: fn(u64) -> String| {
        let schema = "SCHEMA v VECTOR HNSW 10 M 2 EF_CONSTRUCTION 8 TYPE UINT8 DIM 6 DISTANCE_METRIC L2";
        let (mut process, random, mut steps) = (Process::new(8, schema), &mut Random::new(1), 0);
        let on_one_core = |key: &String| base::key_slot(key.as_bytes()).index().is_multiple_of(8);
        for key in (0..).map(key).filter(on_one_core).take(500) {
            process.hash(&key, &[b"v".to_vec(), draw(random).to_vec()]);
        }
        process.settle(true);
        let command = words("FT.SEARCH i *=>[KNN·1·@v·$q·EF_RUNTIME·120] DIALECT 2 PARAMS 2 q zzzzzz");
        process.run(&command, |_| steps += 1).unwrap();
        steps
    };
    let (spread, tagged) = (steps(|n| n.to_string()), steps(|n| format!("{{{n}}}")));
    assert!(spread + 4 < tagged, "{spread} and {tagged} steps");
}

#[test]
fn json_and_hashes_have_the_same_distances() {
    for (name, element) in crate::schema::Element::ALL {
        let field = format!("v VECTOR FLAT 6 TYPE {name} DIM 3 DISTANCE_METRIC COSINE");
        let mut hashes = Process::new(1, &format!("SCHEMA {field}"));
        let mut documents = Process::new(1, &format!("ON JSON SCHEMA $ AS {field}"));
        let command = words("FT.SEARCH i *=>[KNN·1·@v·$q·AS·d] RETURN 1 d DIALECT 2 PARAMS 2 q");
        let command = [command, vec![element.encode(&[3.0, 1.0, 2.0])]].concat();
        // Both have the same 16-bit form.
        for vector in [[1.1, -7.3, 100.0], [1.1001, -7.3, 100.0]] {
            assert_eq!(element.decode(&element.encode(&vector)), vector.map(|one| element.round(one)));
            hashes.hash("k", &[b"v".to_vec(), element.encode(&vector)]);
            documents.json("k", &format!("{vector:?}"), None);
            assert_eq!(
                hashes.run(&command, |_| ()).unwrap(),
                documents.run(&command, |_| ()).unwrap(),
                "{name}"
            );
        }
    }
}
