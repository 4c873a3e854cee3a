//! Calls to clusters for users.

use flin_proto::admin::users_client::UsersClient;
use flin_proto::admin::{DeleteUserRequest, ListUsersRequest, PutUserRequest, User};
use futures::FutureExt;
use futures::future::BoxFuture;
use tonic::Code;

use crate::nodes::{NodeError, RemoteNodes};
use crate::observe::ClusterEndpoint;

/// The calls to clusters for users. They are idempotent. Tests replace them.
pub trait Users: Send + Sync {
    /// Lists the users.
    fn list<'a>(&'a self, at: &'a ClusterEndpoint) -> BoxFuture<'a, Result<Vec<User>, NodeError>>;

    /// Creates or replaces a user.
    fn put<'a>(
        &'a self,
        at: &'a ClusterEndpoint,
        user: PutUserRequest,
    ) -> BoxFuture<'a, Result<(), NodeError>>;

    /// Deletes a user, which closes its connections.
    fn delete<'a>(
        &'a self,
        at: &'a ClusterEndpoint,
        user: DeleteUserRequest,
    ) -> BoxFuture<'a, Result<(), NodeError>>;
}

impl Users for RemoteNodes {
    fn list<'a>(&'a self, at: &'a ClusterEndpoint) -> BoxFuture<'a, Result<Vec<User>, NodeError>> {
        async move {
            let connection = at.connect().await?;
            let mut users = UsersClient::new(connection.channel());
            match users.list_users(connection.request(ListUsersRequest {})).await {
                // Nodes of 0.1.0 have no users.
                Err(status) if status.code() == Code::Unimplemented => Ok(Vec::new()),
                response => connection.check("list users", response).map(|listed| listed.users),
            }
        }
        .boxed()
    }

    fn put<'a>(
        &'a self,
        at: &'a ClusterEndpoint,
        user: PutUserRequest,
    ) -> BoxFuture<'a, Result<(), NodeError>> {
        async move {
            let connection = at.connect().await?;
            let mut users = UsersClient::new(connection.channel());
            connection.check("put user", users.put_user(connection.request(user)).await).map(|_| ())
        }
        .boxed()
    }

    fn delete<'a>(
        &'a self,
        at: &'a ClusterEndpoint,
        user: DeleteUserRequest,
    ) -> BoxFuture<'a, Result<(), NodeError>> {
        async move {
            let connection = at.connect().await?;
            let mut users = UsersClient::new(connection.channel());
            let response = users.delete_user(connection.request(user)).await;
            connection.check("delete user", response).map(|_| ())
        }
        .boxed()
    }
}
