//! Compares the name servers of a source. Each one knows only the brokers that register with it, and a mirror copies by the routes of
//! the first one that answers.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use machine::handover::{Cause, LeftBehind};
use machine::mirrors::{NewMirror, matches};
use machine::rules::names::is_reserved_topic;
use tokio::time::timeout;

use super::layout::is_of_system;
use super::tables::{Route, TopicNames};
use super::{GET_ALL_TOPICS, RocketMq, route_in, route_request, table};
use crate::frame::Fields;
use crate::limits::SOURCE_CONNECT_WAIT;

impl RocketMq {
    /// The selected topics with queues on a broker that only another name server lists.
    pub(super) async fn unlisted(&self, link: &NewMirror) -> Result<Vec<LeftBehind>, String> {
        if self.name_servers.len() < 2 {
            return Ok(Vec::new());
        }
        let mut asked = Vec::new();
        for address in &self.name_servers {
            // A name server that is down or hangs must not use up the time of a promotion.
            asked.push(timeout(SOURCE_CONNECT_WAIT, self.selected_routes(address, link)));
        }
        let mut listed: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for answer in join_all(asked).await {
            let Ok(Ok(routes)) = answer else { continue };
            for (topic, route) in routes {
                listed.entry(topic).or_default().extend(brokers(route));
            }
        }
        let topics: Vec<String> = listed.keys().cloned().collect();
        let used = self.routes_of(&topics).await?;
        let mut found = Vec::new();
        for ((topic, all), route) in listed.into_iter().zip(used) {
            let known = route.map(brokers).unwrap_or_default();
            let others: Vec<&str> = all.difference(&known).map(String::as_str).collect();
            if !others.is_empty() {
                let text = format!(
                    "topic {topic} has queues on {} that are not copied, because the first name server does not list them: add all \
                     name servers to `namesrvAddr` on those brokers",
                    others.join(", ")
                );
                found.push(LeftBehind::new(&topic, "", Cause::Topic(text)));
            }
        }
        Ok(found)
    }

    /// The routes of the selected topics at one name server.
    async fn selected_routes(&self, address: &str, link: &NewMirror) -> Result<Vec<(String, Route)>, String> {
        let mut names = Vec::new();
        for answer in self.connections.ask(address, vec![(GET_ALL_TOPICS, Fields::new())]).await? {
            names.extend(table::<TopicNames>(&answer)?.topic_list);
        }
        names.retain(|name| matches(&link.topics, name) && !is_reserved_topic(name));
        let requests = names.iter().map(|name| route_request(name)).collect();
        let answers = self.connections.ask(address, requests).await?;
        let mut routes = Vec::new();
        for (name, answer) in names.into_iter().zip(answers) {
            if let Some(route) = route_in(&answer)?.filter(|route| !is_of_system(route, &name)) {
                routes.push((name, route));
            }
        }
        Ok(routes)
    }
}

/// The names of the brokers with queues in a route.
fn brokers(route: Route) -> BTreeSet<String> {
    let queues = route.queue_datas.into_iter();
    queues.filter(|it| it.read_queue_nums > 0 || it.write_queue_nums > 0).map(|it| it.broker_name).collect()
}
