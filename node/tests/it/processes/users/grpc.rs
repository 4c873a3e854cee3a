//! Tests permissions and user management over gRPC.

use flin_proto::admin::users_client::UsersClient;
use flin_proto::admin::{DeleteUserRequest, ListUsersRequest, PutUserRequest};
use flin_proto::keys::batch_request::{Write, write};
use flin_proto::keys::keys_client::KeysClient;
use flin_proto::keys::queues_client::QueuesClient;
use flin_proto::keys::streams_client::StreamsClient;
use flin_proto::keys::{
    BatchRequest, ConfigureQueueRequest, DeleteRequest, FetchRequest, ScanRequest, TakeRequest,
    TransactionRequest,
};
use futures::stream;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_prost::ProstCodec;

use super::{PASSWORD, authenticated_request, expect, log_in, set_user, with_user};

fn code<T>(result: Result<T, Status>) -> Code {
    result.err().map_or(Code::Ok, |status| status.code())
}

/// Returns the paths of all methods of all services.
fn methods() -> Vec<String> {
    let mut paths = Vec::new();
    for file in FileDescriptorSet::decode(flin_proto::DESCRIPTORS).unwrap().file {
        for service in &file.service {
            let prefix = format!("/{}.{}/", file.package(), service.name());
            paths.extend(service.method.iter().map(|method| prefix.clone() + method.name()));
        }
    }
    paths
}

/// Calls a method as `ada` with a stream of empty messages, and returns the status code.
async fn call(
    channel: Channel,
    path: &str,
    messages: impl stream::Stream<Item = ()> + Send + 'static,
) -> Code {
    let mut client = Grpc::new(channel);
    let codec = ProstCodec::<(), ()>::default();
    client.ready().await.unwrap();
    code(
        client
            .client_streaming(authenticated_request("ada", messages), path.parse().unwrap(), codec)
            .await,
    )
}

async fn allowed_methods(channel: &Channel) -> String {
    let mut allowed = Vec::new();
    for path in methods() {
        if call(channel.clone(), &path, stream::iter([()])).await != Code::PermissionDenied {
            allowed.extend(path.rsplit('.').next().map(str::to_owned));
        }
    }
    allowed.sort();
    allowed.join(" ")
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn every_method_checks_its_caller() {
    let (cluster, mut admin, _) = with_user("role:write ~a").await;
    let channel = cluster.channel(0);
    // These methods are allowed because an empty request does not name any key.
    assert_eq!(
        allowed_methods(&channel).await,
        "Admin/GetCluster Admin/GetNode Admin/ListPartitions Catalog/GetBacklog \
         Catalog/GetUsage Keys/Batch Keys/Delete Keys/GetMany Keys/Scan Keys/Transaction \
         Queues/List Streams/ListTopics"
    );

    set_user(&mut admin, "ada role:read allkeys -cluster -scan").await;
    assert_eq!(
        allowed_methods(&channel).await,
        "Keys/Batch Keys/Delete Keys/Get Keys/GetMany Keys/Transaction Queues/Configure \
         Queues/Find Queues/GetLengths Queues/List Queues/Peek Streams/Fetch Streams/GetTopic \
         Streams/ListGroups Streams/ListTopics"
    );
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn calls_on_several_keys_touch_only_the_keys_of_their_user() {
    let (cluster, mut admin, _) = with_user("role:write ~a").await;
    expect(&mut admin, "MSET a 1 b 2 => OK").await;
    let mut keys = KeysClient::new(cluster.channel(0));
    let delete = DeleteRequest { keys: vec!["a".into(), "b".into()] };
    let writes = vec![Write { write: Some(write::Write::Delete(delete.clone())) }];
    let conditional =
        TransactionRequest { conditions: vec![Default::default()], writes: Vec::new() };
    let codes = [
        code(keys.delete(authenticated_request("ada", delete)).await),
        code(
            keys.batch(authenticated_request("ada", BatchRequest { writes: writes.clone() })).await,
        ),
        code(
            keys.transaction(authenticated_request(
                "ada",
                TransactionRequest { conditions: Vec::new(), writes },
            ))
            .await,
        ),
        code(keys.transaction(authenticated_request("ada", conditional)).await),
    ];
    assert_eq!(codes, [Code::PermissionDenied; 4]);
    let page =
        keys.scan(authenticated_request("ada", ScanRequest::default())).await.unwrap().into_inner();
    assert_eq!(page.pairs.into_iter().map(|pair| pair.key).collect::<Vec<_>>(), ["a"]);
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn user_who_may_only_count_messages_does_not_see_the_scheduled_payload() {
    let (cluster, mut admin, _) = with_user("~jobs").await;
    expect(&mut admin, "Q.CONFIG jobs schedule @yearly schedule-payload secret => OK").await;
    let mut queues = QueuesClient::new(cluster.channel(0));

    for (rules, expected) in [("+q.len", None), ("+q.len +q.peek", Some("secret".into()))] {
        set_user(&mut admin, &format!("ada -@all {rules}")).await;
        let read = ConfigureQueueRequest { queue: "jobs".into(), settings: None };
        let settings = queues.configure(authenticated_request("ada", read)).await.unwrap();
        assert_eq!(settings.into_inner().schedule_payload, expected, "{rules}");
    }
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn taking_messages_without_a_lease_needs_pop_permission() {
    let (cluster, mut admin, _) = with_user("~jobs").await;
    let mut queues = QueuesClient::new(cluster.channel(0));
    for (command, allowed_ms, denied_ms) in [("q.take", None, Some(0)), ("q.pop", Some(0), None)] {
        set_user(&mut admin, &format!("ada -@all +{command}")).await;
        for (visible_ms, expected) in [(allowed_ms, Code::Ok), (denied_ms, Code::PermissionDenied)]
        {
            let take = TakeRequest { queue: "jobs".into(), visible_ms, ..Default::default() };
            assert_eq!(
                code(queues.take(authenticated_request("ada", take)).await),
                expected,
                "{command}"
            );
        }
    }
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn revocation_terminates_waiting_calls_and_streams() {
    let (cluster, mut admin, _) = with_user("role:admin ~*").await;
    let mut queues = QueuesClient::new(cluster.channel(0));
    let mut streams = StreamsClient::new(cluster.channel(0));
    let take = TakeRequest { queue: "q".into(), wait_ms: 600_000, ..Default::default() };
    let fetch =
        FetchRequest { stream: "s".into(), count: 1, wait_ms: 600_000, ..Default::default() };
    let (taken, fetched, streamed, ()) = tokio::join!(
        queues.take(authenticated_request("ada", take)),
        streams.fetch(authenticated_request("ada", fetch)),
        call(cluster.channel(0), "/flin.admin.v1.Users/ListUsers", stream::pending()),
        async {
            cluster.wait_for_metric(0, "flin_auth_logins_total", 4.0).await;
            expect(&mut admin, "ACL DELUSER ada => :1\nXADD s 1-1 f v => \"1-1").await;
        }
    );
    assert_eq!([code(taken), code(fetched)], [Code::Unauthenticated; 2]);
    assert_eq!(streamed, Code::PermissionDenied);
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn managed_user_is_changed_only_by_its_manager() {
    let (cluster, mut admin, mut ada) = with_user("role:admin ~*").await;
    let mut users = UsersClient::new(cluster.channel(0));
    let managed = PutUserRequest {
        name: "ada".into(),
        role: "read".into(),
        keys: vec!["a*".into()],
        passwords: vec![PASSWORD.into(), "next".into()],
        rules: vec!["-keys (+set ~b)".into()],
        managed_by: "FlinUser shop/ada".into(),
        ..Default::default()
    };
    let user =
        users.put_user(authenticated_request("ada", managed.clone())).await.unwrap().into_inner();
    assert_eq!(user.rules, "~a* resetchannels role:read -keys (~b resetchannels -@all +set)");
    assert_eq!(users.list_users(ListUsersRequest {}).await.unwrap().into_inner().users[0], user);
    expect(&mut ada, "SET a 1 => -NOPERM\nSET b 1 => OK").await;
    log_in(&cluster, 0, "ada", "next").await;

    for request in ["ACL SETUSER ada +@all", "ACL DELUSER ada"] {
        assert!(admin.query(request).await.contains("managed by FlinUser shop/ada"));
    }
    let invalid = PutUserRequest { keys: vec!["a +@all".into()], ..managed.clone() };
    assert_eq!(code(users.put_user(invalid).await), Code::InvalidArgument);
    let delete = |manager: &str| DeleteUserRequest {
        name: "ada".into(),
        managed_by: manager.into(),
        from_backup: false,
    };
    assert_eq!(code(users.delete_user(delete("other")).await), Code::FailedPrecondition);
    assert!(users.delete_user(delete(&managed.managed_by)).await.unwrap().into_inner().deleted);
    assert_eq!(ada.reply().await, None);
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn default_user_cannot_be_deleted_and_stays_disabled() {
    let (cluster, _admin, mut ada) = with_user("role:admin ~*").await;
    expect(&mut ada, "ACL SETUSER default off => OK").await;

    let mut users = UsersClient::new(cluster.channel(0));
    let delete = DeleteUserRequest { name: "default".into(), ..Default::default() };
    let deleted = users.delete_user(authenticated_request("ada", delete)).await;
    assert_eq!(code(deleted), Code::InvalidArgument);
    assert_eq!(code(users.list_users(ListUsersRequest {}).await), Code::Unauthenticated);
}
