//! The gRPC service for keys. Every call is translated into typed operations in a request batch.

mod batch;
pub(super) mod convert;
mod get_many;
mod scan;

use std::sync::Arc;

use flin_data::database::Database;
use flin_data::operation::{Read, Reply, Write};
use flin_dispatch::Services;
use flin_dispatch::keyspace::Keyspace;
use flin_groups::routing::requests::Requests;
use flin_proto::keys::keys_server::Keys;
use flin_proto::keys::{
    BatchRequest, BatchResponse, CompareAndSetRequest, CompareAndSetResponse, DeleteRequest,
    DeleteResponse, GetManyRequest, GetManyResponse, GetRequest, GetResponse, IncrementRequest,
    IncrementResponse, ScanRequest, ScanResponse, SetRequest, SetResponse, TransactionRequest,
    TransactionResponse,
};
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use super::caller::{Caller, authorized};
use super::memory_limit::{reservation_of, reserve, respond};
use crate::answer::GrpcResult;

/// The maximum number of writes in a batch, where each deleted key counts as one write. It also
/// limits the number of keys in the other calls.
const WRITES_MAX: usize = 10_000;

/// The maximum number of concurrent scans on a node. Each scan holds a page from several partitions
/// in memory.
const SCANS_MAX: usize = 8;

/// The `flin.v1.Keys` service.
pub(super) struct KeysService {
    services: Arc<Services>,
    scans: Semaphore,
}

/// Returns the keyspace, or fails if the node is not serving clients yet.
pub(super) fn keyspace(services: &Arc<Services>) -> Result<Keyspace<'_>, Status> {
    services.router().topology().serving.clone().map_err(Status::unavailable)?;
    Ok(Keyspace { database: Some(Database::DEFAULT), ..Keyspace::new(services) })
}

impl KeysService {
    pub(super) fn new(services: Arc<Services>) -> Self {
        KeysService { services, scans: Semaphore::new(SCANS_MAX) }
    }

    async fn write(&self, write: Write) -> Result<Reply, Status> {
        Ok(keyspace(&self.services)?.write(write).await?)
    }
}

#[tonic::async_trait]
impl Keys for KeysService {
    async fn get(&self, request: Request<GetRequest>) -> GrpcResult<GetResponse> {
        let reservation = reservation_of(&request);
        let GetRequest { key, consistency } = authorized(request, "get", |body| &body.key)?;
        let route = convert::route(consistency)?;
        let keyspace = Keyspace { route, ..keyspace(&self.services)? };
        let reply = keyspace.read(Read::GetWithTtl { key }).await?;
        respond(reservation.as_deref(), convert::found(reply)?)
    }

    async fn get_many(&self, request: Request<GetManyRequest>) -> GrpcResult<GetManyResponse> {
        let reservation = reservation_of(&request);
        let mut caller = Caller::of(&request)?;
        request.get_ref().keys.iter().try_for_each(|key| caller.check("get", key))?;

        let GetManyRequest { keys, consistency } = request.into_inner();
        let route = convert::route(consistency)?;
        let keyspace = Keyspace { route, ..keyspace(&self.services)? };
        let results = get_many::read(&keyspace, &keys).await?;
        respond(reservation.as_deref(), GetManyResponse { results })
    }

    async fn set(&self, request: Request<SetRequest>) -> GrpcResult<SetResponse> {
        let request = authorized(request, "set", |body| &body.key)?;
        let reply = self.write(convert::set(request)?).await?;
        Ok(Response::new(SetResponse { applied: convert::applied(&reply)? }))
    }

    async fn delete(&self, request: Request<DeleteRequest>) -> GrpcResult<DeleteResponse> {
        let mut caller = Caller::of(&request)?;
        request.get_ref().keys.iter().try_for_each(|key| caller.check("del", key))?;
        let deletions = batch::deletions(request.into_inner().keys)?;
        let deleted = batch::deleted(keyspace(&self.services)?.write_all(deletions).await?)?;
        Ok(Response::new(DeleteResponse { deleted }))
    }

    async fn increment(&self, request: Request<IncrementRequest>) -> GrpcResult<IncrementResponse> {
        let IncrementRequest { key, by } = authorized(request, "incrby", |body| &body.key)?;
        let reply = self.write(Write::Increment { key, by }).await?;
        Ok(Response::new(IncrementResponse { value: convert::integer(&reply)? }))
    }

    async fn compare_and_set(
        &self,
        request: Request<CompareAndSetRequest>,
    ) -> GrpcResult<CompareAndSetResponse> {
        let reservation = reservation_of(&request);
        let mut caller = Caller::of(&request)?;
        let CompareAndSetRequest { key, expected, value } = request.into_inner();
        caller.check("get", &key)?;
        caller.check(if value.is_some() { "set" } else { "del" }, &key)?;

        let write = Write::CompareAndSet { key, expected, value };
        let (applied, current) = match self.write(write).await? {
            Reply::Ok => (true, None),
            Reply::Nil => (false, None),
            Reply::Bytes(current) => {
                reserve(reservation.as_deref(), current.len())?;
                (false, Some(current))
            }
            reply => return Err(convert::unexpected(&reply)),
        };
        Ok(Response::new(CompareAndSetResponse { applied, current }))
    }

    async fn batch(&self, request: Request<BatchRequest>) -> GrpcResult<BatchResponse> {
        batch::authorize(Caller::of(&request)?, &request.get_ref().writes)?;
        let writes = request.into_inner().writes;
        let replies = keyspace(&self.services)?.write_all(batch::operations(&writes)?).await?;
        Ok(Response::new(BatchResponse { results: batch::results(&writes, replies)? }))
    }

    async fn transaction(
        &self,
        request: Request<TransactionRequest>,
    ) -> GrpcResult<TransactionResponse> {
        let mut caller = Caller::of(&request)?;
        request
            .get_ref()
            .conditions
            .iter()
            .try_for_each(|condition| caller.check("get", &condition.key))?;
        batch::authorize(caller, &request.get_ref().writes)?;

        let TransactionRequest { conditions, writes } = request.into_inner();
        let conditions = batch::conditions(conditions)?;
        let operations = batch::operations(&writes)?;
        let replies = keyspace(&self.services)?.write_if(conditions, operations).await?;
        let results = replies.map(|replies| batch::results(&writes, replies)).transpose()?;
        let applied = results.is_some();
        let results = results.unwrap_or_default();
        Ok(Response::new(TransactionResponse { applied, results }))
    }

    async fn scan(&self, request: Request<ScanRequest>) -> GrpcResult<ScanResponse> {
        let reservation = reservation_of(&request);
        let mut caller = Caller::of(&request)?;
        caller.check_request(&["scan".into()])?;
        let range = scan::Range::of(request.into_inner())?;
        let keyspace = keyspace(&self.services)?;
        let _permit = self.scans.try_acquire().map_err(|_| {
            Status::resource_exhausted(format!("{SCANS_MAX} scans are under way here, try later"))
        })?;
        let page = scan::readable_page(&keyspace, range, &caller.0).await?;
        respond(reservation.as_deref(), page)
    }
}
