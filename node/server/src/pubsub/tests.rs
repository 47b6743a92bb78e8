//! Tests of what subscribers and monitors receive.

use base::key_slot;

use crate::core::Core;
use crate::process::listeners::ListenerKind;
use crate::pubsub::cross_core::slots_released;

#[test]
fn a_message_arrives_once_for_each_matching_subscription() {
    let mut core = Core::for_test();
    let (publisher, subscriber) = (core.connect(), core.connect());
    core.request(subscriber, "SUBSCRIBE ab");
    core.request(subscriber, "PSUBSCRIBE a* b*");
    assert_eq!(core.request(publisher, "PUBLISH ab m"), ":2");
    assert_eq!(core.output(subscriber), "*3 $7 message $2 ab $1 m *4 $8 pmessage $2 a* $2 ab $1 m");
    assert_eq!(core.request(publisher, "SPUBLISH ab m"), ":0");
}

#[test]
fn a_shard_channel_ends_with_its_slot_unless_the_ingress_still_serves_it() {
    let mut core = Core::for_test();
    let (direct, ingress) = (core.connect(), core.connect_to(ListenerKind::Ingress));
    core.request(direct, "SSUBSCRIBE a");
    core.request(ingress, "SSUBSCRIBE a");
    slots_released(&mut core, &[key_slot(b"a")]);
    assert_eq!(core.output(direct), "*3 $12 sunsubscribe $1 a :0");
    assert_eq!(core.request(direct, "GET a"), "$-1");
    assert_eq!(core.output(ingress), "");
    assert!(core.pubsub.of(ingress).is_some());
}

#[test]
fn key_events_are_recorded_only_while_somebody_subscribes() {
    let mut core = Core::for_test();
    let client = core.connect();
    core.request(client, "CONFIG SET notify-keyspace-events KA");
    assert!(!core.data.effects().listening);
    core.request(client, "PSUBSCRIBE *");
    assert!(core.data.effects().listening);
    core.request(client, "PUNSUBSCRIBE");
    assert!(!core.data.effects().listening);
}

#[test]
fn a_monitor_sees_commands_except_administrative_ones() {
    let mut core = Core::for_test();
    let (client, monitor) = (core.connect(), core.connect());
    core.request(monitor, "MONITOR");
    core.request(client, "CONFIG GET port");
    assert_eq!(core.output(monitor), "");
    core.request(client, "GET a");
    assert!(core.output(monitor).ends_with(r#" [0 127.0.0.1:1] "GET" "a""#));
}

#[test]
fn a_subscriber_on_any_port_gets_the_message_of_a_script_before_it_leaves() {
    for listener in [ListenerKind::Ingress, ListenerKind::Node] {
        for leaves in ["UNSUBSCRIBE", "RESET", "QUIT"] {
            let mut cores = Core::siblings_for_test(2, |config| config.ringmaster.ingress_port = 6000);
            let (publisher, subscriber) =
                (cores[0].connect_to(ListenerKind::Ingress), cores[1].connect_to(listener));
            cores[1].request(subscriber, "SUBSCRIBE news");
            let script = ["EVAL", "redis.call('PUBLISH', 'news', 'text')", "1", "b"];
            assert_eq!(cores[0].request_words(publisher, &script), "$-1");
            assert!(cores[1].mesh.gates().has_pieces());
            let replies = cores[1].request(subscriber, leaves);
            assert!(replies.starts_with("*3 $7 message $4 news $4 text"), "{leaves}: {replies}");
        }
    }
}
