//! Makes a device's observations and attributes match its profile.
//!
//! An observation is stored before it is requested, so that every edge knows its token. It keeps the token, so a repeated
//! request replaces it on the device instead of adding another (RFC 7641 4.1).

use super::{
    firmware,
    negotiation::joined,
    presets::SettingFaults,
    record::{Attributes, Observation, Origin, State},
    requester::{Reply, SessionError, accepted, invalid},
    session::Lwm2mSession,
    values::{SENSOR_UNIT, sensor_of},
};
use banyan_coap::protocol::{Kind, option};
use banyan_management::{
    common::Fault,
    lwm2m::{Decoded, ResourcePath},
};
use banyan_registry::profile::{PATHS_MAX, PREFIX, PathPattern};
use std::collections::{BTreeMap, BTreeSet};
use tracing::{debug, warn};

/// Values of the Observe option.
const REGISTER: u32 = 0;
const DEREGISTER: u32 = 1;

impl Lwm2mSession<'_> {
    /// Sends the requests that are necessary, which are usually none. Returns the settings that have not taken effect.
    pub(super) async fn set_up_observations(&mut self) -> Result<SettingFaults, SessionError> {
        let mut wanted: Vec<_> =
            self.profile_paths().into_iter().map(|paths| (paths, Origin::Profile)).collect();
        let excess = self.check_count(wanted.len());
        wanted.truncate(PATHS_MAX);
        if self.state.commands.iter().any(|command| command.cmd_type == "DOWNLOAD") {
            wanted.extend(firmware::OBSERVED.map(|path| (path.to_owned(), Origin::Firmware)));
        }
        for observation in self.setup.observations.clone() {
            let is_commanded = matches!(observation.origin, Origin::Command(_));
            if !is_commanded && !wanted.iter().any(|(paths, _)| *paths == observation.paths) {
                Box::pin(self.deregister(&observation)).await?;
                self.setup.observations.retain(|other| other.number != observation.number);
            }
        }
        for (paths, origin) in wanted {
            let observation = self.observation_of(paths, origin.clone());
            if observation.origin == Origin::Firmware {
                observation.origin = origin;
            }
        }
        // Attributes come first, because without them some devices notify many times per second.
        let attributes_fault = self.set_up_attributes().await?;
        let mut pending = self.setup.observations.clone();
        pending.retain(|observation| observation.state == State::Pending);
        if pending.iter().any(|observation| !self.record.setup.observations.contains(observation)) {
            self.save_setup().await?;
        }
        let mut new_fault = None;
        for observation in pending {
            if let Err(fault) = Box::pin(self.observe(&observation)).await? {
                debug!(device = %self.device.path, paths = observation.paths, why = fault.text, "failed to observe a resource");
                new_fault = new_fault.or((observation.origin == Origin::Profile).then_some(fault));
            }
        }
        let mut observations =
            self.setup.observations.iter().filter(|observation| observation.origin == Origin::Profile);
        let observe_fault = excess
            .or_else(|| observations.find_map(|observation| fault_of(&observation.state)))
            .or(new_fault);
        let faults = [("observe", observe_fault), ("attributes", attributes_fault)];
        Ok(faults
            .into_iter()
            .filter_map(|(setting, fault)| fault.map(|fault| (format!("{PREFIX}{setting}"), fault)))
            .collect())
    }

    /// Starts an observation for the `observe` command, and returns the current values.
    pub(super) async fn start_observation(
        &mut self,
        paths: &[ResourcePath],
        attributes: String,
    ) -> Reply<Decoded> {
        let paths = joined(paths);
        let is_other =
            |other: &&Observation| matches!(other.origin, Origin::Command(_)) && other.paths != paths;
        if self.setup.observations.iter().filter(is_other).count() >= PATHS_MAX {
            return Ok(Err(invalid(format!(
                "commands have started {PATHS_MAX} observations; cancel one first"
            ))));
        }
        let before = self.setup.observations.clone();
        let observation = self.observation_of(paths, Origin::Profile);
        observation.origin = Origin::Command(attributes);
        observation.state = State::Pending;
        let observation = observation.clone();
        self.save_setup().await?;
        let reply = self.observe(&observation).await?;
        if reply.is_err() {
            self.setup.observations = before;
        }
        self.save_setup().await?;
        Ok(reply)
    }

    /// Ends an observation for the `cancel` command. One that the profile lists stays canceled until the next Register.
    pub(super) async fn cancel_observation(&mut self, paths: &[ResourcePath]) -> Reply<()> {
        let paths = joined(paths);
        let Some(index) = self.setup.observations.iter().position(|observation| observation.paths == paths)
        else {
            return Ok(Err(invalid(format!("path: {paths} is not observed"))));
        };
        self.deregister(&self.setup.observations[index].clone()).await?;
        let observation = &mut self.setup.observations[index];
        observation.origin = Origin::Profile;
        observation.state = State::Cancelled;
        self.save_setup().await.map(Ok)
    }

    /// Returns the paths of each observation in the profile, or else those of the resources that have a container.
    fn profile_paths(&self) -> Vec<String> {
        let Some(observations) = &self.requester.profile.observe else {
            let instances = self.record.registration.objects.iter().filter(|path| path.ids().len() == 2);
            return instances
                .flat_map(|instance| self.requester.resources.observed(instance))
                .map(|path| path.to_string())
                .collect();
        };
        let mut all = Vec::new();
        for patterns in observations {
            let paths: Vec<_> = patterns.iter().flat_map(|pattern| self.select(pattern)).collect();
            all.extend(paths.chunks(if patterns.len() > 1 { PATHS_MAX } else { 1 }).map(joined));
        }
        all
    }

    fn select(&self, pattern: &PathPattern) -> BTreeSet<ResourcePath> {
        let objects = self.record.registration.objects.iter();
        objects.filter_map(|object| pattern.select(object.ids())).map(|ids| ResourcePath::of(&ids)).collect()
    }

    fn check_count(&self, count: usize) -> Option<Fault> {
        if count > PATHS_MAX && self.has_registered {
            warn!(device = %self.device.path, count, limit = PATHS_MAX, "a device has too many paths to observe; list whole objects in its profile");
        }
        (count > PATHS_MAX).then(|| {
            invalid(format!(
                "only the first {PATHS_MAX} of {count} paths are used; list whole objects instead"
            ))
        })
    }

    /// Returns the observation of some paths, and adds it if it is new.
    fn observation_of(&mut self, paths: String, origin: Origin) -> &mut Observation {
        let setup = &mut self.setup;
        let index = setup.observations.iter().position(|observation| observation.paths == paths);
        let index = index.unwrap_or_else(|| {
            let mut numbers = (1..=u16::MAX).map(|step| setup.last_number.wrapping_add(step));
            let number =
                numbers.find(|number| setup.observations.iter().all(|other| other.number != *number));
            setup.last_number = number.unwrap_or_default();
            setup.observations.push(Observation {
                number: setup.last_number,
                paths,
                origin,
                state: State::Pending,
            });
            setup.observations.len() - 1
        });
        &mut setup.observations[index]
    }

    /// Requests a stored observation, and records the outcome.
    async fn observe(&mut self, observation: &Observation) -> Reply<Decoded> {
        let reply = self.register(observation).await?;
        self.observation_of(observation.paths.clone(), observation.origin.clone()).state = state_of(&reply);
        Ok(reply.flatten())
    }

    /// Returns the first values. The device keeps notifying even if they are invalid, which is the inner error.
    async fn register(&mut self, observation: &Observation) -> Reply<Result<Decoded, Fault>> {
        let paths = observation.paths();
        for [object, instance] in paths.iter().filter_map(sensor_of).collect::<BTreeSet<_>>() {
            // The unit is optional.
            let unit = self
                .requester
                .read(&ResourcePath::of(&[object, instance, SENSOR_UNIT]))
                .await?
                .unwrap_or_default();
            self.server.remember_units(self.device, &unit).await.map_err(SessionError::Tree)?;
        }
        if let Origin::Command(query) = &observation.origin
            && !query.is_empty()
        {
            for path in &paths {
                accepted!(self.requester.write_attributes(path, query).await?);
            }
        }
        let reply = self.requester.get(&paths, Some((self.record.token(observation.number), REGISTER))).await;
        self.device.contact.lock().sequences.restart(observation.number);
        let response = accepted!(reply?);
        let link = &self.requester.link;
        let is_observed = response.value(option::OBSERVE).is_some();
        // A separate response looks like a notification, and is stored as one.
        if link.is_reliable() || response.kind == Kind::Acknowledgement || !is_observed {
            let stored = self.server.store_message(self.device, Some(observation), &response, link).await;
            if let Err(fault) = stored.map_err(SessionError::Tree)?.map_err(invalid) {
                return Ok(if is_observed { Ok(Err(fault)) } else { Err(fault) });
            }
        }
        if !is_observed {
            return Ok(Err(invalid(format!("the device does not support observing {}", observation.paths))));
        }
        Ok(Ok(self.requester.decode(&paths, &response)))
    }

    /// Tells the device to stop notifying. If it rejects the request, its next notification gets a Reset instead.
    async fn deregister(&mut self, observation: &Observation) -> Result<(), SessionError> {
        if observation.state == State::Active {
            let cancel = (self.record.token(observation.number), DEREGISTER);
            if let Err(fault) = self.requester.get(&observation.paths(), Some(cancel)).await? {
                debug!(device = %self.device.path, why = fault.text, "a device rejected the cancellation of an observation");
            }
            // Wakaama forgets the attributes with the observation.
            for attributes in
                self.setup.attributes.iter_mut().filter(|attributes| attributes.path == observation.paths)
            {
                attributes.state = State::Pending;
            }
        }
        Ok(())
    }

    /// Writes the profile's attributes, and unsets those that it no longer has. Returns the first fault.
    async fn set_up_attributes(&mut self) -> Result<Option<Fault>, SessionError> {
        let mut wanted = BTreeMap::new();
        for (pattern, query) in &self.requester.profile.attributes {
            wanted.extend(self.select(pattern).into_iter().map(|path| (path, query.clone())));
        }
        let excess = self.check_count(wanted.len());
        let mut wanted: BTreeMap<_, _> = wanted.into_iter().take(PATHS_MAX).collect();
        for path in
            self.setup.attributes.iter().filter_map(|attributes| ResourcePath::parse(&attributes.path))
        {
            wanted.entry(path).or_default();
        }
        for (path, query) in wanted {
            let name = path.to_string();
            let old = self.setup.attributes.iter().find(|old| old.path == name);
            if old.is_some_and(|old| old.query == query && old.state != State::Pending) {
                continue;
            }
            // A device that has rejected an attribute may also reject a request that unsets it.
            let old = old.filter(|old| fault_of(&old.state).is_none());
            let change = replacement(old.map_or("", |old| &old.query), &query);
            let reply = if change.is_empty() {
                Ok(())
            } else {
                Box::pin(self.requester.write_attributes(&path, &change)).await?
            };
            self.setup.attributes.retain(|old| old.path != name);
            if !query.is_empty() {
                self.setup.attributes.push(Attributes { path: name, query, state: state_of(&reply) });
            } else if let Err(fault) = reply {
                debug!(device = %self.device.path, why = fault.text, "failed to unset the attributes of a path");
            }
        }
        Ok(excess.or_else(|| self.setup.attributes.iter().find_map(|attributes| fault_of(&attributes.state))))
    }
}

/// Returns the query that sets the new attributes, and unsets the old ones that are not among them.
fn replacement(old: &str, new: &str) -> String {
    fn names(query: &str) -> impl Iterator<Item = &str> {
        query.split('&').filter_map(|parameter| parameter.split('=').next())
    }
    let unset = names(old).filter(|old| names(new).all(|new| new != *old));
    unset.chain([new]).filter(|part| !part.is_empty()).collect::<Vec<_>>().join("&")
}

fn state_of<T>(reply: &Result<T, Fault>) -> State {
    match reply {
        Ok(_) => State::Active,
        Err(Fault { code, text }) => State::Rejected(Box::new((code.clone(), text.clone()))),
    }
}

fn fault_of(state: &State) -> Option<Fault> {
    let State::Rejected(fault) = state else { return None };
    Some(Fault { code: fault.0.clone(), text: fault.1.clone() })
}
