//! The `flin.admin.v1.Catalog` service, which gives the `flin` tool the console's views.

use std::sync::Arc;
use std::time::Duration;

use flin_proto::admin::catalog_server::Catalog;
use flin_proto::admin::{
    Activity, Backlog, GetActivityRequest, GetBacklogRequest, GetSlowLogRequest, GetUsageRequest,
    Grouping, SlowLog, Usage,
};
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use tonic::{Request, Response, Status};

use super::call::Call;
use super::usage::Measurement;
use super::{Console, diagnostics};
use crate::api::auth::{HeaderError, Login};

/// The maximum number of rows in a list.
const ROWS_MAX: u32 = 1_000;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct CatalogService(pub(super) Arc<Console>);

impl CatalogService {
    fn call<T>(&self, request: &Request<T>) -> Result<Call, Status> {
        let login = request.extensions().get::<Login>().ok_or(HeaderError::Missing)?.clone();
        Ok(Call { console: self.0.clone(), login, is_anonymous: false })
    }
}

#[tonic::async_trait]
impl Catalog for CatalogService {
    type GetUsageStream = BoxStream<'static, Result<Usage, Status>>;

    async fn get_backlog(
        &self,
        request: Request<GetBacklogRequest>,
    ) -> Result<Response<Backlog>, Status> {
        let login = self.call(&request)?.login;
        let snapshot = self.0.catalog.snapshot().await;
        let count = rows(request.get_ref().count);
        Ok(Response::new(Backlog {
            queues: snapshot.queue_backlog(&login, count),
            groups: snapshot.group_backlog(&login, count),
            gaps: snapshot.gaps.clone(),
            time_ms: snapshot.time_ms,
        }))
    }

    async fn get_slow_log(
        &self,
        request: Request<GetSlowLogRequest>,
    ) -> Result<Response<SlowLog>, Status> {
        let count = rows(request.get_ref().count);
        Ok(Response::new(diagnostics::slow_requests(&self.call(&request)?, count).await?))
    }

    async fn get_activity(
        &self,
        request: Request<GetActivityRequest>,
    ) -> Result<Response<Activity>, Status> {
        let GetActivityRequest { by, count } = *request.get_ref();
        let by = Grouping::try_from(by)
            .map_err(|_| Status::invalid_argument("group by user, command or key"))?;
        Ok(Response::new(diagnostics::activity(&self.call(&request)?, by, rows(count)).await?))
    }

    async fn get_usage(
        &self,
        request: Request<GetUsageRequest>,
    ) -> Result<Response<Self::GetUsageStream>, Status> {
        let call = self.call(&request)?;
        let GetUsageRequest { database, prefix, delimiter, count } = request.into_inner();
        let measurement = Measurement::new(call, database.into(), prefix, &delimiter)?;

        let totals = stream::unfold(Some(measurement), move |measurement| async move {
            let mut measurement = measurement?;
            if measurement.is_outdated() {
                let message = "the user's permissions have changed; try again";
                return Some((Err(Status::unavailable(message)), None));
            }

            measurement.advance(PROGRESS_INTERVAL).await;
            let usage = measurement.usage(rows(count));
            let rest = (!usage.is_complete).then_some(measurement);
            Some((Ok(usage), rest))
        });
        Ok(Response::new(totals.boxed()))
    }
}

fn rows(count: u32) -> usize {
    count.min(ROWS_MAX) as usize
}
