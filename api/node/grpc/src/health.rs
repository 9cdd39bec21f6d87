//! gRPC's health service. The usual names are serving as long as the process runs, so liveness probes can use them.

use std::sync::Arc;

use broker::Broker;
use tokio::time::Instant;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use tonic_health::server::{HealthReporter, HealthService};
use wire::READY_SERVICE;

/// Answers for [`READY_SERVICE`], and leaves all other names to the library.
pub struct NodeHealth {
    broker: Arc<Broker>,
    others: HealthService,
}

impl NodeHealth {
    /// `services` are the full names of the port's services.
    pub async fn server(broker: Arc<Broker>, services: &[&str]) -> HealthServer<NodeHealth> {
        let reporter = HealthReporter::new();
        for name in services {
            reporter.set_service_status(name, tonic_health::ServingStatus::Serving).await;
        }
        HealthServer::new(NodeHealth { broker, others: HealthService::from_health_reporter(reporter) })
    }
}

#[tonic::async_trait]
impl Health for NodeHealth {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        if request.get_ref().service != READY_SERVICE {
            return self.others.check(request).await;
        }
        let (facts, authorizer) = (&self.broker.facts, &self.broker.access.authorizer);
        let status = match facts.ready(Instant::now()).await {
            Ok(()) if authorizer.check_key(&facts.catalog()).is_ok() => ServingStatus::Serving,
            _ => ServingStatus::NotServing,
        };
        Ok(Response::new(HealthCheckResponse { status: status.into() }))
    }

    type WatchStream = <HealthService as Health>::WatchStream;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        self.others.watch(request).await
    }
}
