//! Reduces a scenario with a difference to a small one that still has a difference.

use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream;

use crate::compare::{Difference, Outcome, Pair};
use crate::packet::Message;
use crate::rules::legalize;
use crate::scenario::{Action, Connect, Filter, Profile, Request, Scenario};

/// The timeout for a packet while shrinking. The result is confirmed with the normal timeout.
const PATIENCE: Duration = Duration::from_secs(1);
/// The time after which no further round of reductions starts.
const DURATION_MAX: Duration = Duration::from_secs(90);
const CONCURRENCY: usize = 8;
const CONFIRMATIONS_MAX: usize = 15;

/// Returns the smallest difference found, or `None` if no smaller scenario reproduces one.
pub(crate) async fn shrink(pair: Pair<'_>, original: &Difference) -> Option<Difference> {
    let start = Instant::now();
    let hasty = Pair { patience: PATIENCE, ..pair };
    let mut reductions: Vec<Scenario> = Vec::new();
    while start.elapsed() < DURATION_MAX {
        let candidates = smaller(reductions.last().unwrap_or(&original.scenario));
        let mut outcomes =
            stream::iter(&candidates).map(|candidate| hasty.compare(candidate)).buffered(CONCURRENCY);
        let reduction = loop {
            match outcomes.next().await {
                Some(Outcome::Difference(difference)) => break Some(difference.scenario),
                Some(_) => {}
                None => break None,
            }
        };
        let Some(reduction) = reduction else { break };
        reductions.push(reduction);
    }
    // A race does not show in every run, and a busy machine can make a packet miss the short timeout.
    for scenario in reductions.iter().rev().flat_map(|scenario| [scenario; 3]).take(CONFIRMATIONS_MAX) {
        if let Outcome::Difference(difference) = pair.compare(scenario).await {
            return Some(difference);
        }
    }
    None
}

/// Returns the legal scenarios that are one reduction smaller, the largest reductions first.
fn smaller(scenario: &Scenario) -> Vec<Scenario> {
    let mut candidates = Vec::new();
    let mut add = |change: &dyn Fn(&mut Scenario)| {
        let mut candidate = scenario.clone();
        change(&mut candidate);
        candidates.push(legalize(candidate));
    };
    for client in 0..scenario.clients.len() {
        add(&|candidate| candidate.steps.retain(|step| step.client != client));
    }
    for length in [4, 2, 1] {
        for start in (0..scenario.steps.len().saturating_sub(length)).step_by(length).rev() {
            add(&|candidate| drop(candidate.steps.drain(start..start + length)));
        }
    }
    for (client, profile) in scenario.clients.iter().enumerate() {
        add(&|candidate| candidate.clients[client] = Profile::plain(profile.version));
    }
    for (index, step) in scenario.steps.iter().enumerate() {
        for action in simpler_actions(&step.action) {
            add(&|candidate| candidate.steps[index].action = action.clone());
        }
    }
    // Every reduction shortens the script, unless it has changed nothing.
    let length = scenario.to_string().len();
    candidates.retain(|candidate| candidate.to_string().len() < length);
    candidates
}

fn simpler_actions(action: &Action) -> Vec<Action> {
    match action {
        Action::Connect { connect, birth } => {
            let mut connects = vec![connect.clone(); 2];
            connects[0].will = None;
            connects[1].properties.clear();
            for will in connect.will.iter().flat_map(simpler_messages) {
                connects.push(Connect { will: Some(will), ..connect.clone() });
            }
            let births = birth.iter().flat_map(simpler_messages).map(Some).chain([None]);
            let births = births.map(|birth| Action::Connect { connect: connect.clone(), birth });
            births
                .chain(connects.into_iter().map(|connect| Action::Connect { connect, birth: birth.clone() }))
                .collect()
        }
        Action::Send(requests) => {
            let mut lists: Vec<Vec<Request>> = without_each(requests).collect();
            for (index, request) in requests.iter().enumerate() {
                for simpler in simpler_requests(request) {
                    lists.push([&requests[..index], &[simpler], &requests[index + 1..]].concat());
                }
            }
            lists.into_iter().map(Action::Send).collect()
        }
        Action::Retry(message, retry) => {
            let publish = Action::Send(vec![Request::Publish { message: message.clone(), alias: None }]);
            [publish]
                .into_iter()
                .chain(simpler_messages(message).map(|message| Action::Retry(message, *retry)))
                .collect()
        }
        _ => Vec::new(),
    }
}

fn simpler_requests(request: &Request) -> Vec<Request> {
    match request {
        Request::Publish { message, alias } => {
            let simpler =
                simpler_messages(message).map(|message| Request::Publish { message, alias: *alias });
            simpler.chain([Request::Publish { message: message.clone(), alias: None }]).collect()
        }
        // All members of a shared subscription must keep the same options and identifier.
        Request::Subscribe { filters, .. } if filters.iter().any(Filter::is_shared) => Vec::new(),
        Request::Subscribe { filters, identifier } => {
            let plain =
                |filter: &Filter| Filter { text: filter.text.clone(), qos: filter.qos, ..Filter::default() };
            let lists = without_each(filters).chain([filters.iter().map(plain).collect()]);
            let simpler = lists.map(|filters| Request::Subscribe { filters, identifier: *identifier });
            simpler.chain([Request::Subscribe { filters: filters.clone(), identifier: None }]).collect()
        }
        Request::Unsubscribe(texts) => without_each(texts).map(Request::Unsubscribe).collect(),
    }
}

fn simpler_messages(message: &Message) -> impl Iterator<Item = Message> {
    let lists = [Vec::new()].into_iter().chain(without_each(&message.properties));
    let simpler = lists.map(|properties| Message { properties, ..message.clone() });
    simpler.chain([Message { retain: false, ..message.clone() }])
}

fn without_each<T: Clone>(items: &[T]) -> impl Iterator<Item = Vec<T>> {
    (0..items.len()).map(|index| [&items[..index], &items[index + 1..]].concat())
}
