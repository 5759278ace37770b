//! A device's main loop. Between sessions, the device waits for connection requests, the next periodic Inform,
//! scheduled tasks, and changes that it must report.

use std::pin::pin;
use std::time::Duration;

use rand::RngExt;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

use super::connection_requests::{Answer, ConnectionRequest, Port};
use super::login::{Account, challenge, is_admitted};
use super::{CwmpBox, Event};

/// Delay before retrying a failed session.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Duration of a reboot.
const RESTARTS_FOR: Duration = Duration::from_millis(500);
/// A duration that means "never".
const YEAR: Duration = Duration::from_secs(365 * 86_400);
/// Factory user name and password for connection requests.
const FACTORY: &str = "factory";

impl CwmpBox {
    /// Switches the device on: it sends an Inform, executes the edge's commands, listens for connection requests on its
    /// own loopback port, and sends periodic Informs. Dropping the future switches the device off.
    ///
    /// # Panics
    /// The loopback has no free port.
    pub async fn run(&self) {
        let mut events: Vec<Event> = vec!["1 BOOT".into()];
        if self.state.lock().is_new {
            events.insert(0, "0 BOOTSTRAP".into());
        }
        loop {
            events = self.run_program(events).await;
            sleep(RESTARTS_FOR).await;
        }
    }

    /// Runs until a reboot exits the simulated process. Returns the events to report afterwards.
    async fn run_program(&self, mut events: Vec<Event>) -> Vec<Event> {
        let mut port = Port::open(self.habits).await;
        let (path, nonce): (u64, u64) = rand::rng().random();
        let path = format!("/{path:016x}");
        let nonce = format!("{nonce:016x}");
        self.state
            .lock()
            .set("ManagementServer.ConnectionRequestURL", &format!("http://{}{path}", port.authority));
        let exits = |events: &[Event]| {
            self.habits.exits_at_restart && events.iter().any(|event| event.code == "1 BOOT")
        };
        loop {
            events = reject_during(self.serve(events, &exits), &mut port.requests).await;
            if events.is_empty() {
                events = self.idle(&mut port.requests, &path, &nonce).await;
            }
            if exits(&events) {
                return events;
            }
        }
    }

    /// Retries a session until it succeeds and executes the edge's commands, until nothing is left to do or report.
    /// Returns the events with which the simulated process exits, if any.
    async fn serve(&self, mut events: Vec<Event>, exits: &impl Fn(&[Event]) -> bool) -> Vec<Event> {
        loop {
            // The device remembers the events of a session that failed.
            while self.session(events.drain(..)).await.is_err() {
                sleep(RETRY_AFTER).await;
            }
            events = self.act().await;
            if events.is_empty() || exits(&events) {
                return events;
            }
        }
    }

    /// Waits for a reason to inform the edge.
    async fn idle(
        &self,
        requests: &mut mpsc::Receiver<ConnectionRequest>,
        path: &str,
        nonce: &str,
    ) -> Vec<Event> {
        let mut next_inform = pin!(sleep(self.inform_interval()));
        loop {
            let due = self.state.lock().tasks.iter().map(|task| task.due).min();
            tokio::select! {
                Some(request) = requests.recv() => {
                    if self.admit(request, path, nonce) {
                        return vec!["6 CONNECTION REQUEST".into()];
                    }
                }
                () = &mut next_inform => return vec!["2 PERIODIC".into()],
                () = sleep_until(due.unwrap_or_else(|| Instant::now() + YEAR)) => {
                    let events = self.act().await;
                    if !events.is_empty() {
                        return events;
                    }
                }
                // The event is already in the device's state.
                () = self.changed.notified() => return Vec::new(),
            }
        }
    }

    fn inform_interval(&self) -> Duration {
        let state = self.state.lock();
        let is_on = matches!(state.get("ManagementServer.PeriodicInformEnable").as_str(), "1" | "true");
        let interval = state.get("ManagementServer.PeriodicInformInterval").parse().ok();
        interval.filter(|_| is_on).map_or(YEAR, Duration::from_secs)
    }

    /// Responds to a connection request; returns true if it is accepted.
    fn admit(&self, request: ConnectionRequest, path: &str, nonce: &str) -> bool {
        let habits = self.habits;
        let account = if habits.keeps_credentials {
            Account { user: FACTORY.to_owned(), password: FACTORY.to_owned() }
        } else {
            let state = self.state.lock();
            Account {
                user: state.get("ManagementServer.ConnectionRequestUsername"),
                password: state.get("ManagementServer.ConnectionRequestPassword"),
            }
        };
        let ConnectionRequest { method, path: requested_path, authorization, answer } = request;
        let is_known = requested_path == path && method == "GET";
        let is_admitted = is_known
            && !habits.refuses_connection_requests
            && is_admitted(&authorization, &method, path, nonce, &account, habits);
        let reply = match (is_known, is_admitted) {
            (false, _) => Answer::NotFound,
            (true, false) => Answer::Challenge(challenge(nonce, habits)),
            (true, true) => Answer::Accepted,
        };
        // The request counts even if its sender has disconnected.
        let _ = answer.send(reply);
        is_admitted
    }
}

/// Runs `work` to completion, and meanwhile responds to connection requests with 503.
async fn reject_during<T>(
    work: impl Future<Output = T>,
    requests: &mut mpsc::Receiver<ConnectionRequest>,
) -> T {
    let mut work = pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return done,
            Some(request) = requests.recv() => {
                let _ = request.answer.send(Answer::Busy);
            }
        }
    }
}
