# Nightly backups and a log archive for the cluster in flincluster.yaml. See
# docs/operate/backups-on-kubernetes.md.
apiVersion: flin.io/v1alpha1
kind: FlinBackupSchedule
metadata:
  name: nightly
  namespace: flin
spec:
  cluster: demo
  schedule: "0 3 * * *"
  retention: {days: 14}
  logArchive: {}
  store:
    s3: {bucket: my-backups, region: eu-central-1, credentialsSecretName: s3-keys}
    # Or: gcs: {bucket: my-backups, serviceAccountName: flin-backup}
    # Or: azure: {account: mycompany, container: backups, serviceAccountName: flin-backup}
    path: demo
