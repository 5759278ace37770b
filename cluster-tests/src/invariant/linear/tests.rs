use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

/// Parses a history: `write a 0-10`, `read a 12-14`, `read - 1-2` (empty), `write b 5-?` (unknown outcome), one per
/// line; a word before the action names another register than `r`.
fn history(text: &str) -> Vec<Operation> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    lines
        .zip(0..)
        .map(|(line, client)| {
            let words: Vec<&str> = line.split(' ').collect();
            let (register, words) =
                if words.len() == 4 { (words[0], &words[1..]) } else { ("r", &words[..]) };
            let (start, end) = words[2].split_once('-').unwrap();
            let time = |text: &str| text.parse().ok().map(Duration::from_secs);
            let action = match (words[0], words[1]) {
                ("write", value) => Action::Write(value.to_owned()),
                ("read", "-") => Action::Read(None),
                ("read", value) => Action::Read(Some(value.to_owned())),
                (other, _) => panic!("{other}: neither write nor read"),
            };
            let sent_at = time(start).unwrap();
            let answered_at = time(end);
            Operation { register: register.to_owned(), client, action, sent_at, answered_at }
        })
        .collect()
}

fn lines(operations: &[Operation]) -> Vec<String> {
    let second = |time: Duration| time.as_secs().to_string();
    operations
        .iter()
        .map(|operation| {
            let until = operation.answered_at.map_or("?".to_owned(), second);
            let what = match &operation.action {
                Action::Write(value) => format!("write {value}"),
                Action::Read(value) => format!("read {}", value.as_deref().unwrap_or("-")),
            };
            format!("{what} {}-{until}", second(operation.sent_at))
        })
        .collect()
}

#[track_caller]
fn good(text: &str) -> Figures {
    check(&history(text), 10_000).unwrap_or_else(|failure| panic!("{failure}"))
}

/// Checks that the history has no order, and that these lines of it contradict each other.
#[track_caller]
fn bad(text: &str, core: &str) {
    match check(&history(text), 10_000) {
        Err(Failure::Violation(violation)) => {
            let core: Vec<&str> = core.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
            assert_eq!(lines(&violation.operations), core, "{violation}");
        }
        other => panic!("expected a violation, got {other:?}"),
    }
}

#[test]
fn an_empty_history_is_linearizable() {
    assert_eq!(good(""), Figures::default());
}

#[test]
fn reads_concurrent_with_a_write_may_or_may_not_see_it() {
    good(
        "read - 0-1
          write a 2-10
          read - 3-4
          read a 5-6
          read a 11-12",
    );
}

#[test]
fn concurrent_writes_are_ordered_to_match_the_reads() {
    good(
        "write a 0-10
          write b 0-10
          write c 0-10
          read c 11-12
          read c 13-14",
    );
    good(
        "write a 0-10
          write b 0-10
          read b 2-4
          read a 5-11",
    );
}

#[test]
fn an_operation_that_touches_another_overlaps_it() {
    good(
        "write a 0-1
          write b 2-5
          read a 5-6",
    );
}

#[test]
fn a_stale_read_is_found() {
    bad(
        "write a 0-1
         read a 2-3
         write b 4-5
         read b 6-7
         read a 8-9
         write c 10-11
         read c 12-13",
        "write a 0-1
         write b 4-5
         read a 8-9",
    );
}

#[test]
fn a_lost_write_is_found() {
    bad("write a 0-1\nread - 2-3", "write a 0-1\nread - 2-3");
    bad(
        "write a 0-1
         write b 2-3
         read a 4-5
         read a 6-7",
        "write a 0-1
         write b 2-3
         read a 4-5",
    );
}

#[test]
fn a_value_that_nobody_wrote_is_found() {
    bad("write a 0-1\nread z 2-3\nread a 4-5", "read z 2-3");
}

#[test]
fn a_read_of_a_future_write_is_found() {
    bad("read a 0-1\nwrite a 2-3", "read a 0-1");
}

#[test]
fn an_overwritten_value_that_reappears_is_found() {
    bad(
        "write a 0-?
         write b 1-2
         read a 3-4
         write c 5-6
         read c 7-8
         read a 9-10",
        "write a 0-?
         read a 3-4
         write c 5-6
         read a 9-10",
    );
}

#[test]
fn readers_that_see_contradicting_orders_are_found() {
    bad(
        "write a 0-20
         write b 0-20
         read a 1-2
         read b 3-4
         read b 11-12
         read a 13-14",
        "write a 0-?
         write b 0-?
         read a 1-2
         read b 11-12
         read a 13-14",
    );
}

#[test]
fn a_write_of_unknown_outcome_may_happen_late_or_never() {
    good("write a 0-1\nwrite b 2-?\nread a 3-4\nread a 50-51");
    let figures = good("write a 0-1\nwrite b 2-?\nread a 3-4\nread b 50-51\nread b 60-61");
    assert_eq!(figures, Figures { registers: 1, ordered: 5, unknown_seen: 1, steps: 5 });
}

#[test]
fn a_write_of_unknown_outcome_cannot_be_undone_once_read() {
    bad(
        "write a 0-1
         write b 2-?
         read b 3-4
         read a 5-6",
        "write a 0-1
         write b 2-?
         read b 3-4
         read a 5-6",
    );
}

#[test]
fn a_value_written_twice_may_come_back() {
    good(
        "write a 0-?
          write b 1-2
          write a 0-?
          read a 3-4
          write b 5-6
          read b 7-8
          read a 9-10",
    );
}

#[test]
fn a_read_without_a_response_is_ignored() {
    good("write a 0-1\nread z 2-?");
}

#[test]
fn registers_are_checked_separately_and_named_in_the_error() {
    good("x write a 0-1\ny write b 0-1\nx read a 2-3\ny read b 2-3");
    let failure = check(&history("x write a 0-1\ny write b 0-1\nx read a 2-3\ny read a 2-3"), 100);
    let text = failure.unwrap_err().to_string();
    assert!(text.starts_with("register y is not linearizable: after 2 operations"), "{text}");
    assert!(text.ends_with("2.000000..3.000000 client 3 reads a"), "{text}");
}

#[test]
fn a_search_that_exceeds_the_step_limit_fails() {
    let text = "write a 0-1\nwrite b 2-3\nwrite c 4-5";
    assert!(matches!(check(&history(text), 2), Err(Failure::GaveUp { steps: 2, .. })));
    good(text);
}

#[test]
fn a_long_history_with_concurrent_writes_needs_few_steps_per_operation() {
    // Six clients whose operations always overlap; every sixth write has an unknown outcome, and each value is read
    // twice.
    let mut text = String::new();
    for round in 0..500 {
        let at = round * 100;
        for client in 0..6 {
            let end = if client == 0 { "?".to_owned() } else { (at + 60).to_string() };
            text.push_str(&format!("write {round}x{client} {}-{end}\n", at + client));
        }
        let last = (round * 7) % 6;
        text.push_str(&format!("read {round}x{last} {}-{}\n", at + 61, at + 70));
        text.push_str(&format!("read {round}x{last} {}-{}\n", at + 65, at + 90));
    }
    let figures = check(&history(&text), 1_000_000).unwrap();
    assert!(figures.steps < 100_000, "{figures:?}");
}

/// Tries every order of the operations, with and without each write of unknown outcome.
fn has_an_order(left: &[&Operation], value: Option<&str>) -> bool {
    if left.iter().all(|operation| operation.answered_at.is_none()) {
        return true;
    }
    (0..left.len()).any(|index| {
        let operation = left[index];
        let overtakes =
            left.iter().any(|other| other.answered_at.is_some_and(|ended| ended < operation.sent_at));
        let mut rest = left.to_vec();
        rest.remove(index);
        !overtakes
            && match &operation.action {
                Action::Write(new) => has_an_order(&rest, Some(new)),
                Action::Read(_) if operation.answered_at.is_none() => has_an_order(&rest, value),
                Action::Read(seen) => seen.as_deref() == value && has_an_order(&rest, value),
            }
    })
}

fn random_history(rng: &mut StdRng) -> Vec<Operation> {
    let values = ["a", "b", "c"];
    let mut fresh = 0;
    // In half of the histories every value is written only once, as in the cluster tests.
    let unique = rng.random_bool(0.5);
    (0..rng.random_range(1..=7))
        .map(|client| {
            let start = rng.random_range(0..12);
            let end = start + rng.random_range(0..6);
            let action = if rng.random_bool(0.45) {
                fresh += 1;
                let value =
                    if unique { format!("v{fresh}") } else { values[rng.random_range(0..3)].to_owned() };
                Action::Write(value)
            } else if rng.random_bool(0.15) {
                Action::Read(None)
            } else if unique {
                Action::Read(Some(format!("v{}", rng.random_range(1..=3))))
            } else {
                Action::Read(Some(values[rng.random_range(0..3)].to_owned()))
            };
            Operation {
                register: "r".to_owned(),
                client,
                action,
                sent_at: Duration::from_secs(start),
                answered_at: rng.random_bool(0.8).then_some(Duration::from_secs(end)),
            }
        })
        .collect()
}

/// proptest is not needed: a violation already reports a minimal subset, and a seed reproduces the history.
#[test]
fn the_search_agrees_with_trying_every_order() {
    let mut orders = 0;
    let mut violations = 0;
    for seed in 0..20_000 {
        let history = random_history(&mut StdRng::seed_from_u64(seed));
        let expected = has_an_order(&history.iter().collect::<Vec<_>>(), None);
        match check(&history, 10_000) {
            Ok(_) => {
                assert!(expected, "seed {seed}: no order, but one was found: {:#?}", lines(&history));
                orders += 1;
            }
            Err(Failure::Violation(violation)) => {
                assert!(!expected, "seed {seed}: {violation}\nin {:#?}", lines(&history));
                let core: Vec<&Operation> = violation.operations.iter().collect();
                assert!(!has_an_order(&core, None), "seed {seed}: {violation}");
                for index in 0..core.len() {
                    let mut rest = core.clone();
                    if matches!(rest.remove(index).action, Action::Read(_)) {
                        assert!(has_an_order(&rest, None), "seed {seed}: not the smallest: {violation}");
                    }
                }
                violations += 1;
            }
            Err(Failure::GaveUp { .. }) => panic!("seed {seed}: gave up on {:#?}", lines(&history)),
        }
    }
    assert!(orders > 2_000 && violations > 2_000, "{orders} with an order, {violations} without");
}
