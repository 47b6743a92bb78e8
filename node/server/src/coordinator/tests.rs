//! Tests of the coordinator that need no second thread.

use std::time::Duration;

use base::Slot;

use crate::coordinator::{CoreSet, accept_turn, distinct, end_turn};
use crate::core::Core;
use crate::core::message::Message;
use crate::process::session::SessionId;

#[test]
fn cores_are_listed_once_and_in_order() {
    assert_eq!(distinct([3, 0, 3, 1])[..], [0, 1, 3]);
}

#[test]
fn the_lock_is_taken_only_for_siblings_and_given_up_at_the_end() {
    let mut cores = Core::siblings_for_test(2, |_| ());
    for (core, needs_siblings) in [(0, false), (0, true), (1, true)] {
        let core = &mut cores[core];
        core.begin_on(needs_siblings.then_some(&super::CoreSet::ALL)).unwrap();
        assert!(core.coordinator.is_open());
        assert_eq!(core.coordinator.has_lock(), needs_siblings);
        core.end_cross_core(true);
        assert!(!core.coordinator.in_transaction() && !core.coordinator.has_lock());
    }
}

#[test]
fn a_request_that_cannot_pass_after_all_waits_for_its_turn_and_its_core_goes_on() {
    let mut cores = Core::siblings_for_test(4, |_| ());
    let mut begin = |core: u16, claim: CoreSet| {
        let has_begun =
            cores[usize::from(core)].begin_in_turn(SessionId { core, index: 0, generation: 0 }, &claim);
        has_begun.unwrap()
    };
    assert!(begin(0, CoreSet::ALL) && begin(1, CoreSet::from_iter([1, 3])));
    assert!(!begin(2, CoreSet::from_iter([2, 3])));
    assert!(!cores[2].coordinator.has_lock() && !cores[2].coordinator.awaiting_turn.is_empty());
}

#[test]
fn a_core_finds_its_turn_without_the_message_and_ignores_a_late_one() {
    let mut cores = Core::siblings_for_test(2, |_| ());
    let session = |core| SessionId { core, index: 0, generation: 0 };
    assert_eq!(
        [0, 1].map(|core| cores[usize::from(core)].begin_in_turn(session(core), &CoreSet::ALL)),
        [Ok(true), Ok(false)]
    );
    accept_turn(&mut cores[1]);
    assert!(!cores[1].coordinator.has_turn());
    cores[0].end_cross_core(true);
    end_turn(&mut cores[0]);
    cores[0].mesh.pulses().beat(0, Duration::ZERO, false);
    cores[1].run_short_tasks(Duration::ZERO);
    assert!(cores[1].coordinator.has_turn());
    end_turn(&mut cores[1]);
    cores[0].mesh.flush(drop);
    assert!(cores[1].handle_messages() && !cores[1].coordinator.has_turn());
}

#[test]
fn a_suspended_transaction_keeps_the_lock_and_forgets_the_owners() {
    let core = &mut Core::siblings_for_test(2, |_| ())[0];
    core.begin_cross_core().unwrap();
    core.coordinator.confirm_owners([(Slot::ZERO, 0)]);
    assert_eq!(core.coordinator.confirmed_owner(Slot::ZERO), Some(0));
    core.suspend_cross_core();
    assert!(core.coordinator.has_lock() && !core.coordinator.is_open());
    assert_eq!(core.coordinator.confirmed_owner(Slot::ZERO), None);
    core.resume_cross_core();
    core.end_resumed_cross_core();
    assert!(!core.coordinator.has_lock());
}

#[test]
fn a_core_with_a_suspended_script_keeps_its_writes_apart_from_the_transaction() {
    let core = &mut Core::for_test_with(|config| config.limits.busy_reply_threshold = 1);
    assert!(core.prepare_for_job(true));
    let client = core.connect();
    core.request_words(client, &["EVAL", "while true do end", "0"]);
    assert!(!core.prepare_for_job(true));
}

#[test]
fn no_transaction_begins_while_the_process_stops() {
    let core = &mut Core::siblings_for_test(2, |_| ())[0];
    core.env.process().stop();
    assert!(core.begin_cross_core().is_err());
    assert!(!core.coordinator.has_lock() && !core.coordinator.is_open());
}

#[test]
fn a_postponed_coordinator_is_told_once_to_try_again() {
    let mut cores = Core::siblings_for_test(2, |_| ());
    let Core { coordinator, mesh, .. } = &mut cores[0];
    for _ in 0..2 {
        coordinator.postpone(1);
    }
    for _ in 0..2 {
        coordinator.retry_postponed(|sibling| mesh.send(sibling, || Message::RetryTransactions));
    }
    mesh.send_early();
    assert!(matches!(cores[1].mesh.next(), Some((0, Message::RetryTransactions))));
    assert!(cores[1].mesh.next().is_none());
}

#[test]
fn only_the_misses_of_a_waiting_request_add_up() {
    let mut cores = Core::siblings_for_test(2, |_| ());
    let [core, busy] = &mut cores[..] else { unreachable!("there are two") };
    for (was_served, expected) in [(false, false), (false, true), (true, false)] {
        if was_served {
            super::end_turn(core);
        }
        core.begin_on(Some(&CoreSet::from_iter([0, 1]))).unwrap();
        assert!(!core.hold(&[1]));
        core.end_cross_core(true);
        super::end_turn(core);
        core.mesh.send_early();
        assert!(
            matches!(busy.mesh.next(), Some((0, Message::Missed { is_repeated })) if is_repeated == expected)
        );
        core.coordinator.note_answer(1);
    }
}

#[test]
fn only_a_message_that_cannot_wait_must_be_taken_before_a_core_is_held() {
    let mut cores = Core::siblings_for_test(2, |_| ());
    let [core, sibling] = &mut cores[..] else { unreachable!("there are two") };
    let session = SessionId { core: 0, index: 0, generation: 0 };
    for is_urgent in [false, true] {
        core.mesh.send(1, || if is_urgent { Message::Turn } else { Message::EndWait(session, 1) });
        core.mesh.send_early();
        assert_eq!(core.mesh.has_mail_for(1), is_urgent);
        assert!(sibling.mesh.next().is_some());
    }
}
