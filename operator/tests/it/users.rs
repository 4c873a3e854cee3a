//! Tests for reconciling the FlinUser `shop`.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use flin_operator::nodes::{ClusterEndpoint, NodeError};
use flin_operator::user::{Context, Users, delete_orphans, keep_deleting_orphans, reconcile};
use flin_proto::admin::{DeleteUserRequest, PutUserRequest, User};
use kube::runtime::{reflector, watcher};
use serde_json::{Value, json};
use tokio::time::timeout;
use tonic::Status;

use crate::fake_api_server::Fault;
use crate::test_cluster::{DEMO, SERVICE, TestCluster};
use crate::tls::secret_path;

const SHOP: &str = "/apis/flin.io/v1alpha1/namespaces/flin/flinusers/shop";

/// A fake cluster that stores at most one user.
#[derive(Default)]
struct FakeUsers(Mutex<State>);

#[derive(Default)]
struct State {
    user: Option<PutUserRequest>,
    failure: Option<Status>,
}

impl FakeUsers {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("not poisoned")
    }

    fn set(&self, user: Option<PutUserRequest>) -> Result<(), NodeError> {
        let mut state = self.state();
        if let Some(status) = state.failure.clone().map(Box::new) {
            return Err(NodeError::Call { call: "set user", address: String::new(), status });
        }
        state.user = user;
        Ok(())
    }
}

#[tonic::async_trait]
impl Users for FakeUsers {
    async fn list(&self, _: &ClusterEndpoint) -> Result<Vec<User>, NodeError> {
        let user = self.state().user.clone();
        let listed =
            user.map(|put| User { name: put.name, managed_by: put.managed_by, ..User::default() });
        Ok(listed.into_iter().collect::<Vec<_>>())
    }

    async fn put(&self, _: &ClusterEndpoint, user: PutUserRequest) -> Result<(), NodeError> {
        self.set(Some(user))
    }

    async fn delete(&self, _: &ClusterEndpoint, _: DeleteUserRequest) -> Result<(), NodeError> {
        self.set(None)
    }
}

struct TestUser {
    cluster: TestCluster,
    users: Arc<FakeUsers>,
    uses_finalizer: bool,
}

impl TestUser {
    async fn new() -> Self {
        Self::of(TestCluster::with_required_tls().await)
    }

    fn of(cluster: TestCluster) -> Self {
        cluster.api.change(SERVICE, |service| service["spec"]["clusterIP"] = json!("10.1.0.1"));
        let spec = json!({"cluster": "demo", "access": "write", "keys": ["shop:*"]});
        cluster
            .api
            .put(SHOP, json!({"apiVersion": "flin.io/v1alpha1", "kind": "FlinUser", "spec": spec}));
        Self { cluster, users: Arc::default(), uses_finalizer: true }
    }

    async fn ready() -> Self {
        let test = Self::new().await;
        assert_eq!(test.pass().await, "Settled");
        test
    }

    /// Runs a reconcile pass and returns the reason of the Ready condition, or null if the resource
    /// is gone.
    async fn pass(&self) -> Value {
        self.pass_over(self.cluster.api.get(SHOP).expect("it is there")).await
    }

    /// Runs a reconcile pass like `pass`, but starts from this copy of `user`, which may be stale.
    async fn pass_over(&self, user: Value) -> Value {
        let api = &self.cluster.api;
        let context = Context {
            client: api.client(),
            users: self.users.clone(),
            metrics: Arc::default(),
            failures: Default::default(),
            uses_finalizer: self.uses_finalizer,
        };
        let user = serde_json::from_value(user).expect("it fits");
        if reconcile(Arc::new(user), Arc::new(context)).await.is_err() {
            return json!("failed");
        }
        api.get(SHOP).unwrap_or_default()["status"]["conditions"][0]["reason"].clone()
    }

    async fn rotate(&self, password: Value) -> Value {
        self.cluster.api.change(SHOP, |user| user["spec"]["password"] = password);
        self.pass().await
    }

    async fn delete(&self) -> Value {
        let time = json!("2026-01-01T00:00:00Z");
        self.cluster.api.change(SHOP, |user| user["metadata"]["deletionTimestamp"] = time);
        self.pass().await
    }

    /// Deletes orphaned users. Returns whether that succeeded, and whether the cluster still has
    /// its user.
    async fn delete_orphans(&self) -> (bool, bool) {
        let result = delete_orphans(&self.cluster.api.client(), &*self.users, "flin", "demo").await;
        (result.is_ok(), self.users.state().user.is_some())
    }

    fn put_user(&self, managed_by: &str) {
        let name = "shop".to_owned();
        let managed_by = managed_by.to_owned();
        self.users.state().user = Some(PutUserRequest { name, managed_by, ..Default::default() });
    }

    /// Creates the Secret `name` with a base64-encoded password, and makes the user read its
    /// password from that Secret.
    async fn give_password(&self, name: &str, password: &str) -> Value {
        self.cluster.api.put(&secret_path(name), json!({"data": {"password": password}}));
        self.rotate(json!({"secretKeyRef": {"name": name}})).await
    }

    fn password(&self) -> String {
        self.cluster.secret_text("shop", "password")
    }

    fn stored(&self) -> PutUserRequest {
        self.users.state().user.clone().expect("the cluster has the user")
    }
}

#[tokio::test]
async fn secret_has_everything_a_client_needs_and_follows_the_ca() {
    let test = TestUser::ready().await;
    let cluster = &test.cluster;
    let user = test.stored();
    assert_eq!([user.role, user.keys.concat(), user.channels.concat()], ["write", "shop:*", "*"]);
    let url = format!("rediss://shop:{}@demo.flin.svc:6380", user.passwords.concat());
    assert_eq!(cluster.secret_text("shop", "url"), url);
    cluster.api.writes();
    test.pass().await;
    assert_eq!(cluster.api.writes(), Vec::<String>::new());

    cluster.change_spec(|spec| spec["tls"]["caGeneration"] = json!(1));
    cluster.passes(1).await;
    test.pass().await;
    assert_eq!(cluster.secret_text("shop", "ca.crt").matches("BEGIN").count(), 2);
}

#[tokio::test]
async fn secret_is_unchanged_on_the_way_to_internal_tls_and_back() {
    let test = TestUser::of(TestCluster::running().await);
    let cluster = &test.cluster;
    assert_eq!(test.pass().await, "Settled");
    let secret = cluster.api.get(&secret_path("shop"));
    assert!(cluster.secret_text("shop", "url").starts_with("redis://"));

    cluster.change_report(|report| report.feature_level = 6);
    for (tls, last_mode) in [(Value::Null, "internal"), (json!({"mode": "Off"}), "off")] {
        cluster.change_spec(|spec| spec["tls"] = tls);
        for _ in 0..4 {
            cluster.passes(1).await;
            assert_eq!(test.pass().await, "Settled");
            assert_eq!(cluster.api.get(&secret_path("shop")), secret, "{}", cluster.node_mode());
            (0..3).for_each(|ordinal| cluster.load_node(ordinal, 0));
        }
        assert_eq!(cluster.node_mode(), last_mode);
    }
}

#[tokio::test]
async fn url_returns_to_plaintext_only_once_every_node_accepts_it() {
    let test = TestUser::ready().await;
    let cluster = &test.cluster;
    cluster.change_report(|report| report.feature_level = 6);
    cluster.change_spec(|spec| spec["tls"] = Value::Null);
    cluster.passes(1).await;

    for (ordinal, scheme) in [(0, "rediss:"), (1, "rediss:"), (2, "redis:")] {
        cluster.load(&[ordinal]).await;
        test.pass().await;
        assert!(cluster.secret_text("shop", "url").starts_with(scheme), "demo-{ordinal}");
    }
}

#[tokio::test]
async fn previous_password_stays_valid_for_its_grace_period_despite_another_rotation() {
    let test = TestUser::ready().await;
    let first = test.password();
    test.rotate(json!({"generation": 1})).await;
    let second = test.password();
    assert_ne!(first, second);
    assert_eq!(test.rotate(json!({"generation": 2})).await, "RotationWaiting");
    assert_eq!(test.stored().passwords, [first, second.clone()]);
    assert_eq!(test.rotate(json!({"generation": 2, "graceSeconds": 0})).await, "Settled");
    assert_ne!(test.password(), second);
    assert_eq!(test.stored().passwords, [test.password()]);
}

#[tokio::test]
async fn password_in_the_secret_stays_valid_despite_any_failure_during_a_rotation() {
    for takes_effect in [false, true] {
        let test = TestUser::ready().await;
        let first = test.password();
        test.users.state().failure = Some(Status::unavailable("no leader"));
        assert_eq!(test.rotate(json!({"generation": 1})).await, "ClusterNotAvailable");
        assert_eq!(test.password(), first);
        test.users.state().failure = None;
        test.cluster.api.fail(Some(Fault { after_writes: 0, takes_effect }));
        assert_eq!(test.pass().await, "failed");
        assert!(test.stored().passwords.contains(&test.password()));
        test.pass().await;
        assert_eq!(test.stored().passwords, [first, test.password()]);
    }
}

#[tokio::test]
async fn password_set_by_hand_begins_a_rotation() {
    let test = TestUser::ready().await;
    let first = test.password();
    test.cluster
        .api
        .change(&secret_path("shop"), |secret| secret["data"]["password"] = json!("YUBiCg=="));
    test.pass().await;
    assert_eq!(test.stored().passwords, [first.as_str(), "a@b"]);
    assert!(test.cluster.secret_text("shop", "url").contains(":a%40b@"));
}

#[tokio::test]
async fn secret_with_another_owner_is_neither_used_nor_overwritten() {
    let test = TestUser::new().await;
    test.cluster.api.put(&secret_path("shop"), json!({"data": {"password": "YQ=="}}));
    assert_eq!(test.pass().await, "ObjectNotOurs");
    assert_eq!(test.password(), "a");
    assert_eq!(test.users.state().user, None);
}

#[tokio::test]
async fn resource_stays_until_the_user_is_revoked() {
    let test = TestUser::ready().await;
    test.users.state().failure = Some(Status::unavailable("no leader"));
    assert_eq!(test.delete().await, "ClusterNotAvailable");
    test.users.state().failure = None;
    assert_eq!(test.pass().await, Value::Null);
    assert_eq!(test.users.state().user, None);
}

#[tokio::test]
async fn user_of_a_deleted_cluster_can_be_deleted() {
    let test = TestUser::ready().await;
    test.cluster.api.remove(DEMO);
    assert_eq!(test.delete().await, Value::Null);
}

#[tokio::test]
async fn user_is_an_orphan_unless_a_resource_of_its_cluster_asks_for_it() {
    let changes: [fn(&TestUser); 3] = [
        |test| test.cluster.api.remove(SHOP),
        |test| test.cluster.api.change(SHOP, |user| user["spec"]["cluster"] = json!("other")),
        |test| {
            let time = json!("2026-01-01T00:00:00Z");
            test.cluster.api.change(SHOP, |user| user["metadata"]["deletionTimestamp"] = time);
        },
    ];
    for change in changes {
        let test = TestUser::ready().await;
        test.cluster.api.writes();
        assert_eq!(test.delete_orphans().await, (true, true));
        change(&test);
        assert_eq!(test.delete_orphans().await, (true, false));
        assert_eq!(test.cluster.api.writes(), Vec::<String>::new());
    }
}

#[tokio::test]
async fn only_users_that_a_resource_has_created_are_orphans() {
    let test = TestUser::new().await;
    test.cluster.api.remove(SHOP);
    for (manager, stays) in [("", true), ("terraform", true), ("FlinUser restored/shop", false)] {
        test.put_user(manager);
        assert_eq!(test.delete_orphans().await, (true, stays), "{manager}");
    }
}

#[tokio::test]
async fn no_user_is_deleted_while_the_resources_cannot_be_read() {
    let test = TestUser::ready().await;
    test.cluster.api.forbid(&["LIST flinusers"]);
    assert_eq!(test.delete_orphans().await, (false, true));
}

#[tokio::test(start_paused = true)]
async fn orphans_are_deleted_once_a_node_is_ready_and_then_periodically() {
    let test = TestUser::ready().await;
    test.cluster.api.remove(SHOP);
    let (clusters, mut writer) = reflector::store();
    let client = test.cluster.api.client();
    let mut running = pin!(keep_deleting_orphans(&client, &*test.users, clusters, 1));
    let mut has_user_after = async |seconds| {
        assert!(timeout(Duration::from_secs(seconds), &mut running).await.is_err());
        test.users.state().user.is_some()
    };

    let mut starting = test.cluster.demo();
    starting.status.as_mut().expect("it has run").ready_replicas = 0;
    writer.apply_watcher_event(&watcher::Event::Apply(starting));
    assert!(has_user_after(5).await);

    test.users.state().failure = Some(Status::unavailable("no leader"));
    writer.apply_watcher_event(&watcher::Event::Apply(test.cluster.demo()));
    assert!(has_user_after(2).await);
    test.users.state().failure = None;
    assert!(!has_user_after(5).await);

    test.put_user("FlinUser flin/shop");
    assert!(has_user_after(10).await);
    assert!(!has_user_after(30).await);
}

#[tokio::test]
async fn resource_that_cannot_be_applied_deletes_the_user_of_its_predecessor() {
    let test = TestUser::new().await;
    test.put_user("FlinUser flin/shop");
    assert_eq!(test.rotate(json!({"secretKeyRef": {"name": "vault"}})).await, "SecretMissing");
    assert_eq!(test.users.state().user, None);
}

#[tokio::test]
async fn resource_that_is_created_again_does_not_inherit_the_password_of_its_predecessor() {
    let test = TestUser::ready().await;
    let leaked = test.password();
    test.cluster.api.change(&secret_path("shop"), |secret| {
        secret["metadata"]["ownerReferences"][0]["uid"] = json!("that of the predecessor");
    });
    assert_eq!(test.pass().await, "Settled");
    assert_ne!(test.password(), leaked);
    assert_eq!(test.stored().passwords, [test.password()]);
}

#[tokio::test]
async fn resource_that_was_never_applied_keeps_an_unmanaged_user_with_the_same_name() {
    let test = TestUser::new().await;
    test.put_user("");
    assert_eq!(test.rotate(json!({"secretKeyRef": {"name": "vault"}})).await, "SecretMissing");
    assert_eq!(test.delete().await, Value::Null);
    assert_eq!(test.stored().managed_by, "");
}

#[tokio::test]
async fn provided_password_is_tracked_and_its_secret_is_never_written() {
    for (given, own) in [("vault", "shop"), ("shop", "shop-credentials")] {
        let test = TestUser::new().await;
        assert_eq!(test.give_password(given, "YQo=").await, "Settled");
        assert_eq!(test.stored().passwords, ["a"]);
        assert_eq!(test.give_password(given, "Yg==").await, "Settled");
        assert_eq!(test.stored().passwords, ["a", "b"]);
        let spec = json!({"secretKeyRef": {"name": given}, "generation": 1, "graceSeconds": 0});
        assert_eq!(test.rotate(spec).await, "Settled");
        assert_eq!(test.stored().passwords, ["b"]);
        assert_eq!(test.cluster.secret_text(own, "password"), "b");
        assert_eq!(test.cluster.field(SHOP, "/status/secretName"), own);
        assert_eq!(test.delete().await, Value::Null);
        let writes = test.cluster.api.writes();
        assert!(
            !writes.iter().any(|request| request.ends_with(&format!("secrets/{given}"))),
            "{writes:?}"
        );
    }
}

#[tokio::test]
async fn password_stays_and_permissions_change_while_the_given_secret_is_unusable() {
    let test = TestUser::new().await;
    test.give_password("vault", "YQ==").await;
    assert_eq!(test.give_password("vault", "").await, "SecretIncomplete");
    test.cluster.api.remove(&secret_path("vault"));
    test.cluster.api.change(SHOP, |user| user["spec"]["access"] = json!("read"));
    assert_eq!(test.pass().await, "SecretMissing");
    assert_eq!([test.stored().role, test.stored().passwords.concat()], ["read", "a"]);
}

#[tokio::test]
async fn labels_alone_do_not_make_a_secret_ours() {
    let owner = json!({"apiVersion": "v1", "kind": "ExternalSecret", "name": "shop", "uid": "1"});
    for (owners, has_rotation, expected) in [
        (json!([owner]), true, "ObjectNotOurs"),
        (json!([]), false, "ObjectNotOurs"),
        (json!([]), true, "Settled"),
    ] {
        let test = TestUser::ready().await;
        test.cluster.api.change(&secret_path("shop"), |secret| {
            secret["metadata"]["ownerReferences"] = owners;
            if !has_rotation {
                secret["data"] = json!({"password": "YQ=="});
            }
        });
        let before = test.cluster.api.get(&secret_path("shop"));
        assert_eq!(test.pass().await, expected);
        assert_eq!(test.cluster.api.get(&secret_path("shop")) == before, expected != "Settled");
    }
}

#[tokio::test]
async fn pass_leaves_the_secret_of_a_concurrently_deleted_resource_alone() {
    let test = TestUser::ready().await;
    let secret = secret_path("shop");
    let api = &test.cluster.api;
    let at_start_of_pass = api.get(SHOP).expect("it is there");

    api.remove(SHOP);
    api.change(&secret, |secret| secret["metadata"]["ownerReferences"] = Value::Null);

    assert_eq!(test.pass_over(at_start_of_pass).await, "failed");
    assert_eq!(test.cluster.field(&secret, "/metadata/ownerReferences"), Value::Null);
}

#[tokio::test]
async fn operator_with_permissions_in_the_namespace_leaves_no_finalizer() {
    let mut test = TestUser::ready().await;
    assert_eq!(test.cluster.field(SHOP, "/metadata/finalizers"), json!(["flin.io/delete-data"]));

    test.uses_finalizer = false;
    assert_eq!(test.pass().await, "Settled");
    assert_eq!(test.cluster.field(SHOP, "/metadata/finalizers"), json!([]));
}

#[tokio::test]
async fn secret_annotations_follow_the_spec_and_invalid_ones_do_not_delay_other_changes() {
    let test = TestUser::ready().await;
    let team = || test.cluster.field(&secret_path("shop"), "/metadata/annotations/team");
    let annotate = async |annotations: Value| {
        test.cluster.api.change(SHOP, |user| user["spec"]["secretAnnotations"] = annotations);
        test.pass().await
    };
    assert_eq!(annotate(json!({"team": "shop"})).await, "Settled");
    assert_eq!(team(), "shop");

    test.cluster.api.change(SHOP, |user| user["spec"]["access"] = json!("read"));
    assert_eq!(annotate(json!({"a team": "shop"})).await, "InvalidSpec");
    assert_eq!(test.stored().role, "read");
    assert_eq!(team(), "shop");

    assert_eq!(annotate(json!({})).await, "Settled");
    assert_eq!(team(), Value::Null);
}
