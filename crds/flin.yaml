# Generated from crds/src by `cargo run -p flin-crds -- --write`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: flinclusters.flin.io
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  group: flin.io
  names:
    kind: FlinCluster
    plural: flinclusters
    shortNames:
    - flin
    singular: flincluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Ready and desired nodes, such as 3/3
      jsonPath: .status.ready
      name: Ready
      type: string
    - description: Desired nodes
      jsonPath: .spec.replicas
      name: Replicas
      type: integer
    - description: Partitions
      jsonPath: .spec.partitions
      name: Partitions
      type: integer
    - description: State of the cluster
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: Phase of a change to the number of nodes or replicas
      jsonPath: .status.scale.phase
      name: Scale
      type: string
    - description: Lowest version that any node runs
      jsonPath: .status.version
      name: Version
      type: string
    - description: Raft groups that own the partitions
      jsonPath: .status.raftGroups.count
      name: Groups
      type: integer
    - description: Reason for the Ready condition; Settled when the condition is true
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Status
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: How far a standby is behind its source
      jsonPath: .status.standby.followedUntil
      name: Lag
      type: date
    - description: Message of the Available condition
      jsonPath: .status.conditions[?(@.type=="Available")].message
      name: Message
      priority: 1
      type: string
    - description: Message of the Progressing condition
      jsonPath: .status.conditions[?(@.type=="Progressing")].message
      name: Progress
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A Flin cluster: keys, queues and streams, replicated on several nodes.'
        properties:
          spec:
            description: The desired state of a Flin cluster.
            properties:
              adopt:
                default: false
                description: |-
                  Whether to reuse the volumes and data of an earlier cluster with this name. If false, such
                  volumes stop the cluster from forming (phase FoundExistingData).
                type: boolean
              auth:
                description: |-
                  The Secret that holds the passwords. By default, the operator creates the Secret
                  `<name>-auth` with random passwords.
                nullable: true
                properties:
                  secretName:
                    description: |-
                      The name of a Secret in the same namespace with the keys `client-password` and
                      `peer-secret`. The operator only reads it. Cannot be changed.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: auth.secretName is fixed when the cluster is created
                      rule: self == oldSelf
                required:
                - secretName
                type: object
              bootstrap:
                description: The initial data of a new cluster.
                nullable: true
                properties:
                  restoreFrom:
                    description: |-
                      Restores a backup before clients are served. The node and partition counts may differ from
                      the backup's. Has no effect on an existing cluster.
                    nullable: true
                    properties:
                      backupName:
                        description: |-
                          The backup's name in the store (`status.backup.name` of a FlinBackup). Defaults to the
                          newest backup, or the newest before `time` if set.
                        maxLength: 128
                        nullable: true
                        pattern: ^[a-z0-9][-.a-z0-9]*$
                        type: string
                      clusterId:
                        description: The id of the cluster that was backed up, if the store holds several clusters.
                        maxLength: 128
                        nullable: true
                        pattern: ^[-.\w]+$
                        type: string
                      deadlineSeconds:
                        description: The time limit in seconds, after which an incomplete restore fails. Defaults to one day.
                        format: int32
                        minimum: 1.0
                        nullable: true
                        type: integer
                      podTemplate:
                        description: |-
                          A strategic merge patch for the pod, to set resources, variables, volumes, labels,
                          annotations and so on. The container is named `flin`.
                        nullable: true
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      scratchClaimName:
                        description: |-
                          The name of a PersistentVolumeClaim with space for the replayed log and the keys that it
                          changes. By default, they are kept on the host's disk.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      scratchSize:
                        description: |-
                          How much of the host's disk to reserve and allow if `scratchClaimName` is unset. By default,
                          1Gi is reserved and 20Gi is allowed.
                        nullable: true
                        pattern: ^[0-9]+(\.[0-9]+)?(m|Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                        x-kubernetes-int-or-string: true
                      store:
                        description: Where the backup is stored.
                        properties:
                          azure:
                            description: A container in Azure Blob Storage.
                            nullable: true
                            properties:
                              account:
                                description: The name of the storage account.
                                maxLength: 24
                                pattern: ^[a-z0-9]+$
                                type: string
                              container:
                                description: The name of the container.
                                maxLength: 63
                                pattern: ^[a-z0-9][-a-z0-9]*$
                                type: string
                              credentialsSecretName:
                                description: The name of a Secret with the key `AZURE_STORAGE_ACCOUNT_KEY`.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              endpoint:
                                description: The URL of the account's blob service. Defaults to `https://ACCOUNT.blob.core.windows.net`.
                                maxLength: 512
                                nullable: true
                                pattern: ^https?://[^\s$?]+$
                                type: string
                              sasSecretName:
                                description: The name of a Secret whose `AZURE_STORAGE_SAS_TOKEN` key contains a shared access signature.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              serviceAccountName:
                                description: The name of a ServiceAccount whose pods get credentials through Microsoft Entra Workload ID.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                            required:
                            - account
                            - container
                            type: object
                            x-kubernetes-validations:
                            - message: azure needs exactly one of credentialsSecretName, sasSecretName and serviceAccountName
                              rule: '(has(self.credentialsSecretName) ? 1 : 0) + (has(self.sasSecretName) ? 1 : 0) + (has(self.serviceAccountName) ? 1 : 0) == 1'
                          bytesPerSecond:
                            description: |-
                              The maximum transfer rate in bytes per second, for example `50Mi`. There is no limit by
                              default.
                            maxLength: 12
                            nullable: true
                            pattern: ^[1-9][0-9]*(Mi|Gi)$
                            type: string
                          encryptionSecretName:
                            description: |-
                              The name of a Secret whose `passphrase` key is used to encrypt the backups. The backups
                              cannot be restored without the passphrase, so keep a copy of it outside Kubernetes.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          gcs:
                            description: A bucket in Google Cloud Storage.
                            nullable: true
                            properties:
                              bucket:
                                description: The name of the bucket.
                                maxLength: 222
                                pattern: ^[a-z0-9][-._a-z0-9]*$
                                type: string
                              credentialsSecretName:
                                description: |-
                                  The name of a Secret whose `GOOGLE_SERVICE_ACCOUNT_KEY` key contains the JSON key file of a
                                  Google service account.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              endpoint:
                                description: The URL of a regional or private endpoint. Defaults to `https://storage.googleapis.com`.
                                maxLength: 512
                                nullable: true
                                pattern: ^https?://[^\s$?]+$
                                type: string
                              serviceAccountName:
                                description: |-
                                  The name of a ServiceAccount whose pods get credentials through Workload Identity Federation
                                  for GKE.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                            required:
                            - bucket
                            type: object
                            x-kubernetes-validations:
                            - message: gcs needs either credentialsSecretName or serviceAccountName
                              rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                          path:
                            description: The directory in the bucket, container or volume, for example `flin/daily`.
                            maxLength: 512
                            nullable: true
                            pattern: ^\w[-.\w]*(/\w[-.\w]*)*/?$
                            type: string
                          s3:
                            description: A bucket in S3 or an S3-compatible service.
                            nullable: true
                            properties:
                              bucket:
                                description: The name of the bucket.
                                maxLength: 255
                                pattern: ^[-.\w]+$
                                type: string
                              credentialsSecretName:
                                description: |-
                                  The name of a Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and
                                  optionally `AWS_SESSION_TOKEN`.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              endpoint:
                                description: The URL of a service other than AWS, for example `https://s3.example.com`.
                                maxLength: 512
                                nullable: true
                                pattern: ^https?://[^\s$]+$
                                type: string
                              region:
                                description: The region of the bucket.
                                maxLength: 64
                                nullable: true
                                pattern: ^[-\w]+$
                                type: string
                              serviceAccountName:
                                description: |-
                                  The name of a ServiceAccount whose pods get credentials from AWS, through EKS Pod Identity
                                  or IAM roles for service accounts.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                            required:
                            - bucket
                            type: object
                            x-kubernetes-validations:
                            - message: s3 needs either credentialsSecretName or serviceAccountName
                              rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                          volume:
                            description: A persistent volume.
                            nullable: true
                            properties:
                              claimName:
                                description: The name of a PersistentVolumeClaim in the same namespace.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - claimName
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: a store needs exactly one of s3, gcs, azure and volume
                          rule: '(has(self.s3) ? 1 : 0) + (has(self.gcs) ? 1 : 0) + (has(self.azure) ? 1 : 0) + (has(self.volume) ? 1 : 0) == 1'
                      time:
                        description: |-
                          Replays the log archive up to this time, such as `2026-03-01T14:30:00.250Z`, or to the end
                          with `latest`. The default is `latest`, or the backup's own time if `backupName` is set.
                        maxLength: 40
                        nullable: true
                        pattern: ^(latest|\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[-+]\d\d:\d\d))$
                        type: string
                    required:
                    - store
                    type: object
                type: object
              config:
                description: Node settings. Unset settings use the node's defaults. A change restarts one node at a time.
                properties:
                  blockCacheBytes:
                    description: The memory for caching data blocks that were read from disk. Defaults to 1/16 of `memory_bytes`. If indexes and filters need more than this, they take the extra memory from the row cache. In bytes.
                    format: int64
                    maximum: 1099511627776.0
                    minimum: 1048576.0
                    nullable: true
                    type: integer
                  console:
                    description: Whether `http_address` serves the web console. The console uses the same users and permissions as the other ports.
                    nullable: true
                    type: boolean
                  eventLoops:
                    description: The number of threads that serve Redis clients and execute their commands. If this is 0, the node uses one thread per CPU. In a pod, only the requested CPUs are counted, with a minimum of two.
                    format: int32
                    maximum: 256.0
                    minimum: 0.0
                    nullable: true
                    type: integer
                  evictAboveBytes:
                    description: The size of the cluster's live data above which keys are evicted, for using Flin as a cache. The size covers the whole cluster and counts each key and value once. If this is not set, nothing is evicted. The value must be the same on all nodes. In bytes.
                    format: int64
                    maximum: 1125899906842624.0
                    minimum: 1048576.0
                    nullable: true
                    type: integer
                  evictionPolicy:
                    description: Which keys are evicted when the data exceeds `evict_above_bytes`, like `maxmemory-policy` in Redis. The `volatile` policies only evict keys that have a time to live. The `allkeys` policies evict other keys too, except for queues, streams and topics. `ttl` evicts the keys that expire soonest, and both `lru` and `lfu` evict the least recently used keys. If no key can be evicted, writes that add data fail with `OOM`. The value must be the same on all nodes.
                    enum:
                    - noeviction
                    - volatile-ttl
                    - volatile-lru
                    - volatile-lfu
                    - volatile-random
                    - allkeys-lru
                    - allkeys-lfu
                    - allkeys-random
                    nullable: true
                    type: string
                  identifyAsRedis:
                    description: Whether `HELLO` reports the server name as `redis` instead of `flin`. redis-py requires this for client-side caching.
                    nullable: true
                    type: boolean
                  leaseReads:
                    description: Whether a leader serves reads without contacting other nodes for about half a second after a majority has confirmed its leadership. This saves a round trip between nodes, but a leader serves stale reads if its host is paused and its clocks do not count the pause, as happens with some hypervisors.
                    nullable: true
                    type: boolean
                  logBudgetBytes:
                    description: The disk space for the Raft log, which must be at least four times `log_segment_bytes`. When the log exceeds this size, its oldest 25% is removed. As long as the disk has free space, the log can grow to twice this size for a follower that is down. For a follower that is catching up, it can grow to eight times this size, or to the size of the data if that is larger. Followers that need removed entries receive a snapshot instead. On a volume smaller than 4GiB, the default is 1/8 of the volume. In bytes.
                    format: int64
                    maximum: 1099511627776.0
                    minimum: 67108864.0
                    nullable: true
                    type: integer
                  logLevel:
                    description: The log level, or a list of per-module levels.
                    enum:
                    - error
                    - warn
                    - info
                    - debug
                    - trace
                    nullable: true
                    type: string
                  maxConnections:
                    description: The maximum number of concurrent connections on each client port (RESP, Redis Cluster and gRPC). Additional connections are closed, and Redis clients receive an error first.
                    format: int32
                    maximum: 1000000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  maxRequestBytes:
                    description: The maximum size of a request, including all its arguments. A `RESTORE` payload larger than 16MiB does not count towards this limit, and can be up to 64MiB. In bytes.
                    format: int64
                    maximum: 50331648.0
                    minimum: 65536.0
                    nullable: true
                    type: integer
                  publicCertificateWithoutSni:
                    description: Whether clients that send no server name (SNI) receive the public certificate instead of the node's own. Connections to `127.0.0.1` and `::1` are exempt. Requires version 0.5.0.
                    nullable: true
                    type: boolean
                  slowlogThresholdMs:
                    description: Requests that run for at least this many milliseconds are listed by `SLOWLOG GET`.
                    format: int32
                    maximum: 3600000.0
                    minimum: 0.0
                    nullable: true
                    type: integer
                  writeBufferBytes:
                    description: The size of one write buffer (memtable). Recent writes can use up to four times this much memory. Defaults to 1/32 of `memory_bytes`. In bytes.
                    format: int64
                    maximum: 68719476736.0
                    minimum: 1048576.0
                    nullable: true
                    type: integer
                type: object
              deletionProtection:
                default: false
                description: |-
                  Whether the API server denies deletion of the FlinCluster and its namespace. Requires the
                  admission policies shipped with the CRDs. The DeletionProtected condition shows whether they
                  exist.
                type: boolean
              demoted:
                description: |-
                  Whether the cluster rejects all clients so that its standby can take over without losing
                  writes. It keeps its data and continues archiving.
                type: boolean
              externalAccess:
                description: |-
                  Gives each node an address for Redis Cluster clients outside Kubernetes. Can be changed at
                  any time.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations for the Services. `{node}` in a value is replaced by the pod name.
                    type: object
                  externalTrafficPolicy:
                    description: How a Service routes clients from outside Kubernetes.
                    enum:
                    - Cluster
                    - Local
                    nullable: true
                    type: string
                  host:
                    description: |-
                      The host that nodes advertise, with `{node}` replaced by the pod name. Defaults to the load
                      balancer's address, or with `NodePort` to the address of the pod's host.
                    maxLength: 200
                    nullable: true
                    pattern: ^([-a-z0-9.]|\{node\})+$
                    type: string
                  loadBalancerClass:
                    description: |-
                      The load balancer controller, by default the cloud provider's. Kubernetes forbids changing
                      it while the type is `LoadBalancer`.
                    maxLength: 317
                    minLength: 1
                    nullable: true
                    type: string
                  loadBalancerSourceRanges:
                    description: The networks from which the load balancers accept clients. Defaults to all.
                    items:
                      type: string
                    nullable: true
                    type: array
                  port:
                    description: The Service port that nodes advertise. Defaults to 6384.
                    format: int32
                    maximum: 65535.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  type:
                    description: |-
                      The type of the Services. `ClusterIP` is for a gateway that routes by TLS server name. The
                      other types need `tls.mode`.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                required:
                - type
                type: object
                x-kubernetes-validations:
                - message: externalAccess.host must contain {node}, so that each node has an address of its own
                  rule: 'self.type == ''NodePort'' || (has(self.host) ? self.host.contains(''{node}'') : self.type == ''LoadBalancer'')'
                - message: 'externalAccess.port cannot be set with the type NodePort: Kubernetes chooses a port for each node'
                  rule: self.type != 'NodePort' || !has(self.port)
                - message: externalAccess.loadBalancerSourceRanges needs the type LoadBalancer
                  rule: self.type == 'LoadBalancer' || !has(self.loadBalancerSourceRanges)
                - message: externalAccess.loadBalancerClass needs the type LoadBalancer
                  rule: self.type == 'LoadBalancer' || !has(self.loadBalancerClass)
                - message: externalAccess.externalTrafficPolicy needs the type NodePort or LoadBalancer
                  rule: self.type != 'ClusterIP' || !has(self.externalTrafficPolicy)
              hibernated:
                default: false
                description: Whether all pods are stopped. The data remains on the volumes.
                type: boolean
              image:
                description: |-
                  The node image. Defaults to the node image of the operator that created the cluster. A
                  change restarts one node at a time, waiting for each to be ready again. A version that
                  cannot read the cluster's data is rejected, as reported in the Progressing condition.
                maxLength: 512
                minLength: 1
                nullable: true
                type: string
              keyFamilies:
                description: |-
                  Key prefixes in which one `*` matches a name, such as `bull:*:`. Keys with the same prefix
                  share a partition, so scripts on them stay fast on any number of nodes. If unset, a new
                  cluster uses `arq:*:`, `bull:*:` and `rq:*:`, a standby inherits its source's families, and
                  an existing cluster keeps its own. Cannot be changed.
                items:
                  maxLength: 64
                  type: string
                maxItems: 16
                nullable: true
                type: array
                x-kubernetes-validations:
                - message: a key family must have exactly one '*' with text after it, as in 'bull:*:', and no braces, commas or spaces
                  rule: self.all(family, family.matches('^[^*{}, ]*[*][^*{}, ]+$'))
              labels:
                additionalProperties:
                  type: string
                description: |-
                  Labels for the StatefulSet, Services, ConfigMaps, Secrets, volume claims and so on. They do
                  not override the operator's labels. Set pod labels in `podTemplate`.
                type: object
              maintenance:
                description: Takes one node out of service for maintenance on its host.
                nullable: true
                properties:
                  node:
                    description: |-
                      The node's pod name. The node leads no partitions, gets no new clients, can be evicted, and
                      is not replaced while it is down.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - node
                type: object
              metrics:
                description: |-
                  The metrics endpoint. If unset, a new cluster requires credentials if `tls.mode` is
                  `Optional` or `Required`, and an existing cluster is left unchanged. A change restarts one
                  node at a time.
                nullable: true
                properties:
                  authentication:
                    description: |-
                      Whether port 6382 requires credentials (except for the health checks) and is omitted
                      from the client Service. The credentials are in the Secret `<name>-metrics`.
                    type: boolean
                required:
                - authentication
                type: object
              partitions:
                default: 64
                description: The number of partitions that share the 16384 hash slots. Cannot be changed.
                format: int32
                maximum: 1024.0
                minimum: 1.0
                type: integer
                x-kubernetes-validations:
                - message: 'partitions is fixed when the cluster is created: keys cannot be redistributed'
                  rule: self == oldSelf
              paused:
                default: false
                description: |-
                  Whether the operator stops changing the cluster. It still updates the status, the
                  PodDisruptionBudget, the leader Service, TLS, passwords and volume retention.
                type: boolean
              podTemplate:
                description: |-
                  A strategic merge patch for the pod template, to add labels, annotations, affinity, sidecars
                  and so on. The node's container is named `node`. A change restarts one node at a time.
                nullable: true
                type: object
                x-kubernetes-preserve-unknown-fields: true
              raftGroups:
                description: |-
                  The number of Raft groups that own the partitions, at most `partitions`. If unset, it
                  follows the node count. Transactions and scripts are faster within one group, while more
                  groups spread data and writes over more nodes. Can be changed or removed at any time, and
                  groups are split and merged online.
                format: int32
                maximum: 1024.0
                minimum: 1.0
                nullable: true
                type: integer
              rebalance:
                default:
                  maxMoves: 4
                  paused: false
                  replaceAfterSeconds: 600
                description: How replicas are moved between nodes. Can be changed at any time.
                properties:
                  bytesPerSecond:
                    description: |-
                      The maximum rate at which a node sends replicas, in bytes per second, such as `50Mi`. At
                      least `64Ki`. By default, moves run as fast as possible without slowing down clients.
                    maxLength: 20
                    nullable: true
                    pattern: ^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|k|M|G|T)?$
                    type: string
                    x-kubernetes-validations:
                    - message: rebalance.bytesPerSecond must be at least 64Ki; leave it out for no limit
                      rule: quantity(self).compareTo(quantity('64Ki')) >= 0
                  maxMoves:
                    default: 4
                    description: The maximum number of concurrent replica moves in the cluster.
                    format: int32
                    maximum: 64.0
                    minimum: 1.0
                    type: integer
                  paused:
                    default: false
                    description: |-
                      Whether new moves are paused. Moves in progress still finish, and a change to `replicas`
                      waits.
                    type: boolean
                  replaceAfterSeconds:
                    default: 600
                    description: |-
                      The seconds without a heartbeat after which a node's replicas are rebuilt on other nodes,
                      space permitting, or 0 for never.
                    format: int32
                    maximum: 31536000.0
                    minimum: 0.0
                    type: integer
                type: object
              replicas:
                default: 3
                description: |-
                  The number of nodes (pods), at least `replicationFactor`. Can be changed at any time, even
                  during another change, and partitions move online. If the data would not fit on fewer nodes,
                  nothing changes and the Progressing condition explains why.
                format: int32
                maximum: 100.0
                minimum: 1.0
                type: integer
              replicationFactor:
                default: 3
                description: |-
                  The number of replicas of each partition, each on a different node: 1, 3 or 5. An
                  acknowledged write is on disk on a majority of the replicas. Can be changed at any time, and
                  replicas are added or removed online.
                enum:
                - 1
                - 3
                - 5
                format: int32
                type: integer
              resources:
                default:
                  limits:
                    memory: 1Gi
                  requests:
                    cpu: 100m
                description: Resource requests and limits of each node. A change restarts one node at a time.
                properties:
                  limits:
                    additionalProperties:
                      pattern: ^[0-9]+(\.[0-9]+)?(m|Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                      x-kubernetes-int-or-string: true
                    default:
                      memory: 1Gi
                    description: The resource limits of the pod.
                    type: object
                  requests:
                    additionalProperties:
                      pattern: ^[0-9]+(\.[0-9]+)?(m|Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                      x-kubernetes-int-or-string: true
                    default:
                      cpu: 100m
                    description: |-
                      The resources reserved for the pod. If `memory` is unset, Kubernetes reserves the limit,
                      which the node uses to size its caches.
                    type: object
                type: object
              restartedAt:
                description: Any text, usually a timestamp. A change restarts one node at a time.
                maxLength: 64
                minLength: 1
                nullable: true
                type: string
              scheduling:
                description: |-
                  Constraints on where pods run. Pods are always spread across hosts and zones where possible.
                  A change restarts one node at a time.
                properties:
                  imagePullSecrets:
                    description: The names of the Secrets for pulling the image.
                    items:
                      type: string
                    maxItems: 16
                    type: array
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a Kubernetes node must have.
                    type: object
                  priorityClassName:
                    description: The PriorityClass of the pods.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  tolerations:
                    description: Taints that the pods tolerate.
                    items:
                      description: The pod this Toleration is attached to tolerates any taint that matches the triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: Effect indicates the taint effect to match. Empty means match all taint effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                          type: string
                        key:
                          description: Key is the taint key that the toleration applies to. Empty means match all taint keys. If the key is empty, operator must be Exists; this combination means to match all values and all keys.
                          type: string
                        operator:
                          description: Operator represents a key's relationship to the value. Valid operators are Exists, Equal, Lt, and Gt. Defaults to Equal. Exists is equivalent to wildcard for value, so that a pod can tolerate all taints of a particular category. Lt and Gt perform numeric comparisons (requires feature gate TaintTolerationComparisonOperators).
                          type: string
                        tolerationSeconds:
                          description: TolerationSeconds represents the period of time the toleration (which must be of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default, it is not set, which means tolerate the taint forever (do not evict). Zero and negative values will be treated as 0 (evict immediately) by the system.
                          format: int64
                          type: integer
                        value:
                          description: Value is the taint value the toleration matches to. If the operator is Exists, the value should be empty, otherwise just a regular string.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                type: object
              secretAnnotations:
                description: Annotations for the generated Secrets. Can be changed or removed at any time.
                properties:
                  auth:
                    additionalProperties:
                      type: string
                    description: Annotations for `<name>-auth`, which holds the client password and the peer secret.
                    type: object
                  ca:
                    additionalProperties:
                      type: string
                    description: Annotations for `<name>-ca`, which holds the CA certificates that clients trust.
                    type: object
                  internal:
                    additionalProperties:
                      type: string
                    description: Annotations for `<name>-internal`, which holds the operator's password and the private keys.
                    type: object
                  metrics:
                    additionalProperties:
                      type: string
                    description: Annotations for `<name>-metrics`, which holds the credentials for Prometheus.
                    type: object
                type: object
              service:
                default:
                  leader: false
                  type: ClusterIP
                description: The Service for clients. Can be changed at any time.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations for the Service, used by load balancer controllers.
                    type: object
                  dualStack:
                    description: Whether the Service gets both IPv4 and IPv6 addresses, if Kubernetes supports both.
                    type: boolean
                  externalTrafficPolicy:
                    description: How a Service routes clients from outside Kubernetes.
                    enum:
                    - Cluster
                    - Local
                    nullable: true
                    type: string
                  leader:
                    default: false
                    description: |-
                      Whether to also create a ClusterIP Service `<name>-leader` that routes to the node leading
                      the most partitions. Its clients avoid request forwarding.
                    type: boolean
                  loadBalancerClass:
                    description: |-
                      The load balancer controller, by default the cloud provider's. Kubernetes forbids changing
                      it while the type is `LoadBalancer`.
                    maxLength: 317
                    minLength: 1
                    nullable: true
                    type: string
                  loadBalancerSourceRanges:
                    description: The networks from which the load balancer accepts clients. Defaults to all.
                    items:
                      type: string
                    nullable: true
                    type: array
                  nodePorts:
                    description: The ports on every host. Kubernetes picks any that are unset.
                    nullable: true
                    properties:
                      grpc:
                        description: The gRPC port.
                        format: int32
                        maximum: 65535.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                      resp:
                        description: The Redis protocol port.
                        format: int32
                        maximum: 65535.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                    type: object
                  type:
                    default: ClusterIP
                    description: |-
                      How the Service is exposed: inside the Kubernetes cluster, on a port of every host, or
                      through a load balancer. The last two need `tls.mode`.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: service.nodePorts needs service.type NodePort or LoadBalancer
                  rule: '!has(self.nodePorts) || self.type != ''ClusterIP'''
                - message: service.externalTrafficPolicy needs service.type NodePort or LoadBalancer
                  rule: '!has(self.externalTrafficPolicy) || self.type != ''ClusterIP'''
                - message: service.loadBalancerSourceRanges and service.loadBalancerClass need service.type LoadBalancer
                  rule: self.type == 'LoadBalancer' || (!has(self.loadBalancerSourceRanges) && !has(self.loadBalancerClass))
              standby:
                description: |-
                  Follows the archive of another cluster with the same partition count, and rejects clients
                  until promoted. Works in a new cluster, or a `demoted` one whose standby has taken over.
                nullable: true
                properties:
                  clusterId:
                    description: |-
                      The id of the source cluster. Required if the store contains backups of several other
                      clusters.
                    maxLength: 128
                    nullable: true
                    pattern: ^[-.\w]+$
                    type: string
                  podTemplate:
                    description: |-
                      A strategic merge patch for the pod that follows the archive, for setting resources,
                      environment variables, volumes, labels, annotations and so on. The container is named
                      `flin`.
                    nullable: true
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  promote:
                    description: How a standby is promoted.
                    enum:
                    - Planned
                    - Forced
                    nullable: true
                    type: string
                  scratchSize:
                    description: |-
                      The disk space on the Kubernetes node for the log that is downloaded in one round. The size
                      is both reserved and used as the limit. By default, 1Gi is reserved and the limit is 20Gi.
                    nullable: true
                    pattern: ^[0-9]+(\.[0-9]+)?(m|Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                    x-kubernetes-int-or-string: true
                  skipStore:
                    description: |-
                      Makes a `Forced` promotion use only the data that the standby already has, so that it needs
                      neither the store nor its Secrets. Archived writes that the standby has not applied are
                      lost.
                    type: boolean
                  store:
                    description: |-
                      The `store` of the source cluster's FlinBackupSchedule, which must have `logArchive`
                      enabled. The standby writes to the store only during a planned promotion.
                    properties:
                      azure:
                        description: A container in Azure Blob Storage.
                        nullable: true
                        properties:
                          account:
                            description: The name of the storage account.
                            maxLength: 24
                            pattern: ^[a-z0-9]+$
                            type: string
                          container:
                            description: The name of the container.
                            maxLength: 63
                            pattern: ^[a-z0-9][-a-z0-9]*$
                            type: string
                          credentialsSecretName:
                            description: The name of a Secret with the key `AZURE_STORAGE_ACCOUNT_KEY`.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          endpoint:
                            description: The URL of the account's blob service. Defaults to `https://ACCOUNT.blob.core.windows.net`.
                            maxLength: 512
                            nullable: true
                            pattern: ^https?://[^\s$?]+$
                            type: string
                          sasSecretName:
                            description: The name of a Secret whose `AZURE_STORAGE_SAS_TOKEN` key contains a shared access signature.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          serviceAccountName:
                            description: The name of a ServiceAccount whose pods get credentials through Microsoft Entra Workload ID.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                        required:
                        - account
                        - container
                        type: object
                        x-kubernetes-validations:
                        - message: azure needs exactly one of credentialsSecretName, sasSecretName and serviceAccountName
                          rule: '(has(self.credentialsSecretName) ? 1 : 0) + (has(self.sasSecretName) ? 1 : 0) + (has(self.serviceAccountName) ? 1 : 0) == 1'
                      bytesPerSecond:
                        description: |-
                          The maximum transfer rate in bytes per second, for example `50Mi`. There is no limit by
                          default.
                        maxLength: 12
                        nullable: true
                        pattern: ^[1-9][0-9]*(Mi|Gi)$
                        type: string
                      encryptionSecretName:
                        description: |-
                          The name of a Secret whose `passphrase` key is used to encrypt the backups. The backups
                          cannot be restored without the passphrase, so keep a copy of it outside Kubernetes.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      gcs:
                        description: A bucket in Google Cloud Storage.
                        nullable: true
                        properties:
                          bucket:
                            description: The name of the bucket.
                            maxLength: 222
                            pattern: ^[a-z0-9][-._a-z0-9]*$
                            type: string
                          credentialsSecretName:
                            description: |-
                              The name of a Secret whose `GOOGLE_SERVICE_ACCOUNT_KEY` key contains the JSON key file of a
                              Google service account.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          endpoint:
                            description: The URL of a regional or private endpoint. Defaults to `https://storage.googleapis.com`.
                            maxLength: 512
                            nullable: true
                            pattern: ^https?://[^\s$?]+$
                            type: string
                          serviceAccountName:
                            description: |-
                              The name of a ServiceAccount whose pods get credentials through Workload Identity Federation
                              for GKE.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: gcs needs either credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                      path:
                        description: The directory in the bucket, container or volume, for example `flin/daily`.
                        maxLength: 512
                        nullable: true
                        pattern: ^\w[-.\w]*(/\w[-.\w]*)*/?$
                        type: string
                      s3:
                        description: A bucket in S3 or an S3-compatible service.
                        nullable: true
                        properties:
                          bucket:
                            description: The name of the bucket.
                            maxLength: 255
                            pattern: ^[-.\w]+$
                            type: string
                          credentialsSecretName:
                            description: |-
                              The name of a Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and
                              optionally `AWS_SESSION_TOKEN`.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          endpoint:
                            description: The URL of a service other than AWS, for example `https://s3.example.com`.
                            maxLength: 512
                            nullable: true
                            pattern: ^https?://[^\s$]+$
                            type: string
                          region:
                            description: The region of the bucket.
                            maxLength: 64
                            nullable: true
                            pattern: ^[-\w]+$
                            type: string
                          serviceAccountName:
                            description: |-
                              The name of a ServiceAccount whose pods get credentials from AWS, through EKS Pod Identity
                              or IAM roles for service accounts.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - message: s3 needs either credentialsSecretName or serviceAccountName
                          rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                      volume:
                        description: A persistent volume.
                        nullable: true
                        properties:
                          claimName:
                            description: The name of a PersistentVolumeClaim in the same namespace.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - claimName
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: a store needs exactly one of s3, gcs, azure and volume
                      rule: '(has(self.s3) ? 1 : 0) + (has(self.gcs) ? 1 : 0) + (has(self.azure) ? 1 : 0) + (has(self.volume) ? 1 : 0) == 1'
                required:
                - store
                type: object
                x-kubernetes-validations:
                - message: 'skipStore needs promote: Forced, because a standby cannot follow its source without the store'
                  rule: '!has(self.skipStore) || !self.skipStore || (has(self.promote) && self.promote == ''Forced'')'
              storage:
                description: The volume of each node.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: |-
                      Annotations for the volume claims. They are added once a claim exists, and can be changed or
                      removed at any time.
                    type: object
                  onScaleDown:
                    default: Retain
                    description: |-
                      What happens to a node's volume after a scale-down has moved its data to other nodes and
                      removed it. `Retain` keeps the volume, and `Delete` deletes it.
                    enum:
                    - Retain
                    - Delete
                    type: string
                  retain:
                    default: Retain
                    description: |-
                      What happens to the volumes when the FlinCluster is deleted. `Retain` keeps them and their
                      data for `spec.adopt`, and `Delete` deletes them.
                    enum:
                    - Retain
                    - Delete
                    type: string
                  size:
                    description: |-
                      The size of each node's volume, such as `10Gi`. At least `1Gi`. Volumes are expanded online
                      if their StorageClass allows it, and never shrink.
                    maxLength: 20
                    pattern: ^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                    type: string
                  storageClassName:
                    description: |-
                      The StorageClass of the volumes. Defaults to the Kubernetes cluster's default. Cannot be
                      changed once the cluster has formed.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - size
                type: object
                x-kubernetes-validations:
                - message: storage.size must be at least 1Gi
                  rule: quantity(self.size).compareTo(quantity('1Gi')) >= 0
              tls:
                description: |-
                  The TLS settings. If unset, the mode is `Internal`, and no Service can be newly exposed
                  outside Kubernetes. Can be changed at any time without restarting nodes.
                nullable: true
                properties:
                  caGeneration:
                    default: 0
                    description: Increase this to replace the operator's CA.
                    format: int32
                    minimum: 0.0
                    type: integer
                  caGraceSeconds:
                    default: 604800
                    description: How long a new CA is published to clients before the nodes use it, in seconds.
                    format: int32
                    maximum: 1209600.0
                    minimum: 0.0
                    type: integer
                  extraNames:
                    description: |-
                      Additional DNS names and IP addresses for the operator-issued certificate, such as a load
                      balancer's.
                    items:
                      maxLength: 253
                      pattern: ^(\*\.)?[-a-z0-9.:]+$
                      type: string
                    maxItems: 32
                    type: array
                  mode:
                    description: |-
                      `Internal` uses TLS between nodes and from the operator, and lets clients choose. `Required`
                      accepts only TLS. `Optional` accepts both on every port, and gives FlinUsers a TLS URL.
                      `"Off"` accepts only plaintext, and must be quoted in YAML.
                    enum:
                    - 'Off'
                    - Optional
                    - Internal
                    - Required
                    type: string
                  publicSecretName:
                    description: |-
                      The name of a Secret with `tls.crt` and `tls.key` for public names, such as one from an ACME
                      issuer. Clients that connect by one of those names receive this certificate, and all other
                      connections are unaffected.
                    maxLength: 253
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  secretName:
                    description: |-
                      The name of a Secret with `tls.crt`, `tls.key` and `ca.crt`, as written by cert-manager. By
                      default, the operator issues and renews the certificate with its own CA.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - mode
                type: object
                x-kubernetes-validations:
                - message: 'tls.extraNames is for the operator''s certificate: with tls.secretName, add the names to your own'
                  rule: '!has(self.secretName) || !has(self.extraNames)'
              upgrade:
                default:
                  finalizeAfterSeconds: 86400
                description: When a node upgrade is finalized. Can be changed at any time.
                properties:
                  finalizeAfterSeconds:
                    default: 86400
                    description: |-
                      The delay in seconds before an upgrade is finalized, counted from when all nodes are healthy
                      on the new version, or 0 for never. After finalization, the previous version no longer
                      starts.
                    format: int32
                    maximum: 31536000.0
                    minimum: 0.0
                    type: integer
                  finalizeVersion:
                    description: |-
                      Finalizes the upgrade to this version, such as `0.6.0`, as soon as all nodes run it and are
                      healthy. Has no effect on upgrades to other versions.
                    maxLength: 64
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: upgrade.finalizeVersion must be a version such as 0.6.0
                      rule: self.matches('^[0-9]+[.][0-9]+[.][0-9]+(-[-.0-9A-Za-z]+)?$')
                type: object
            required:
            - storage
            type: object
            x-kubernetes-validations:
            - fieldPath: .replicas
              message: 'replicas must be at least replicationFactor: each partition keeps its replicas on different nodes'
              rule: self.replicas >= self.replicationFactor
            - fieldPath: .raftGroups
              message: 'raftGroups must be at most partitions: each Raft group owns at least one partition'
              rule: '!has(self.raftGroups) || self.raftGroups <= self.partitions'
            - message: 'adopt excludes bootstrap.restoreFrom: to restore, delete the old volumes; if their restore was complete, remove restoreFrom'
              rule: '!self.adopt || !has(self.bootstrap) || !has(self.bootstrap.restoreFrom)'
            - message: auth cannot be added or removed once the cluster exists
              rule: has(self.auth) == has(oldSelf.auth)
          status:
            default:
              observedGeneration: -1
            description: The observed state of a cluster. It only changes when the cluster does.
            nullable: true
            properties:
              bootstrap:
                description: |-
                  The cluster's bootstrap record, written before any object is created. If the record is lost,
                  it is recovered from the bootstrap ConfigMap or the volume claims.
                nullable: true
                properties:
                  abandonedClusterId:
                    description: |-
                      The id of an earlier bootstrap attempt that had more nodes and never served clients. That
                      attempt's StatefulSet and volume claims are deleted.
                    nullable: true
                    type: string
                  clusterId:
                    description: The cluster id, a random UUID.
                    type: string
                  members:
                    description: The initial nodes, by name.
                    items:
                      description: One of a cluster's initial nodes.
                      properties:
                        clientAddress:
                          description: The address for Redis Cluster clients.
                          type: string
                        name:
                          description: The pod's name.
                          type: string
                        nodeId:
                          description: The node's id.
                          format: int64
                          type: integer
                        peerAddress:
                          description: The address for other nodes.
                          type: string
                      required:
                      - clientAddress
                      - name
                      - nodeId
                      - peerAddress
                      type: object
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  partitions:
                    description: The number of partitions.
                    format: int32
                    type: integer
                  phase:
                    description: The state of the bootstrap.
                    enum:
                    - Forming
                    - Formed
                    type: string
                  replicationFactor:
                    description: The initial number of replicas per partition.
                    format: int32
                    type: integer
                required:
                - clusterId
                - members
                - partitions
                - phase
                - replicationFactor
                type: object
              conditions:
                description: |-
                  The Ready, Available, Progressing, Degraded and Rebalancing conditions. NodesBlocked and
                  Stalled are only present while true.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              demotion:
                description: How far `spec.demoted` has taken effect.
                enum:
                - Partial
                - Complete
                nullable: true
                type: string
              keyFamilies:
                description: The cluster's key families, at feature level 5 and above.
                items:
                  maxLength: 64
                  type: string
                maxItems: 16
                nullable: true
                type: array
              lastValidSpec:
                description: |-
                  The last spec that the operator and Kubernetes accepted, as JSON. The cluster uses it while
                  the current spec is rejected.
                nullable: true
                type: string
              members:
                description: The nodes, by name.
                items:
                  description: The state of a node.
                  properties:
                    alive:
                      default: false
                      description: Whether other nodes receive its heartbeats.
                      type: boolean
                    externalAddress:
                      description: The node's `spec.externalAccess` address, as `host:port`.
                      nullable: true
                      type: string
                    leaders:
                      default: 0
                      description: The number of partitions the node leads.
                      format: int32
                      type: integer
                    message:
                      description: Why the node is unhealthy or leaving.
                      nullable: true
                      type: string
                    name:
                      description: The pod's name.
                      type: string
                    nodeId:
                      description: The node's id.
                      format: int64
                      nullable: true
                      type: integer
                    ready:
                      default: false
                      description: Whether the pod is ready and serving clients.
                      type: boolean
                    replicas:
                      default: 0
                      description: The node's replica count.
                      format: int32
                      type: integer
                  required:
                  - name
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              nodeInMaintenance:
                description: The node under maintenance, recorded before it is taken out of service.
                nullable: true
                type: string
              observedGeneration:
                description: The spec generation that this status describes.
                format: int64
                nullable: true
                type: integer
              partitions:
                description: The partitions, as the nodes last reported them.
                nullable: true
                properties:
                  leaderless:
                    description: Partitions without a leader.
                    format: int32
                    type: integer
                  total:
                    description: All partitions.
                    format: int32
                    type: integer
                  underReplicated:
                    description: Partitions with too few live, caught-up replicas.
                    format: int32
                    type: integer
                required:
                - leaderless
                - total
                - underReplicated
                type: object
              phase:
                description: The state of a cluster.
                enum:
                - Pending
                - FoundExistingData
                - Forming
                - Restoring
                - Standby
                - Demoted
                - Running
                - Scaling
                - RollingOut
                - Degraded
                - Unavailable
                - DataLost
                - Hibernated
                nullable: true
                type: string
              raftGroups:
                description: The Raft groups, as the nodes last reported them.
                nullable: true
                properties:
                  count:
                    description: The number of groups.
                    format: int32
                    type: integer
                  hint:
                    description: A suggestion for making the cluster faster.
                    nullable: true
                    type: string
                  lastScaleUp:
                    description: What the last scale-up achieved, or why it did not help and what would.
                    nullable: true
                    type: string
                  uneven:
                    description: |-
                      Why data is spread unevenly over the nodes, or why keys that are used together span several
                      groups.
                    nullable: true
                    type: string
                  unevenReason:
                    description: 'The cause of `uneven`: TooFewRaftGroups, KeysUsedTogether, SplitForSpace or SplitForLoad.'
                    nullable: true
                    type: string
                required:
                - count
                type: object
              ready:
                description: The number of ready and desired nodes, such as `3/3`.
                nullable: true
                type: string
              readyReplicas:
                default: 0
                description: The number of ready nodes.
                format: int32
                type: integer
              replicas:
                default: 0
                description: The number of nodes.
                format: int32
                type: integer
              restore:
                description: The state of `spec.bootstrap.restoreFrom`.
                nullable: true
                properties:
                  backup:
                    description: The backup that was created or restored.
                    nullable: true
                    properties:
                      clusterId:
                        description: The id of the cluster that was backed up.
                        type: string
                      keys:
                        description: The number of keys in the backup.
                        format: int64
                        type: integer
                      name:
                        description: The backup's name in the store. Use it as `restoreFrom.backupName`.
                        type: string
                      storedBytes:
                        description: The backup's size in the store, in bytes.
                        format: int64
                        nullable: true
                        type: integer
                      time:
                        description: The point in time that the backup's data reflects.
                        format: date-time
                        type: string
                    required:
                    - clusterId
                    - keys
                    - name
                    - time
                    type: object
                  message:
                    default: ''
                    description: What the backup or restore is waiting for, how far it has progressed, or why it failed.
                    type: string
                  phase:
                    default: Pending
                    description: The current phase.
                    enum:
                    - Pending
                    - Running
                    - Succeeded
                    - Failed
                    - Skipped
                    type: string
                  problem:
                    description: |-
                      The most recent problem, for example a quota that rejects the pod. The message includes this
                      text too.
                    nullable: true
                    type: string
                  progress:
                    description: The progress of the backup or restore while it is running.
                    nullable: true
                    properties:
                      bytes:
                        description: The number of bytes copied so far.
                        format: int64
                        type: integer
                      partitions:
                        description: The total number of partitions in the backup.
                        format: int32
                        type: integer
                      partitionsDone:
                        description: The number of partitions that have been copied completely.
                        format: int32
                        type: integer
                    required:
                    - bytes
                    - partitions
                    - partitionsDone
                    type: object
                type: object
              rollout:
                description: |-
                  The progress of a rollout, which restarts nodes after the image, resources, settings or
                  scheduling change.
                nullable: true
                properties:
                  current:
                    description: The pod that is being restarted.
                    nullable: true
                    type: string
                  message:
                    description: What the rollout is waiting for, or why it is blocked.
                    nullable: true
                    type: string
                  phase:
                    description: The current phase.
                    enum:
                    - Idle
                    - Rolling
                    - Blocked
                    type: string
                  step:
                    description: The steps of a pod restart.
                    enum:
                    - HandingOver
                    - Restarting
                    nullable: true
                    type: string
                  total:
                    default: 0
                    description: The desired number of pods.
                    format: int32
                    type: integer
                  updated:
                    default: 0
                    description: The number of up-to-date pods.
                    format: int32
                    type: integer
                required:
                - phase
                type: object
              scale:
                description: The progress of a change to the number of nodes or replicas.
                nullable: true
                properties:
                  bytesLeft:
                    description: The estimated live data left to move, in bytes.
                    format: int64
                    nullable: true
                    type: integer
                  from:
                    description: The number of nodes before the change. Absent if no change is in progress.
                    format: int32
                    nullable: true
                    type: integer
                  joining:
                    description: The names of nodes starting for the first time. They do not count as missing.
                    items:
                      type: string
                    type: array
                  message:
                    description: What the change is waiting for, or why it has not started.
                    nullable: true
                    type: string
                  phase:
                    description: The current phase.
                    enum:
                    - Idle
                    - Joining
                    - Rebalancing
                    - Draining
                    - Removing
                    - Shrinking
                    type: string
                  replicasLeft:
                    description: |-
                      The number of replicas left to move. In the Draining phase, this is the number of replicas
                      on the departing nodes.
                    format: int64
                    nullable: true
                    type: integer
                  to:
                    description: The number of nodes after the change. Absent if no change is in progress.
                    format: int32
                    nullable: true
                    type: integer
                required:
                - phase
                type: object
              selector:
                description: The label selector of the pods, for autoscalers.
                nullable: true
                type: string
              standby:
                description: The state of `spec.standby`.
                nullable: true
                properties:
                  followedUntil:
                    description: |-
                      The point in the source's history that the standby would serve if it were promoted now. The
                      age of this timestamp is the standby's lag.
                    format: date-time
                    nullable: true
                    type: string
                  leftBehind:
                    description: What the promotion did not include, or that it lost nothing.
                    nullable: true
                    type: string
                  message:
                    default: ''
                    description: What the standby is doing or waiting for.
                    type: string
                  phase:
                    default: Pending
                    description: The current phase.
                    enum:
                    - Pending
                    - Loading
                    - Following
                    - Promoting
                    - Promoted
                    type: string
                  problem:
                    description: |-
                      Why the standby is not making progress, for example a gap in the archive. The message
                      includes this text too.
                    nullable: true
                    type: string
                  promotedAsOf:
                    description: The point in the source's history at which the standby was promoted.
                    format: date-time
                    nullable: true
                    type: string
                  reloadedBecause:
                    description: Why the standby last discarded its data and started over from a full backup.
                    nullable: true
                    type: string
                  source:
                    description: The cluster id of the source.
                    nullable: true
                    type: string
                  successor:
                    description: The id of another cluster that has taken over from the source.
                    nullable: true
                    type: string
                type: object
              storage:
                description: The volumes.
                nullable: true
                properties:
                  size:
                    description: The size that all volumes have reached. `spec.storage.size` can be reverted to it.
                    maxLength: 32
                    type: string
                required:
                - size
                type: object
              tls:
                description: The TLS state. Absent if the mode has always been `"Off"`.
                nullable: true
                properties:
                  available:
                    default: false
                    description: Whether all nodes accept TLS. Once they do, the operator and its pods use only TLS.
                    type: boolean
                  caExpiresAt:
                    description: When the CA expires.
                    format: date-time
                    nullable: true
                    type: string
                  certificateExpiresAt:
                    description: When the nodes' certificate expires.
                    format: date-time
                    nullable: true
                    type: string
                  mode:
                    description: The current mode. It moves toward the spec's mode in steps.
                    enum:
                    - 'Off'
                    - Optional
                    - Internal
                    - Required
                    type: string
                  publicCertificateExpiresAt:
                    description: When the certificate from `spec.tls.publicSecretName` expires.
                    format: date-time
                    nullable: true
                    type: string
                  publicNames:
                    description: The names that the certificate from `spec.tls.publicSecretName` covers.
                    items:
                      type: string
                    type: array
                required:
                - mode
                type: object
              upgrade:
                description: The cluster's feature level, and any upgrade not yet finalized.
                nullable: true
                properties:
                  featureLevel:
                    description: |-
                      The cluster's feature level, which limits what nodes may write. It increases when an upgrade
                      is finalized and never decreases.
                    format: int32
                    type: integer
                  finalizeAt:
                    description: When the upgrade will be finalized. Absent if that requires `spec.upgrade.finalizeVersion`.
                    format: date-time
                    nullable: true
                    type: string
                  message:
                    description: How to roll back to the previous version, or what the upgrade is waiting for.
                    nullable: true
                    type: string
                  oldestVersion:
                    description: The oldest Flin version that can read the cluster's data.
                    nullable: true
                    type: string
                  pendingVersion:
                    description: The version that all nodes run, if its upgrade is not finalized yet.
                    nullable: true
                    type: string
                  upgradedAt:
                    description: When all nodes were first healthy on this version.
                    format: date-time
                    nullable: true
                    type: string
                  versions:
                    description: The nodes' versions if they differ, oldest first.
                    items:
                      type: string
                    type: array
                required:
                - featureLevel
                type: object
              version:
                description: The nodes' version, or the lowest version if they differ.
                nullable: true
                type: string
              wakingSince:
                description: When hibernation ended. Only set while the nodes are starting.
                format: date-time
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: FlinCluster
        type: object
        x-kubernetes-validations:
        - message: 'storage.size never shrinks below status.storage.size: a volume cannot be made smaller'
          rule: quantity(self.spec.storage.size).compareTo(quantity(oldSelf.spec.storage.size)) >= 0 || (has(oldSelf.status) && has(oldSelf.status.bootstrap) && oldSelf.status.bootstrap.phase == 'Forming') || (has(oldSelf.status) && has(oldSelf.status.storage) && quantity(self.spec.storage.size).compareTo(quantity(oldSelf.status.storage.size)) >= 0)
        - message: 'storage.storageClassName is fixed: it can only be changed while the phase is Forming'
          rule: (has(self.spec.storage.storageClassName) == has(oldSelf.spec.storage.storageClassName) && (!has(self.spec.storage.storageClassName) || self.spec.storage.storageClassName == oldSelf.spec.storage.storageClassName)) || (has(oldSelf.status) && has(oldSelf.status.bootstrap) && oldSelf.status.bootstrap.phase == 'Forming')
        - message: 'keyFamilies is fixed when the cluster is created, because keys cannot be redistributed: to change it, restore a backup into a new cluster'
          rule: '!has(self.spec.keyFamilies) || !has(oldSelf.status) || !has(oldSelf.status.bootstrap) || (has(oldSelf.spec.keyFamilies) && self.spec.keyFamilies == oldSelf.spec.keyFamilies) || (has(oldSelf.status.keyFamilies) && size(self.spec.keyFamilies) == size(oldSelf.status.keyFamilies) && oldSelf.status.keyFamilies.all(family, family in self.spec.keyFamilies))'
        - message: the name of a FlinCluster may have at most 40 characters, because names and labels are derived from it
          rule: size(self.metadata.name) <= 40
        - message: the name of a FlinCluster must begin with a letter, end with a letter or digit and have only lower case letters, digits and '-', because Services are named after it
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: flinqueues.flin.io
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  group: flin.io
  names:
    kind: FlinQueue
    plural: flinqueues
    shortNames:
    - fq
    singular: flinqueue
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Whether the queue matches its spec
      jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - description: FlinCluster of the queue
      jsonPath: .spec.cluster
      name: Cluster
      type: string
    - description: Messages that are waiting for a consumer
      jsonPath: .status.messages.ready
      name: Waiting
      type: integer
    - description: Messages that are leased by consumers
      jsonPath: .status.messages.leased
      name: Leased
      type: integer
    - description: Messages scheduled for later delivery
      jsonPath: .status.messages.delayed
      name: Delayed
      type: integer
    - description: Messages that reached maxDeliveries
      jsonPath: .status.messages.dead
      name: Dead
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Message of the Ready condition
      jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A queue of a FlinCluster: messages that are leased and acknowledged.'
        properties:
          spec:
            description: The desired state of a queue. Unset fields use their defaults.
            properties:
              cluster:
                description: The queue's FlinCluster, in the same namespace. Cannot be changed.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'cluster is fixed: a queue does not move to another cluster'
                  rule: self == oldSelf
              deadLetterRetentionSeconds:
                default: 0
                description: How long dead letters are kept, in seconds, or 0 for no limit.
                format: int32
                maximum: 315360000.0
                minimum: 0.0
                type: integer
              deduplicationSeconds:
                default: 300
                description: How long the queue remembers a message's deduplication id, in seconds.
                format: int32
                maximum: 315360000.0
                minimum: 0.0
                type: integer
              deletionPolicy:
                default: Retain
                description: |-
                  What happens to the queue when the FlinQueue is deleted. `Retain` keeps it in the cluster,
                  and `Delete` deletes it with all its messages.
                enum:
                - Retain
                - Delete
                type: string
              dropOldest:
                default: false
                description: |-
                  How a new message is handled at `maxLength`. `false` rejects it, and `true` drops the oldest
                  lowest-priority message instead.
                type: boolean
              maxDeliveries:
                default: 16
                description: |-
                  The number of deliveries after which an unacknowledged message becomes a dead letter, or 0
                  for never.
                format: int32
                minimum: 0.0
                type: integer
              maxLeased:
                default: 0
                description: |-
                  The maximum number of messages that are leased at the same time across all consumers, or 0
                  for no limit. Each shard gets an equal share, rounded down.
                format: int32
                minimum: 0.0
                type: integer
              maxLength:
                default: 0
                description: The maximum number of messages, excluding dead letters, or 0 for no limit.
                format: int64
                minimum: 0.0
                type: integer
              paused:
                description: |-
                  Whether consumers receive no messages. Producers can still push. While this field is unset,
                  the queue can be paused and resumed by other means. Removing `paused: true` resumes it.
                nullable: true
                type: boolean
              queue:
                description: The queue's key. Defaults to the FlinQueue's name. Cannot be changed.
                maxLength: 1024
                minLength: 1
                nullable: true
                type: string
              retentionSeconds:
                default: 0
                description: The default message time to live in seconds, or 0 for no limit.
                format: int32
                maximum: 315360000.0
                minimum: 0.0
                type: integer
              retryDelayMaxSeconds:
                default: 900
                description: The maximum retry delay in seconds.
                format: int32
                maximum: 315360000.0
                minimum: 0.0
                type: integer
              retryDelaySeconds:
                default: 1
                description: |-
                  The retry delay in seconds after a message's first failed delivery. It doubles with each
                  further failure.
                format: int32
                maximum: 315360000.0
                minimum: 0.0
                type: integer
              schedule:
                description: Pushes a message periodically.
                nullable: true
                properties:
                  cron:
                    description: |-
                      A cron expression in UTC, such as `*/5 * * * *` or `@daily`. It has five fields, or six with
                      leading seconds.
                    maxLength: 256
                    minLength: 1
                    pattern: \S
                    type: string
                  payload:
                    default: ''
                    description: The message's payload, at most 64 KiB.
                    maxLength: 65536
                    type: string
                required:
                - cron
                type: object
              shards:
                default: 1
                description: |-
                  The number of partitions that the queue is spread over, for higher throughput. Messages are
                  ordered within each shard. Can be increased but not decreased.
                format: int32
                maximum: 32.0
                minimum: 1.0
                type: integer
                x-kubernetes-validations:
                - message: shards can grow but not shrink, because they may hold messages
                  rule: self >= oldSelf
              timeoutSeconds:
                default: 0
                description: |-
                  The default time limit of each delivery in seconds, or 0 for no limit. A lease is never
                  extended beyond this limit.
                format: int32
                maximum: 315360000.0
                minimum: 0.0
                type: integer
              visibilitySeconds:
                default: 30
                description: The default lease duration in seconds.
                format: int32
                maximum: 315360000.0
                minimum: 1.0
                type: integer
            required:
            - cluster
            type: object
            x-kubernetes-validations:
            - message: 'queue is fixed: make another FlinQueue for another queue'
              rule: has(self.queue) == has(oldSelf.queue) && (!has(self.queue) || self.queue == oldSelf.queue)
            - message: dropOldest needs a maxLength
              rule: '!self.dropOldest || self.maxLength > 0'
            - message: maxLeased must be 0 or at least shards, because the shards divide it evenly
              rule: self.maxLeased == 0 || self.maxLeased >= self.shards
          status:
            default:
              observedGeneration: -1
            description: The observed state of a queue.
            nullable: true
            properties:
              clusterId:
                description: The id of the cluster that stores the data. Data is only deleted in this cluster.
                nullable: true
                type: string
              conditions:
                description: The Ready condition.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              messages:
                description: The message counts as of the last reconcile.
                nullable: true
                properties:
                  dead:
                    description: Dead letters, which have reached `maxDeliveries`.
                    format: int64
                    type: integer
                  delayed:
                    description: Messages scheduled for later delivery.
                    format: int64
                    type: integer
                  leased:
                    description: Messages leased by consumers.
                    format: int64
                    type: integer
                  ready:
                    description: Messages waiting for delivery.
                    format: int64
                    type: integer
                required:
                - dead
                - delayed
                - leased
                - ready
                type: object
              observedGeneration:
                description: The spec generation that this status describes.
                format: int64
                nullable: true
                type: integer
              pausedBySpec:
                description: |-
                  Whether `spec.paused` has paused the queue. If so, the operator resumes the queue when that
                  field is removed.
                type: boolean
            type: object
        required:
        - spec
        title: FlinQueue
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: flintopics.flin.io
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  group: flin.io
  names:
    kind: FlinTopic
    plural: flintopics
    shortNames:
    - ft
    singular: flintopic
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Whether the topic matches its spec
      jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - description: FlinCluster of the topic
      jsonPath: .spec.cluster
      name: Cluster
      type: string
    - description: Number of shards
      jsonPath: .spec.shards
      name: Shards
      type: integer
    - description: Entries in all shards
      jsonPath: .status.entries
      name: Entries
      type: integer
    - description: Approximate size of the entries in bytes
      jsonPath: .status.bytes
      name: Bytes
      type: integer
    - description: Entries that the slowest consumer group has yet to read
      jsonPath: .status.lag
      name: Lag
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Message of the Ready condition
      jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A topic of a FlinCluster: a stream in several shards, with consumer groups.'
        properties:
          spec:
            description: The desired state of a topic. Unset fields use their defaults.
            properties:
              cluster:
                description: The topic's FlinCluster, in the same namespace. Cannot be changed.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'cluster is fixed: a topic does not move to another cluster'
                  rule: self == oldSelf
              compact:
                default: false
                description: Whether each shard keeps only the latest entry for each key. Entries without a key are kept.
                type: boolean
              deletionPolicy:
                default: Retain
                description: |-
                  What happens to the topic when the FlinTopic is deleted. `Retain` keeps it in the cluster,
                  and `Delete` deletes it with all its entries and groups.
                enum:
                - Retain
                - Delete
                type: string
              maxBytes:
                default: 0
                description: The approximate size in bytes of the entries that each shard keeps, or 0 for no limit.
                format: int64
                minimum: 0.0
                type: integer
              maxLength:
                default: 0
                description: The approximate number of entries that each shard keeps, or 0 for no limit.
                format: int64
                minimum: 0.0
                type: integer
              retentionSeconds:
                default: 0
                description: How long entries are kept in seconds, or 0 for no limit.
                format: int32
                maximum: 315360000.0
                minimum: 0.0
                type: integer
              shards:
                description: |-
                  The number of shards, which limits how many members of a consumer group can read
                  concurrently. Cannot be changed.
                format: int32
                maximum: 256.0
                minimum: 1.0
                type: integer
                x-kubernetes-validations:
                - message: 'shards is fixed: entries with the same key must stay in the same shard'
                  rule: self == oldSelf
              topic:
                description: The topic's key. Defaults to the FlinTopic's name. Cannot be changed.
                maxLength: 1024
                minLength: 1
                nullable: true
                type: string
            required:
            - cluster
            - shards
            type: object
            x-kubernetes-validations:
            - message: 'topic is fixed: make another FlinTopic for another topic'
              rule: has(self.topic) == has(oldSelf.topic) && (!has(self.topic) || self.topic == oldSelf.topic)
          status:
            default:
              observedGeneration: -1
            description: The observed state of a topic.
            nullable: true
            properties:
              bytes:
                description: The entries' approximate size in bytes.
                format: int64
                nullable: true
                type: integer
              clusterId:
                description: The id of the cluster that stores the data. Data is only deleted in this cluster.
                nullable: true
                type: string
              conditions:
                description: The Ready condition.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              entries:
                description: The number of entries in all shards as of the last reconcile.
                format: int64
                nullable: true
                type: integer
              groups:
                description: The first 100 consumer groups, by name.
                items:
                  description: A consumer group of a topic.
                  properties:
                    lag:
                      description: The number of entries left to read.
                      format: int64
                      type: integer
                    members:
                      description: The number of members.
                      format: int32
                      type: integer
                    name:
                      description: The group's name.
                      type: string
                  required:
                  - lag
                  - members
                  - name
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              lag:
                description: The number of unread entries for the slowest group. Absent if there are no groups.
                format: int64
                nullable: true
                type: integer
              observedGeneration:
                description: The spec generation that this status describes.
                format: int64
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: FlinTopic
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: flinusers.flin.io
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  group: flin.io
  names:
    kind: FlinUser
    plural: flinusers
    singular: flinuser
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Whether the user matches its spec
      jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - description: FlinCluster of the user
      jsonPath: .spec.cluster
      name: Cluster
      type: string
    - description: Role of the user
      jsonPath: .spec.access
      name: Access
      type: string
    - description: Secret that holds the user's credentials
      jsonPath: .status.secretName
      name: Secret
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Message of the Ready condition
      jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A user of a FlinCluster, with its rights and a Secret for applications.
        properties:
          spec:
            description: The desired state of a user. The username is the FlinUser's name.
            properties:
              access:
                description: The role of a user.
                enum:
                - read
                - write
                - admin
                nullable: true
                type: string
              channels:
                default:
                - '*'
                description: Glob patterns for the channels the user may access. An empty list allows none.
                items:
                  maxLength: 1024
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
              cluster:
                description: The user's FlinCluster, in the same namespace. Cannot be changed.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'cluster is fixed: a user does not move to another cluster'
                  rule: self == oldSelf
              keys:
                default:
                - '*'
                description: |-
                  Glob patterns for the keys, queues and topics the user may access. An empty list allows
                  none.
                items:
                  maxLength: 1024
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
              password:
                default:
                  generation: 0
                  graceSeconds: 86400
                description: The password's source and rotation.
                properties:
                  generation:
                    default: 0
                    description: |-
                      Increase this to generate a new password. A rotation waits for the previous one to finish.
                      Has no effect with `secretKeyRef`.
                    format: int32
                    minimum: 0.0
                    type: integer
                  graceSeconds:
                    default: 86400
                    description: |-
                      How long the previous password stays valid after a rotation, in seconds. Connections that
                      used it are then closed.
                    format: int32
                    maximum: 31536000.0
                    minimum: 0.0
                    type: integer
                  secretKeyRef:
                    description: |-
                      An existing Secret that holds the password. The operator only reads it, and changing it
                      starts a rotation. If unset, the operator generates the password.
                    nullable: true
                    properties:
                      key:
                        default: password
                        description: The key. Trailing line breaks in its value are not part of the password.
                        maxLength: 253
                        pattern: ^[-._a-zA-Z0-9]+$
                        type: string
                      name:
                        description: The name of the Secret, in the same namespace.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                    required:
                    - name
                    type: object
                type: object
              rules:
                description: Redis-style ACL rules, such as `-flushdb`. They are applied last.
                items:
                  maxLength: 1024
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
              secretAnnotations:
                additionalProperties:
                  type: string
                description: Annotations for the user's Secret. Can be changed or removed at any time.
                type: object
              secretName:
                description: |-
                  The Secret that the operator creates, containing `host`, `port`, `username`, `password`,
                  `url` and, if the URL uses TLS, `ca.crt`. Defaults to the FlinUser's name. Cannot be
                  changed. If `password.secretKeyRef` has the same name, `-credentials` is appended.
                maxLength: 253
                nullable: true
                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                type: string
            required:
            - cluster
            type: object
            x-kubernetes-validations:
            - message: 'a user needs rights: set access to read, write or admin, or give rules'
              rule: has(self.access) || has(self.rules)
            - message: secretName is fixed when the user is created
              rule: has(self.secretName) == has(oldSelf.secretName) && (!has(self.secretName) || self.secretName == oldSelf.secretName)
          status:
            default:
              observedGeneration: -1
            description: The observed state of a user.
            nullable: true
            properties:
              conditions:
                description: The Ready condition.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              observedGeneration:
                description: The spec generation that this status describes.
                format: int64
                nullable: true
                type: integer
              passwordGeneration:
                description: The generation of the password in the Secret.
                format: int32
                nullable: true
                type: integer
              previousPasswordExpiresAt:
                description: When the previous password expires. Absent if there is none.
                format: date-time
                nullable: true
                type: string
              secretName:
                description: The Secret with the user's credentials.
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: FlinUser
        type: object
        x-kubernetes-validations:
        - message: the name of a FlinUser may have at most 63 characters, because it becomes a label
          rule: size(self.metadata.name) <= 63
        - message: 'the users default, flin-operator and flin-metrics are built in: choose another name'
          rule: '!(self.metadata.name in [''default'', ''flin-operator'', ''flin-metrics''])'
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: flinbackups.flin.io
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  group: flin.io
  names:
    kind: FlinBackup
    plural: flinbackups
    shortNames:
    - fb
    singular: flinbackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: FlinCluster that is backed up
      jsonPath: .spec.cluster
      name: Cluster
      type: string
    - description: State of the backup
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: Name of the backup in the store
      jsonPath: .status.backup.name
      name: Backup
      type: string
    - description: Size of the backup in the store
      jsonPath: .status.backup.storedBytes
      name: Bytes
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Progress, or the reason for a failure
      jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A full backup of a FlinCluster. Deleting the resource keeps the data in the store.
        properties:
          spec:
            description: A one-time full backup. The spec cannot be changed.
            properties:
              cluster:
                description: The FlinCluster to back up, in the same namespace.
                maxLength: 40
                minLength: 1
                type: string
              deadlineSeconds:
                description: |-
                  The number of seconds after which the backup fails if it has not finished. The default is
                  one day.
                format: int32
                minimum: 1.0
                nullable: true
                type: integer
              podTemplate:
                description: |-
                  A strategic merge patch for the backup pod, for setting resources, environment variables,
                  volumes, labels, annotations and so on. The container is named `flin`.
                nullable: true
                type: object
                x-kubernetes-preserve-unknown-fields: true
              retention:
                description: |-
                  Which of the backups with this same retention to keep in the store after this backup. By
                  default, all backups are kept. Retention is not applied if the cluster has had a FlinBackup
                  with the same name before.
                nullable: true
                properties:
                  count:
                    description: The number of most recent backups to keep.
                    format: int32
                    minimum: 1.0
                    nullable: true
                    type: integer
                  days:
                    description: Keeps the backups that are needed to go back this many days, even if that exceeds `count`.
                    format: int32
                    maximum: 36500.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                type: object
              store:
                description: Where the backup is stored.
                properties:
                  azure:
                    description: A container in Azure Blob Storage.
                    nullable: true
                    properties:
                      account:
                        description: The name of the storage account.
                        maxLength: 24
                        pattern: ^[a-z0-9]+$
                        type: string
                      container:
                        description: The name of the container.
                        maxLength: 63
                        pattern: ^[a-z0-9][-a-z0-9]*$
                        type: string
                      credentialsSecretName:
                        description: The name of a Secret with the key `AZURE_STORAGE_ACCOUNT_KEY`.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      endpoint:
                        description: The URL of the account's blob service. Defaults to `https://ACCOUNT.blob.core.windows.net`.
                        maxLength: 512
                        nullable: true
                        pattern: ^https?://[^\s$?]+$
                        type: string
                      sasSecretName:
                        description: The name of a Secret whose `AZURE_STORAGE_SAS_TOKEN` key contains a shared access signature.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      serviceAccountName:
                        description: The name of a ServiceAccount whose pods get credentials through Microsoft Entra Workload ID.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - account
                    - container
                    type: object
                    x-kubernetes-validations:
                    - message: azure needs exactly one of credentialsSecretName, sasSecretName and serviceAccountName
                      rule: '(has(self.credentialsSecretName) ? 1 : 0) + (has(self.sasSecretName) ? 1 : 0) + (has(self.serviceAccountName) ? 1 : 0) == 1'
                  bytesPerSecond:
                    description: |-
                      The maximum transfer rate in bytes per second, for example `50Mi`. There is no limit by
                      default.
                    maxLength: 12
                    nullable: true
                    pattern: ^[1-9][0-9]*(Mi|Gi)$
                    type: string
                  encryptionSecretName:
                    description: |-
                      The name of a Secret whose `passphrase` key is used to encrypt the backups. The backups
                      cannot be restored without the passphrase, so keep a copy of it outside Kubernetes.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  gcs:
                    description: A bucket in Google Cloud Storage.
                    nullable: true
                    properties:
                      bucket:
                        description: The name of the bucket.
                        maxLength: 222
                        pattern: ^[a-z0-9][-._a-z0-9]*$
                        type: string
                      credentialsSecretName:
                        description: |-
                          The name of a Secret whose `GOOGLE_SERVICE_ACCOUNT_KEY` key contains the JSON key file of a
                          Google service account.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      endpoint:
                        description: The URL of a regional or private endpoint. Defaults to `https://storage.googleapis.com`.
                        maxLength: 512
                        nullable: true
                        pattern: ^https?://[^\s$?]+$
                        type: string
                      serviceAccountName:
                        description: |-
                          The name of a ServiceAccount whose pods get credentials through Workload Identity Federation
                          for GKE.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: gcs needs either credentialsSecretName or serviceAccountName
                      rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                  path:
                    description: The directory in the bucket, container or volume, for example `flin/daily`.
                    maxLength: 512
                    nullable: true
                    pattern: ^\w[-.\w]*(/\w[-.\w]*)*/?$
                    type: string
                  s3:
                    description: A bucket in S3 or an S3-compatible service.
                    nullable: true
                    properties:
                      bucket:
                        description: The name of the bucket.
                        maxLength: 255
                        pattern: ^[-.\w]+$
                        type: string
                      credentialsSecretName:
                        description: |-
                          The name of a Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and
                          optionally `AWS_SESSION_TOKEN`.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      endpoint:
                        description: The URL of a service other than AWS, for example `https://s3.example.com`.
                        maxLength: 512
                        nullable: true
                        pattern: ^https?://[^\s$]+$
                        type: string
                      region:
                        description: The region of the bucket.
                        maxLength: 64
                        nullable: true
                        pattern: ^[-\w]+$
                        type: string
                      serviceAccountName:
                        description: |-
                          The name of a ServiceAccount whose pods get credentials from AWS, through EKS Pod Identity
                          or IAM roles for service accounts.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: s3 needs either credentialsSecretName or serviceAccountName
                      rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                  volume:
                    description: A persistent volume.
                    nullable: true
                    properties:
                      claimName:
                        description: The name of a PersistentVolumeClaim in the same namespace.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - claimName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: a store needs exactly one of s3, gcs, azure and volume
                  rule: '(has(self.s3) ? 1 : 0) + (has(self.gcs) ? 1 : 0) + (has(self.azure) ? 1 : 0) + (has(self.volume) ? 1 : 0) == 1'
            required:
            - cluster
            - store
            type: object
            x-kubernetes-validations:
            - message: 'a FlinBackup cannot be changed: create another one'
              rule: self == oldSelf
          status:
            default:
              observedGeneration: -1
            description: The observed state of a backup.
            nullable: true
            properties:
              backup:
                description: The backup that was created or restored.
                nullable: true
                properties:
                  clusterId:
                    description: The id of the cluster that was backed up.
                    type: string
                  keys:
                    description: The number of keys in the backup.
                    format: int64
                    type: integer
                  name:
                    description: The backup's name in the store. Use it as `restoreFrom.backupName`.
                    type: string
                  storedBytes:
                    description: The backup's size in the store, in bytes.
                    format: int64
                    nullable: true
                    type: integer
                  time:
                    description: The point in time that the backup's data reflects.
                    format: date-time
                    type: string
                required:
                - clusterId
                - keys
                - name
                - time
                type: object
              conditions:
                description: The Ready condition, which is true once the backup is complete.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              message:
                default: ''
                description: What the backup or restore is waiting for, how far it has progressed, or why it failed.
                type: string
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              phase:
                default: Pending
                description: The current phase.
                enum:
                - Pending
                - Running
                - Succeeded
                - Failed
                - Skipped
                type: string
              problem:
                description: |-
                  The most recent problem, for example a quota that rejects the pod. The message includes this
                  text too.
                nullable: true
                type: string
              progress:
                description: The progress of the backup or restore while it is running.
                nullable: true
                properties:
                  bytes:
                    description: The number of bytes copied so far.
                    format: int64
                    type: integer
                  partitions:
                    description: The total number of partitions in the backup.
                    format: int32
                    type: integer
                  partitionsDone:
                    description: The number of partitions that have been copied completely.
                    format: int32
                    type: integer
                required:
                - bytes
                - partitions
                - partitionsDone
                type: object
            type: object
        required:
        - spec
        title: FlinBackup
        type: object
        x-kubernetes-validations:
        - message: the name of a FlinBackup may have at most 54 characters, because names of Jobs are derived from it
          rule: size(self.metadata.name) <= 54
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: flinbackupschedules.flin.io
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  group: flin.io
  names:
    kind: FlinBackupSchedule
    plural: flinbackupschedules
    shortNames:
    - fbs
    singular: flinbackupschedule
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Whether backups are running successfully
      jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - description: FlinCluster that is backed up
      jsonPath: .spec.cluster
      name: Cluster
      type: string
    - description: When backups start
      jsonPath: .spec.schedule
      name: Schedule
      type: string
    - description: Whether backups are suspended
      jsonPath: .spec.suspend
      name: Suspend
      type: boolean
    - description: Age of the last successful backup
      jsonPath: .status.lastBackup.time
      name: Last-Backup
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Message of the Ready condition
      jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Regular backups of a FlinCluster, and an archive of its log.
        properties:
          spec:
            description: A schedule of regular backups for a cluster.
            properties:
              cluster:
                description: The FlinCluster to back up, in the same namespace. It cannot be changed.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'cluster is fixed: make another FlinBackupSchedule for another cluster'
                  rule: self == oldSelf
              deadlineSeconds:
                description: The number of seconds after which an unfinished backup fails. The default is one day.
                format: int32
                minimum: 1.0
                nullable: true
                type: integer
              logArchive:
                description: Archives the log in addition to taking full backups, which enables point-in-time recovery.
                nullable: true
                properties:
                  intervalSeconds:
                    default: 10
                    description: How often new writes are copied to the store, in seconds.
                    format: int32
                    maximum: 300.0
                    minimum: 1.0
                    type: integer
                type: object
              podTemplate:
                description: |-
                  A strategic merge patch for the backup and log archive pods, for setting resources,
                  environment variables, volumes, labels, annotations and so on. The container is named
                  `flin`.
                nullable: true
                type: object
                x-kubernetes-preserve-unknown-fields: true
              retention:
                description: Which of this schedule's backups to keep in the store. By default, all backups are kept.
                nullable: true
                properties:
                  count:
                    description: The number of most recent backups to keep.
                    format: int32
                    minimum: 1.0
                    nullable: true
                    type: integer
                  days:
                    description: Keeps the backups that are needed to go back this many days, even if that exceeds `count`.
                    format: int32
                    maximum: 36500.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                type: object
              schedule:
                description: |-
                  When to start full backups, as a cron expression in UTC, for example `0 3 * * *` or
                  `@daily`. The first backup starts immediately, and so does a backup after the store or its
                  Secrets change. If a backup becomes due while the previous one is running, it waits for that
                  one to finish.
                maxLength: 256
                minLength: 1
                type: string
              store:
                description: Where the backups are stored.
                properties:
                  azure:
                    description: A container in Azure Blob Storage.
                    nullable: true
                    properties:
                      account:
                        description: The name of the storage account.
                        maxLength: 24
                        pattern: ^[a-z0-9]+$
                        type: string
                      container:
                        description: The name of the container.
                        maxLength: 63
                        pattern: ^[a-z0-9][-a-z0-9]*$
                        type: string
                      credentialsSecretName:
                        description: The name of a Secret with the key `AZURE_STORAGE_ACCOUNT_KEY`.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      endpoint:
                        description: The URL of the account's blob service. Defaults to `https://ACCOUNT.blob.core.windows.net`.
                        maxLength: 512
                        nullable: true
                        pattern: ^https?://[^\s$?]+$
                        type: string
                      sasSecretName:
                        description: The name of a Secret whose `AZURE_STORAGE_SAS_TOKEN` key contains a shared access signature.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      serviceAccountName:
                        description: The name of a ServiceAccount whose pods get credentials through Microsoft Entra Workload ID.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - account
                    - container
                    type: object
                    x-kubernetes-validations:
                    - message: azure needs exactly one of credentialsSecretName, sasSecretName and serviceAccountName
                      rule: '(has(self.credentialsSecretName) ? 1 : 0) + (has(self.sasSecretName) ? 1 : 0) + (has(self.serviceAccountName) ? 1 : 0) == 1'
                  bytesPerSecond:
                    description: |-
                      The maximum transfer rate in bytes per second, for example `50Mi`. There is no limit by
                      default.
                    maxLength: 12
                    nullable: true
                    pattern: ^[1-9][0-9]*(Mi|Gi)$
                    type: string
                  encryptionSecretName:
                    description: |-
                      The name of a Secret whose `passphrase` key is used to encrypt the backups. The backups
                      cannot be restored without the passphrase, so keep a copy of it outside Kubernetes.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  gcs:
                    description: A bucket in Google Cloud Storage.
                    nullable: true
                    properties:
                      bucket:
                        description: The name of the bucket.
                        maxLength: 222
                        pattern: ^[a-z0-9][-._a-z0-9]*$
                        type: string
                      credentialsSecretName:
                        description: |-
                          The name of a Secret whose `GOOGLE_SERVICE_ACCOUNT_KEY` key contains the JSON key file of a
                          Google service account.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      endpoint:
                        description: The URL of a regional or private endpoint. Defaults to `https://storage.googleapis.com`.
                        maxLength: 512
                        nullable: true
                        pattern: ^https?://[^\s$?]+$
                        type: string
                      serviceAccountName:
                        description: |-
                          The name of a ServiceAccount whose pods get credentials through Workload Identity Federation
                          for GKE.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: gcs needs either credentialsSecretName or serviceAccountName
                      rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                  path:
                    description: The directory in the bucket, container or volume, for example `flin/daily`.
                    maxLength: 512
                    nullable: true
                    pattern: ^\w[-.\w]*(/\w[-.\w]*)*/?$
                    type: string
                  s3:
                    description: A bucket in S3 or an S3-compatible service.
                    nullable: true
                    properties:
                      bucket:
                        description: The name of the bucket.
                        maxLength: 255
                        pattern: ^[-.\w]+$
                        type: string
                      credentialsSecretName:
                        description: |-
                          The name of a Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and
                          optionally `AWS_SESSION_TOKEN`.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      endpoint:
                        description: The URL of a service other than AWS, for example `https://s3.example.com`.
                        maxLength: 512
                        nullable: true
                        pattern: ^https?://[^\s$]+$
                        type: string
                      region:
                        description: The region of the bucket.
                        maxLength: 64
                        nullable: true
                        pattern: ^[-\w]+$
                        type: string
                      serviceAccountName:
                        description: |-
                          The name of a ServiceAccount whose pods get credentials from AWS, through EKS Pod Identity
                          or IAM roles for service accounts.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: s3 needs either credentialsSecretName or serviceAccountName
                      rule: has(self.credentialsSecretName) != has(self.serviceAccountName)
                  volume:
                    description: A persistent volume.
                    nullable: true
                    properties:
                      claimName:
                        description: The name of a PersistentVolumeClaim in the same namespace.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - claimName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: a store needs exactly one of s3, gcs, azure and volume
                  rule: '(has(self.s3) ? 1 : 0) + (has(self.gcs) ? 1 : 0) + (has(self.azure) ? 1 : 0) + (has(self.volume) ? 1 : 0) == 1'
              suspend:
                default: false
                description: |-
                  Stops starting new backups and stops archiving the log. A backup that is already running is
                  allowed to finish.
                type: boolean
            required:
            - cluster
            - schedule
            - store
            type: object
          status:
            default:
              observedGeneration: -1
            description: The observed state of a schedule.
            nullable: true
            properties:
              archivedUntil:
                description: The log has been archived at least up to this time.
                format: date-time
                nullable: true
                type: string
              conditions:
                description: |-
                  The Ready condition, which is true if the last backup succeeded with the current settings
                  and log archiving is keeping up.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              fingerprint:
                description: |-
                  Identifies the cluster, the store and the Secrets that the last successful backup used. The
                  fingerprint is removed when any of them changes. It is a keyed hash, so it cannot be used to
                  guess a secret.
                nullable: true
                type: string
              lastBackup:
                description: The last successful backup.
                nullable: true
                properties:
                  clusterId:
                    description: The id of the cluster that was backed up.
                    type: string
                  keys:
                    description: The number of keys in the backup.
                    format: int64
                    type: integer
                  name:
                    description: The backup's name in the store. Use it as `restoreFrom.backupName`.
                    type: string
                  storedBytes:
                    description: The backup's size in the store, in bytes.
                    format: int64
                    nullable: true
                    type: integer
                  time:
                    description: The point in time that the backup's data reflects.
                    format: date-time
                    type: string
                required:
                - clusterId
                - keys
                - name
                - time
                type: object
              lastBackupMissing:
                description: Whether the last successful backup has since disappeared from the store.
                type: boolean
              lastScheduleTime:
                description: When the last FlinBackup was created.
                format: date-time
                nullable: true
                type: string
              nextScheduleTime:
                description: When the next backup is due.
                format: date-time
                nullable: true
                type: string
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: FlinBackupSchedule
        type: object
        x-kubernetes-validations:
        - message: the name of a FlinBackupSchedule may have at most 40 characters, because names of Jobs are derived from it
          rule: size(self.metadata.name) <= 40
    served: true
    storage: true
    subresources:
      status: {}
---
# Enforces spec.deletionProtection. A finalizer could only delay a deletion, and not take it back.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: protect-clusters.flin.io
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [flin.io], apiVersions: ["*"], resources: [flinclusters], operations: [DELETE]}
  validations:
    - expression: "!oldObject.spec.?deletionProtection.orValue(false)"
      message: the FlinCluster has spec.deletionProtection; set it to false first
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: protect-clusters.flin.io
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  policyName: protect-clusters.flin.io
  validationActions: [Deny]
---
# The deletion of a namespace would delete the volumes. Each FlinCluster in it is a parameter.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: protect-namespaces.flin.io
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  # Namespaces can be deleted also if the kind FlinCluster does not exist.
  failurePolicy: Ignore
  paramKind: {apiVersion: flin.io/v1alpha1, kind: FlinCluster}
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [namespaces], operations: [DELETE]}
  validations:
    - expression: "params.metadata.namespace != oldObject.metadata.name || !params.spec.?deletionProtection.orValue(false)"
      message: a FlinCluster in the namespace has spec.deletionProtection; set it to false first
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: protect-namespaces.flin.io
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  policyName: protect-namespaces.flin.io
  validationActions: [Deny]
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
