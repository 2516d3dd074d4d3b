//! Tests that this program reads what 0.10.0 sends, and writes every key of it.

use super::answer::parse_answer;
use super::reason;
use crate::core::protocol;
use crate::core::stored::domu_list::ListTransfer;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

const SAMPLES: &str = include_str!("../../tests/released/0.10.0/wire.txt");

fn samples(kind: &str) -> Vec<&'static str> {
    let of_kind = |line: &'static str| line.strip_prefix(kind)?.strip_prefix(' ');
    let found = Vec::from_iter(SAMPLES.lines().filter_map(of_kind));
    assert!(!found.is_empty(), "{kind}");
    found
}

fn json_in(line: &str) -> Value {
    serde_json::from_str(line.trim_start_matches("xen-migrate/1 ")).unwrap()
}

/// Further keys are welcome.
fn assert_has_all(released: &Value, ours: &Value, place: &str) {
    match released {
        Value::Object(keys) => {
            for (key, value) in keys {
                let place = format!("{place}/{key}");
                assert_has_all(value, ours.get(key).expect(&place), &place);
            }
        }
        Value::Array(items) if !items.is_empty() => {
            for (index, item) in items.iter().enumerate() {
                assert_has_all(item, &ours[index], place);
            }
        }
        _ => assert_eq!(ours, released, "{place}"),
    }
}

pub(crate) fn assert_reads_and_writes<T: Serialize + DeserializeOwned>(kind: &str) {
    for sample in samples(kind) {
        let read: T = serde_json::from_str(sample).expect(sample);
        assert_has_all(&json_in(sample), &serde_json::to_value(read).unwrap(), "");
    }
}

#[test]
fn requests() {
    for sample in samples("request") {
        assert_eq!(protocol::parse(Some(sample)).unwrap().to_string(), sample);
    }
    assert_reads_and_writes::<ListTransfer>("list");
}

#[test]
fn answers() {
    for sample in samples("answer") {
        let answer = parse_answer(sample).unwrap().expect(sample);
        assert_has_all(&json_in(sample), &json_in(&answer.line()), "");
    }
    for sample in samples("reason") {
        let read = reason::of_line(sample).expect(sample);
        assert_has_all(&json_in(sample), &json_in(&reason::line(&read)), "");
    }
}
