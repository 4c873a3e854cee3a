//! Tests how users are backed up, archived and restored.

use flin_backup::{Archiver, Repository, RestoredUsers, Target, Until, User};
use flin_data::operation::Write;

use crate::cluster::{Cluster, RESTRICTING_RULES, restricted_default, user};
use crate::store::MemoryStore;

fn backed_up(source: &Cluster, users: Option<Vec<User>>) -> Repository {
    let repository = Repository::new(MemoryStore::default());
    source.lock().users = users;
    repository.create(source, None).unwrap();
    repository
}

#[test]
fn restore_adds_only_the_unmanaged_users_that_the_target_lacks() {
    let managed = User { managed_by: "FlinUser shop/orders".into(), ..user("orders", "on") };
    let users = vec![
        user("admin", "off"),
        user("default", "off"),
        user("newer", "+unknown"),
        managed,
        user("shop", "on"),
    ];
    let repository = backed_up(&Cluster::new(1), Some(users));
    let target = Cluster::new(1);
    target.put_user(&user("admin", "on")).unwrap();
    target.put_user(&user("default", "+get")).unwrap();

    let expected = RestoredUsers {
        added: vec!["shop".into()],
        existing: vec!["admin".into(), "default".into()],
        managed: vec!["orders".into()],
        refused: vec![("newer".into(), "unknown command".into())],
        has_default_permissions: false,
    };
    assert_eq!(target.restore_from(&repository, Until::Backup).unwrap().users, Some(expected));
    let users = vec![user("admin", "on"), user("default", "+get"), user("shop", "on")];
    assert_eq!(target.lock().users, Some(users));
}

#[test]
fn restore_ends_by_giving_default_its_permissions_but_not_its_passwords() {
    let source = Cluster::new(1);
    source.write(Write::set("a", "1"));
    let repository = backed_up(&source, Some(vec![restricted_default()]));
    let target = Cluster::new(2);
    target.lock().is_client_default = true;

    // The second run finds the target as a restore leaves it if it is killed before its last step.
    for _ in 0..2 {
        let users = target.restore_from(&repository, Until::Backup).unwrap().users.unwrap();
        assert!(users.has_default_permissions);
        assert_eq!(target.default_rules().as_deref(), Some(RESTRICTING_RULES));
        target.lock().users = None;
    }
}

#[test]
fn restore_uses_the_users_of_the_preceding_round_and_each_change_is_stored_once() {
    let source = Cluster::new(1);
    let store = MemoryStore::default();
    let repository = Repository::new(store.clone());
    let mut archiver = Archiver::new(&repository, &source);
    for (time, names) in [(10, "a"), (20, "ab"), (30, "ab"), (40, "b"), (50, "")] {
        let users = names.chars().map(|name| user(&name.to_string(), "on"));
        source.at(time).lock().users = Some(users.collect());
        archiver.round(|_| {}).unwrap();
    }

    let names = |until| Cluster::restored(&repository, until).user_names().unwrap().concat();
    assert_eq!([19, 20, 39, 40].map(Until::Time).map(names), ["a", "ab", "ab", "b"]);
    assert_eq!([Until::Backup, Until::Latest].map(names), ["a", ""]);
    assert_eq!(store.lock().objects.keys().filter(|name| name.contains("/users/")).count(), 4);
}

#[test]
fn repeated_restore_does_not_bring_a_deleted_user_back() {
    for has_keys in [true, false] {
        let source = Cluster::new(1);
        if has_keys {
            source.write(Write::set("a", "1"));
        }
        let repository = backed_up(&source, Some(vec![user("shop", "on")]));
        let target = Cluster::restored(&repository, Until::Backup);
        assert!(target.lock().users.take().is_some());
        target.restore_from(&repository, Until::Backup).unwrap();
        assert_eq!(target.lock().users, None, "{has_keys}");
    }
}

#[test]
fn restore_interrupted_at_any_point_still_restores_the_users() {
    let source = Cluster::new(1);
    source.write(Write::set("a", "1"));
    let repository = backed_up(&source, Some(vec![user("shop", "on")]));
    for writes in 0..9 {
        let target = Cluster::new(2);
        target.lock().restore_writes_left = Some(writes);
        target.restore_from(&repository, Until::Backup).unwrap_err();
        target.lock().restore_writes_left = None;
        target.restore_from(&repository, Until::Backup).unwrap();
        assert_eq!(target.user_names().unwrap(), ["shop"], "after {writes} writes");
    }
}

#[test]
fn restore_reports_that_a_backup_has_no_users() {
    let repository = backed_up(&Cluster::new(1), None);
    assert_eq!(Cluster::new(1).restore_from(&repository, Until::Backup).unwrap().users, None);
}
