//! Tests of the queues between cores, and of when they wake a core.

use super::*;
use crate::core::message::Message;

#[test]
fn messages_that_can_wait_wake_their_receiver_only_when_its_queue_is_full() {
    let [mut sender, receiver] = connect_cores(2).try_into().ok().unwrap();
    let (session, mut is_woken) = (SessionId { core: 0, index: 0, generation: 0 }, false);
    assert!(receiver.announce_wait());
    while !sender.has_unsent_messages() {
        assert!(!is_woken);
        sender.send(1, || Message::EndWait(session, 0));
        sender.flush(|_| is_woken = true);
    }
    assert!(is_woken);
}

#[test]
fn every_message_of_many_cores_arrives_in_its_order() {
    let (mut meshes, count) = (connect_cores(130), 3 * queue_len(130) as u64);
    let (receiver, senders) = meshes.split_last_mut().unwrap();
    for sender in &mut *senders {
        (0..count).for_each(|number| sender.send(129, || Message::MoveBarrierReturned(number)));
    }
    let mut next = [0; 129];
    while senders.iter().any(Mesh::has_unsent_messages) {
        senders.iter_mut().for_each(|sender| sender.flush(drop));
        assert!(!receiver.announce_wait());
        while let Some((core, Message::MoveBarrierReturned(number))) = receiver.next() {
            assert_eq!(std::mem::replace(&mut next[usize::from(core)], number + 1), number);
        }
    }
    assert_eq!(next, [count; 129]);
    assert!(receiver.announce_wait());
}

#[test]
fn a_sender_sleeps_while_its_queue_stays_full_and_not_once_it_has_room() {
    let [mut sender, mut receiver] = connect_cores(2).try_into().ok().unwrap();
    let mut sent = 0;
    while !sender.is_congested() {
        let notice = Message::Monitored { line: Box::default(), here: true };
        sender.send(1, SizedMessage::with_size(notice, NOTICES_MAX as isize / 20));
        sender.flush(drop);
        sent += 1;
    }
    assert_eq!(sent, 40, "the queue has as many bytes as the backlog");
    assert_eq!(sender.longest_sleep(), Some(RETRY_MAX));
    while receiver.next().is_some() {}
    sender.flush(drop);
    assert_eq!(sender.longest_sleep(), Some(Duration::ZERO));
    assert!(!sender.is_congested() && sender.longest_sleep().is_none());
}

#[test]
fn a_core_that_takes_its_posted_messages_does_not_hide_one_that_is_stalled() {
    let [mut sender, mut alert, _stalled] = connect_cores::<Message>(3).try_into().ok().unwrap();
    for _ in 0..2 {
        let mut pieces = Pieces::default();
        (1..3).for_each(|core| pieces.of(core, 0).frames = vec![0; NOTICES_MAX + 1]);
        sender.post(&mut pieces);
    }
    while let Some(piece) = alert.gates.next_piece(2) {
        alert.gates.finish(piece);
    }
    assert!(sender.is_congested());
}
