//! The gRPC calls that manage users in a cluster.

use flin_proto::admin::users_client::UsersClient;
use flin_proto::admin::{DeleteUserRequest, ListUsersRequest, PutUserRequest, User};

use crate::nodes::{ClusterEndpoint, RemoteNodes, Result};

/// The calls to a cluster that manage users. All calls are idempotent. Tests substitute a fake
/// implementation.
#[tonic::async_trait]
pub trait Users: Send + Sync {
    /// Lists the users.
    async fn list(&self, at: &ClusterEndpoint) -> Result<Vec<User>>;

    /// Creates or replaces a user.
    async fn put(&self, at: &ClusterEndpoint, user: PutUserRequest) -> Result<()>;

    /// Deletes a user, which closes its connections.
    async fn delete(&self, at: &ClusterEndpoint, user: DeleteUserRequest) -> Result<()>;
}

#[tonic::async_trait]
impl Users for RemoteNodes {
    async fn list(&self, at: &ClusterEndpoint) -> Result<Vec<User>> {
        let connection = at.connect().await?;
        let mut users = UsersClient::new(connection.channel());
        let response = users.list_users(ListUsersRequest {}).await;
        connection.check("list users", response).map(|listed| listed.users)
    }

    async fn put(&self, at: &ClusterEndpoint, user: PutUserRequest) -> Result<()> {
        let connection = at.connect().await?;
        let mut users = UsersClient::new(connection.channel());
        connection.check("put user", users.put_user(user).await).map(drop)
    }

    async fn delete(&self, at: &ClusterEndpoint, user: DeleteUserRequest) -> Result<()> {
        let connection = at.connect().await?;
        let mut users = UsersClient::new(connection.channel());
        connection.check("delete user", users.delete_user(user).await).map(drop)
    }
}
