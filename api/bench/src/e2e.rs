//! `bench e2e`: sends and receives at the same time. Latency is from the planned start of a send to the arrival of the
//! message at the consumer.

use std::sync::Arc;

use client::access::ClientError;

use super::Load;
use super::meter::Meter;
use super::report::Report;
use super::target::{Target, end_sessions};
use super::window::Window;
use super::{receive, send};

/// Maximum concurrent polls. More polls only add load.
const POLLS_MAX: usize = 16;

/// Runs producers and consumers. Producers wait while `window` is full.
pub async fn run(load: &Load, window: &Window, show: impl Fn(&Meter)) -> Result<Report, ClientError> {
    let target = Target::open(load).await?;
    target.make_group(load).await?;
    target.skip_backlog(load).await;
    let sessions = target.begin_sessions(&receive::consumer(load)).await;
    let polls = Load { in_flight: load.in_flight.min(POLLS_MAX), batch: receive::BATCH_MAX, ..load.clone() };
    let queues = receive::queues(&polls, &target).await?;
    let run: u64 = rand::random();
    let meter = Arc::new(Meter::begin(load));
    let mut consumers = receive::spawn(&polls, &queues, &meter, Some(run), window);
    let mut producers = send::spawn(load, &target, &meter, Some(run), window);
    send::finish(&mut producers, &meter, show, |_| false).await;
    consumers.abort_all();
    end_sessions(sessions).await;
    Ok(meter.report(false))
}
