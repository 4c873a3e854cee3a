//! Provides small disks. Each worker gets a tmpfs that backs one PersistentVolume.

use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::PersistentVolume;
use kube::Api;
use kube::api::{DeleteParams, PostParams};
use serde_json::json;

use super::condition::{Poll, await_condition};
use super::kubernetes::Kubernetes;
use super::machine::Machine;

/// How long deleting a volume may take.
const DELETE_TIMEOUT: Duration = Duration::from_secs(60);

/// A set of small disks, one on each worker.
pub(crate) struct SmallDisks {
    kubernetes: Kubernetes,
    class: &'static str,
    /// The name of the file systems, which is also the prefix of the volume names.
    name: &'static str,
    machines: Vec<Machine>,
}

impl SmallDisks {
    /// Creates the disks and their volumes, with the storage class `class`. Leftovers from an
    /// earlier run are removed first.
    ///
    /// # Errors
    /// Fails if a command on a worker or a request to the API server fails.
    pub(crate) async fn make(
        kubernetes: &Kubernetes,
        class: &'static str,
        mebibytes: u32,
    ) -> Result<Self> {
        Self::make_named(kubernetes, class, class, mebibytes).await
    }

    /// Works like [`SmallDisks::make`], for a storage class that has several disks on each worker.
    ///
    /// # Errors
    /// See [`SmallDisks::make`].
    pub(crate) async fn make_named(
        kubernetes: &Kubernetes,
        class: &'static str,
        name: &'static str,
        mebibytes: u32,
    ) -> Result<Self> {
        let machines = Machine::workers(kubernetes).await?;
        let disks = Self { kubernetes: kubernetes.clone(), class, name, machines };
        disks.remove().await.context("remove what an earlier run left")?;
        if let Err(error) = disks.mount(mebibytes).await {
            disks.remove().await.ok();
            return Err(error);
        }
        Ok(disks)
    }

    async fn mount(&self, mebibytes: u32) -> Result<()> {
        let name = self.name;
        let path = self.path();
        let script = format!(
            "mkdir -p {path}; mount -t tmpfs -o size={mebibytes}m {name} {path}; mkdir \
             {path}/volume"
        );
        for machine in &self.machines {
            machine.run(&script).await?;
            self.create_volume(&machine.name).await?;
        }
        Ok(())
    }

    /// Fills every disk until only `mebibytes_left` MiB are free.
    ///
    /// # Errors
    /// Fails if the command fails on a worker, or if a disk already had less free space.
    pub(crate) async fn fill(&self, mebibytes_left: u32) -> Result<()> {
        let path = self.path();
        let script = format!(
            "free=$(df --output=avail --block-size=1K {path} | tail -n 1); \
             fallocate --length $((free - {mebibytes_left} * 1024))K {path}/ballast"
        );
        try_join_all(self.machines.iter().map(|machine| machine.run(&script))).await?;
        Ok(())
    }

    /// Fills all space that is currently free. This can be called repeatedly.
    ///
    /// # Errors
    /// Fails if the command fails on a worker, or if a worker's disk is not mounted.
    pub(crate) async fn fill_completely(&self) -> Result<()> {
        let path = self.path();
        // Check the mount first, because without it the script would fill the host's disk.
        let script = format!("mountpoint -q {path}; cat /dev/zero >> {path}/ballast || true");
        try_join_all(self.machines.iter().map(|machine| machine.run(&script))).await?;
        Ok(())
    }

    /// Resizes every disk while it is in use.
    ///
    /// # Errors
    /// Fails if the command fails on a worker.
    pub(crate) async fn resize(&self, mebibytes: u32) -> Result<()> {
        let script = format!("mount -o remount,size={mebibytes}m {}", self.path());
        try_join_all(self.machines.iter().map(|machine| machine.run(&script))).await?;
        Ok(())
    }

    /// Removes the volumes and the disks. A pod that is still using a disk keeps it until the pod
    /// exits.
    ///
    /// # Errors
    /// Fails if a command on a worker fails, or if a volume cannot be deleted.
    pub(crate) async fn remove(&self) -> Result<()> {
        let volumes = self.volumes();
        let path = self.path();
        let script =
            format!("if mountpoint -q {path}; then umount --lazy {path}; rmdir {path}; fi");

        for machine in &self.machines {
            let name = self.volume_name(&machine.name);
            match volumes.delete(&name, &DeleteParams::default()).await {
                Ok(_) => {}
                Err(kube::Error::Api(status)) if status.is_not_found() => {}
                Err(error) => return Err(error).with_context(|| format!("remove {name}")),
            }
            machine.run(&script).await?;
        }
        Ok(())
    }

    /// Creates a PersistentVolume for a worker's disk.
    async fn create_volume(&self, machine: &str) -> Result<()> {
        let volumes = self.volumes();
        let name = self.volume_name(machine);
        let what = format!("volume {name} of an earlier run is gone");
        await_condition(&what, DELETE_TIMEOUT, async || {
            let left = volumes.get_metadata_opt(&name).await?;
            Ok(Poll::when(left.is_none(), "it is still being removed"))
        })
        .await?;

        let on_this_node =
            json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [machine]});
        let volume: PersistentVolume = serde_json::from_value(json!({
            "metadata": {"name": name},
            "spec": {
                "storageClassName": self.class,
                // The minimum that a cluster requests, regardless of the disk's real size.
                "capacity": {"storage": "1Gi"},
                "accessModes": ["ReadWriteOnce"],
                "persistentVolumeReclaimPolicy": "Retain",
                "local": {"path": format!("{}/volume", self.path())},
                "nodeAffinity": {
                    "required": {"nodeSelectorTerms": [{"matchExpressions": [on_this_node]}]},
                },
            },
        }))?;

        let created = volumes.create(&PostParams::default(), &volume).await;
        created.map(drop).with_context(|| format!("create volume {name}"))
    }

    fn volumes(&self) -> Api<PersistentVolume> {
        Api::all(self.kubernetes.client.clone())
    }

    fn volume_name(&self, machine: &str) -> String {
        format!("{}-{machine}", self.name)
    }

    fn path(&self) -> String {
        format!("/mnt/{}", self.name)
    }
}
