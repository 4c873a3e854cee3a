//! Keys over gRPC: every call becomes operations of partitions, wherever they are led.

mod batch;
mod consistency;
pub(super) mod convert;
mod scan;

use bytes::Bytes;
use flin_commands::keyspace::Keyspace;
use flin_commands::transaction::Transactions;
use flin_data::database::Database;
use flin_data::operation::{Read, Reply, Write};
use flin_groups::routing::requests::Requests;
use flin_proto::keys::keys_server::Keys;
use flin_proto::keys::{
    BatchRequest, BatchResponse, CompareAndSetRequest, CompareAndSetResponse, DeleteRequest,
    DeleteResponse, GetRequest, GetResponse, IncrementRequest, IncrementResponse, ScanRequest,
    ScanResponse, SetRequest, SetResponse, TransactionRequest, TransactionResponse,
};
use prost::Message;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use super::caller::{Caller, authorized};
use super::memory_limit::{reservation_of, reserve};

/// The most writes of a batch, the keys of its deletions counted one by one, and the most keys of a
/// deletion.
const WRITES_MAX: usize = 10_000;

/// Scans that a node answers at a time; each holds a page of several partitions in memory.
const SCANS_MAX: usize = 8;

/// `flin.v1.Keys` over [`Requests`].
pub(super) struct KeysService<R> {
    requests: R,
    transactions: Transactions,
    scans: Semaphore,
}

/// The keyspace, once clients are served.
pub(super) fn keyspace<R: Requests>(requests: &R) -> Result<Keyspace<'_, R>, Status> {
    let topology = requests.topology();
    topology.serving.clone().map_err(Status::unavailable)?;
    let cluster = topology.cluster.as_ref();
    let cluster = cluster.ok_or_else(|| Status::unavailable("the cluster is not known yet"))?;
    Ok(Keyspace {
        database: Some(Database::DEFAULT),
        ..Keyspace::new(requests, cluster.partitions)
    })
}

impl<R: Requests> KeysService<R> {
    pub(super) fn new(requests: R, transactions: Transactions) -> Self {
        KeysService { requests, transactions, scans: Semaphore::new(SCANS_MAX) }
    }

    fn keyspace(&self) -> Result<Keyspace<'_, R>, Status> {
        keyspace(&self.requests)
    }

    async fn write(&self, key: &Bytes, write: Write) -> Result<Reply, Status> {
        Ok(self.keyspace()?.write(key, write).await?)
    }
}

#[tonic::async_trait]
impl<R: Requests> Keys for KeysService<R> {
    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        let reservation = reservation_of(&request);
        let GetRequest { key, consistency } = authorized(request, "get", |it| &it.key)?;
        let consistency = consistency::wanted(consistency)?;
        let keyspace = Keyspace { route: consistency::route(consistency), ..self.keyspace()? };
        let reply = keyspace.read(&key, Read::GetWithTtl { key: key.clone() }).await?;
        let found = convert::found(reply)?;
        reserve(reservation.as_deref(), found.encoded_len())?;
        Ok(Response::new(found))
    }

    async fn set(&self, request: Request<SetRequest>) -> Result<Response<SetResponse>, Status> {
        let request = authorized(request, "set", |it| &it.key)?;
        let key = request.key.clone();
        let reply = self.write(&key, convert::set(request)?).await?;
        Ok(Response::new(SetResponse { applied: convert::applied(&reply)? }))
    }

    async fn delete(
        &self,
        request: Request<DeleteRequest>,
    ) -> Result<Response<DeleteResponse>, Status> {
        let mut caller = Caller::of(&request)?;
        request.get_ref().keys.iter().try_for_each(|key| caller.check("del", key))?;
        let deleted = self.delete_all(request.into_inner().keys).await?;
        Ok(Response::new(DeleteResponse { deleted }))
    }

    async fn increment(
        &self,
        request: Request<IncrementRequest>,
    ) -> Result<Response<IncrementResponse>, Status> {
        let IncrementRequest { key, by } = authorized(request, "incrby", |it| &it.key)?;
        let reply = self.write(&key.clone(), Write::Increment { key, by }).await?;
        Ok(Response::new(IncrementResponse { value: convert::integer(&reply)? }))
    }

    async fn compare_and_set(
        &self,
        request: Request<CompareAndSetRequest>,
    ) -> Result<Response<CompareAndSetResponse>, Status> {
        let reservation = reservation_of(&request);
        let mut caller = Caller::of(&request)?;
        let CompareAndSetRequest { key, expected, value } = request.into_inner();
        caller.check("get", &key)?;
        caller.check(if value.is_some() { "set" } else { "del" }, &key)?;
        let write = Write::CompareAndSet { key: key.clone(), expected, value };
        let (applied, current) = match self.write(&key, write).await? {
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

    async fn batch(
        &self,
        request: Request<BatchRequest>,
    ) -> Result<Response<BatchResponse>, Status> {
        batch::authorize(Caller::of(&request)?, &request.get_ref().writes)?;
        let results = self.write_all(request.into_inner().writes).await?;
        Ok(Response::new(BatchResponse { results }))
    }

    async fn transaction(
        &self,
        request: Request<TransactionRequest>,
    ) -> Result<Response<TransactionResponse>, Status> {
        let mut caller = Caller::of(&request)?;
        request.get_ref().conditions.iter().try_for_each(|it| caller.check("get", &it.key))?;
        batch::authorize(caller, &request.get_ref().writes)?;
        let results = self.write_atomically(request.into_inner()).await?;
        Ok(Response::new(TransactionResponse {
            applied: results.is_some(),
            results: results.unwrap_or_default(),
        }))
    }

    async fn scan(&self, request: Request<ScanRequest>) -> Result<Response<ScanResponse>, Status> {
        let reservation = reservation_of(&request);
        let mut caller = Caller::of(&request)?;
        caller.check_request(&["scan".into()])?;
        let range = scan::Range::of(request.into_inner())?;
        let keyspace = self.keyspace()?;
        let _place = self.scans.try_acquire().map_err(|_| {
            Status::resource_exhausted(format!("{SCANS_MAX} scans are under way here, try later"))
        })?;
        let page = scan::readable_page(&keyspace, range, &caller.0).await?;
        reserve(reservation.as_deref(), page.encoded_len())?;
        Ok(Response::new(page))
    }
}
