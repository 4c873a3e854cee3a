//! The gRPC service for managing users.

use std::sync::Arc;

use bytes::Bytes;
use flin_groups::routing::requests::RequestError;
use flin_proto::admin::users_server::Users;
use flin_proto::admin::{
    DeleteUserRequest, DeleteUserResponse, ListUsersRequest, ListUsersResponse, PutUserRequest,
    User,
};
use tonic::{Request, Response, Status};

use super::admin::AdminError;
use super::caller::Caller;
use crate::answer::GrpcResult;
use crate::api::auth::{Account, Auth, Author, Edit, EditError};

const MANAGER_BYTES_MAX: usize = 512;

/// The `flin.admin.v1.Users` service.
pub(super) struct UsersService(pub(super) Arc<Auth>);

#[tonic::async_trait]
impl Users for UsersService {
    async fn list_users(&self, _: Request<ListUsersRequest>) -> GrpcResult<ListUsersResponse> {
        let users = self.0.list().iter().map(|account| describe(account)).collect();
        Ok(Response::new(ListUsersResponse { users }))
    }

    async fn put_user(&self, request: Request<PutUserRequest>) -> GrpcResult<User> {
        let Caller(login) = Caller::of(&request)?;
        let request = request.into_inner();
        let edit = parse_edit(&request)?;
        let author = Author { manager: &request.managed_by, is_backup_tool: request.from_backup };
        let edited = login.edit_user(request.name.as_bytes(), author, &edit).await?;
        Ok(Response::new(edited.account.as_ref().map(describe).unwrap_or_default()))
    }

    async fn delete_user(
        &self,
        request: Request<DeleteUserRequest>,
    ) -> GrpcResult<DeleteUserResponse> {
        let Caller(login) = Caller::of(&request)?;
        let DeleteUserRequest { name, managed_by, from_backup } = request.into_inner();
        let author = Author { manager: &managed_by, is_backup_tool: from_backup };
        let edited = login.edit_user(name.as_bytes(), author, &Edit::Delete).await?;
        Ok(Response::new(DeleteUserResponse { deleted: edited.has_changed }))
    }
}

fn parse_edit(request: &PutUserRequest) -> Result<Edit, Status> {
    if request.managed_by.len() > MANAGER_BYTES_MAX || request.managed_by.contains(char::is_control)
    {
        let message = format!("managed_by is one line of at most {MANAGER_BYTES_MAX} bytes");
        return Err(Status::invalid_argument(message));
    }
    if request.passwords.iter().any(String::is_empty) {
        return Err(Status::invalid_argument("a password is empty"));
    }

    let role = (!request.role.is_empty()).then(|| format!("role:{}", request.role));
    let rules = role
        .into_iter()
        .chain(request.keys.iter().map(|pattern| format!("~{pattern}")))
        .chain(request.channels.iter().map(|pattern| format!("&{pattern}")))
        .chain(request.passwords.iter().map(|password| format!(">{password}")))
        .chain(
            request.rules.iter().flat_map(|line| line.split_ascii_whitespace()).map(str::to_owned),
        )
        // Any more rules than this would exceed the size limit anyway.
        .take(flin_commands::acl::RULES_BYTES_MAX)
        .map(Bytes::from);

    Ok(match request.update {
        true => Edit::Update(rules.collect()),
        false => Edit::Set(["reset".into(), "on".into()].into_iter().chain(rules).collect()),
    })
}

fn describe(account: &Account) -> User {
    let user = &account.user;
    let nopass = if user.needs_password() { "" } else { "nopass " };
    let unordered = if user.is_unordered() { "unordered " } else { "" };
    User {
        name: account.name.clone(),
        enabled: user.is_enabled(),
        rules: format!("{nopass}{unordered}{}", user.permissions().join(" ")),
        passwords: u32::try_from(user.passwords().len()).unwrap_or(u32::MAX),
        managed_by: account.managed_by().to_owned(),
    }
}

impl From<EditError> for Status {
    fn from(error: EditError) -> Status {
        let message = error.to_string();
        match error {
            EditError::BadName
            | EditError::Reserved(_)
            | EditError::DeletesDefault
            | EditError::Rule(_) => Status::invalid_argument(message),
            EditError::NotFound(_) => Status::not_found(message),
            EditError::Managed { .. } | EditError::NotFinalized(_) => {
                Status::failed_precondition(message)
            }
            EditError::Request(RequestError::Unknown(_)) => Status::unknown(message),
            EditError::Request(error) => AdminError::from(error).into(),
        }
    }
}
