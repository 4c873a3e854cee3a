{{- /* Generated from crds/src by `cargo run -p flin-crds -- --write`. Do not edit. */ -}}
{{- if .Values.crds.install }}
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: flinclusters.flin.io
  labels:
    {{- include "flin.labels" . | nindent 4 }}
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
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
                  Use the volumes of an earlier cluster with this name, with their data. Without it, such
                  volumes keep the cluster from forming (phase FoundExistingData).
                type: boolean
              auth:
                description: |-
                  The Secret with the passwords. By default the operator creates the Secret `<name>-auth` with
                  random passwords.
                nullable: true
                properties:
                  secretName:
                    description: |-
                      The name of a Secret in the same namespace with the keys `client-password` and
                      `peer-secret`. The operator reads it and never writes it. It cannot be changed.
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
                description: The first data of a new cluster.
                nullable: true
                properties:
                  restoreFrom:
                    description: |-
                      Restore a backup before clients are served. The numbers of nodes and partitions may differ
                      from those of the backup. It has no effect on a cluster that exists.
                    nullable: true
                    properties:
                      backupName:
                        description: |-
                          The name of the backup in the store: `status.backup.name` of a FlinBackup. The default is
                          the newest backup, before `time` if that is given.
                        maxLength: 128
                        nullable: true
                        pattern: ^[a-z0-9][-.a-z0-9]*$
                        type: string
                      clusterId:
                        description: The id of the cluster that was backed up, if the store has backups of several.
                        maxLength: 128
                        nullable: true
                        pattern: ^[-.\w]+$
                        type: string
                      deadlineSeconds:
                        description: The restore fails if it is not complete after this number of seconds. The default is a day.
                        format: int32
                        minimum: 1.0
                        nullable: true
                        type: integer
                      podTemplate:
                        description: |-
                          A strategic merge patch of the pod: resources, variables, volumes, labels,
                          annotations and so on. The container is named `flin`.
                        nullable: true
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      scratchClaimName:
                        description: |-
                          The name of a PersistentVolumeClaim with room for the replayed log and the keys that it
                          changes. By default they are kept on the disk of the machine.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      scratchSize:
                        description: |-
                          Without `scratchClaimName`, how much of the machine's disk is reserved and may be used. By
                          default 1Gi is reserved and 20Gi may be used.
                        nullable: true
                        pattern: ^[0-9]+(\.[0-9]+)?(m|Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                        x-kubernetes-int-or-string: true
                      store:
                        description: Where the backup is.
                        properties:
                          bytesPerSecond:
                            description: The highest rate in bytes per second, for example `50Mi`. There is no limit by default.
                            maxLength: 12
                            nullable: true
                            pattern: ^[1-9][0-9]*(Mi|Gi)$
                            type: string
                          encryptionSecretName:
                            description: |-
                              The name of a Secret with the key `passphrase`, which encrypts the backups. They cannot be
                              restored without it, so keep a copy outside of Kubernetes.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          path:
                            description: The folder in the bucket or on the volume, for example `flin/daily`.
                            maxLength: 512
                            nullable: true
                            pattern: ^\w[-.\w]*(/\w[-.\w]*)*/?$
                            type: string
                          s3:
                            description: A bucket of S3 or of a compatible service.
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
                                description: The name of a ServiceAccount whose pods get credentials from the cloud provider.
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
                            description: A volume.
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
                        - message: a store needs either s3 or volume
                          rule: has(self.s3) != has(self.volume)
                      time:
                        description: |-
                          Replay the log archive up to this time, for example `2026-03-01T14:30:00.250Z`, or all of
                          it with `latest`. By default only the backup is restored.
                        maxLength: 40
                        nullable: true
                        pattern: ^(latest|\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[-+]\d\d:\d\d))$
                        type: string
                    required:
                    - store
                    type: object
                type: object
              config:
                description: |-
                  Settings of the nodes. Settings without a value have the default of the node. A change
                  restarts one node at a time.
                properties:
                  blockCacheBytes:
                    description: 'The memory for blocks of data that were read from disk. If it is not set: a sixteenth of `memory_bytes`. Indexes and filters that need more take it from the cache of records. In bytes.'
                    format: int64
                    maximum: 1099511627776.0
                    minimum: 1048576.0
                    nullable: true
                    type: integer
                  console:
                    description: Whether `http_address` serves the web console. It has the same users and rights as the other ports.
                    nullable: true
                    type: boolean
                  eventLoops:
                    description: The number of threads that serve Redis clients and execute their commands. With 0 there is one for each processor of the node. In a pod only those count that it requests, but at least two.
                    format: int32
                    maximum: 256.0
                    minimum: 0.0
                    nullable: true
                    type: integer
                  evictAboveBytes:
                    description: 'For caches: the size of the live data of the whole cluster, keys and values counted once, above which keys are evicted. If it is not set, nothing is evicted. It must be the same on all nodes. In bytes.'
                    format: int64
                    maximum: 1125899906842624.0
                    minimum: 1048576.0
                    nullable: true
                    type: integer
                  evictionPolicy:
                    description: Which keys are evicted above `evict_above_bytes`, as `maxmemory-policy` in Redis. `volatile` policies take only keys with a time to live; `allkeys` policies also others, except queues, streams and topics. `ttl` takes those that expire soonest, and `lru` those that were used longest ago; `lfu` does the same. If no key may be evicted, writes that add data get `OOM`. It must be the same on all nodes.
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
                    description: Whether `HELLO` names the server `redis` instead of `flin`. redis-py needs that for client-side caching.
                    nullable: true
                    type: boolean
                  leaseReads:
                    description: Whether a leader answers reads alone for about half a second after a majority confirmed it. Turn it off if machines can be paused without their clocks counting the pause, as some hypervisors do. Every read then costs a round trip between nodes.
                    nullable: true
                    type: boolean
                  logBudgetBytes:
                    description: The disk space for the raft log, at least four times `log_segment_bytes`. Above it the oldest quarter is removed. While the disk has room, the log grows to twice this size for a follower that is down, and to eight times, or the size of the data, for one that catches up. Followers that need removed entries get a snapshot. On a volume below 4GiB the default is an eighth of the volume. In bytes.
                    format: int64
                    maximum: 1099511627776.0
                    minimum: 67108864.0
                    nullable: true
                    type: integer
                  logLevel:
                    description: The log level, or a list of levels by module.
                    enum:
                    - error
                    - warn
                    - info
                    - debug
                    - trace
                    nullable: true
                    type: string
                  maxConnections:
                    description: The number of connections that each port for clients (RESP, Redis Cluster and gRPC) accepts at the same time. Further ones are closed; Redis clients get an error before that.
                    format: int32
                    maximum: 1000000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  maxRequestBytes:
                    description: The size of the largest request, with all its arguments. A payload of `RESTORE` above 16MiB does not count, and may have 64MiB. In bytes.
                    format: int64
                    maximum: 50331648.0
                    minimum: 65536.0
                    nullable: true
                    type: integer
                  slowlogThresholdMs:
                    description: Requests that take at least this many milliseconds are listed by `SLOWLOG GET`.
                    format: int32
                    maximum: 3600000.0
                    minimum: 0.0
                    nullable: true
                    type: integer
                  writeBufferBytes:
                    description: 'The size of a write buffer (memtable). Recent writes take up to four times as much. If it is not set: a thirty-second of `memory_bytes`. In bytes.'
                    format: int64
                    maximum: 68719476736.0
                    minimum: 1048576.0
                    nullable: true
                    type: integer
                type: object
              deletionProtection:
                default: false
                description: |-
                  Whether the API server refuses to delete the FlinCluster and its namespace. It needs the
                  admission policies that come with the definitions; the condition DeletionProtected says whether
                  they exist.
                type: boolean
              demoted:
                description: |-
                  Whether the cluster refuses all clients, so that its standby can take over without losing a
                  write. It keeps its data, and its archive goes on.
                type: boolean
              externalAccess:
                description: |-
                  An address for each node, for Redis Cluster clients outside of Kubernetes. It can be changed
                  at any time.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of the Services. In their values `{node}` stands for the name of the pod.
                    type: object
                  externalTrafficPolicy:
                    description: How a Service routes clients from outside of Kubernetes.
                    enum:
                    - Cluster
                    - Local
                    nullable: true
                    type: string
                  host:
                    description: |-
                      The host that nodes advertise, in which `{node}` stands for the name of the pod. The default
                      is the address of the load balancer, or with `NodePort` that of the pod's machine.
                    maxLength: 200
                    nullable: true
                    pattern: ^([-a-z0-9.]|\{node\})+$
                    type: string
                  loadBalancerClass:
                    description: |-
                      The controller of the load balancer; that of the cloud by default. Kubernetes does not let it
                      change while the type is `LoadBalancer`.
                    maxLength: 317
                    minLength: 1
                    nullable: true
                    type: string
                  loadBalancerSourceRanges:
                    description: The networks from which the load balancers accept clients; all by default.
                    items:
                      type: string
                    nullable: true
                    type: array
                  port:
                    description: The port of the Services, which nodes advertise. The default is 6384.
                    format: int32
                    maximum: 65535.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  type:
                    description: The type of the Services. `ClusterIP` is for a gateway that routes by TLS server name.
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
                description: Whether all pods are stopped. The volumes keep the data.
                type: boolean
              image:
                description: |-
                  The image of the nodes. The default is the node image of the operator that created the
                  cluster. A change restarts one node at a time, each after the previous one is ready again. A
                  version that cannot read the data of the cluster is rejected in the condition Progressing.
                maxLength: 512
                minLength: 1
                nullable: true
                type: string
              keyFamilies:
                description: |-
                  Prefixes of keys in which one `*` stands for a name, such as `bull:*:`. All keys with the
                  same prefix share a partition, so scripts on them stay fast on any number of nodes. Without
                  this field a new cluster gets `bull:*:`, a standby takes the families of its source, and an
                  existing cluster keeps what it has. They cannot be changed, and need version 0.5.0.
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
                  Labels for the StatefulSet, Services, ConfigMaps, Secrets, volume claims and so on. They do not
                  replace those of the operator. Pods get theirs from `podTemplate`.
                type: object
              maintenance:
                description: Takes one node out of service, for work on its machine.
                nullable: true
                properties:
                  node:
                    description: |-
                      The name of its pod. The node leads no partition, gets no new clients, can be evicted, and is
                      not replaced while it is down.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - node
                type: object
              metrics:
                description: |-
                  The metrics endpoint. Without this field, a new cluster asks for credentials if it has TLS,
                  and an existing one stays as it is. A change restarts one node at a time.
                nullable: true
                properties:
                  authentication:
                    description: |-
                      Whether port 6382 asks for credentials, except on `/healthz` and `/readyz`, and is left out
                      of the Service for clients. The Secret `<name>-metrics` has credentials.
                    type: boolean
                required:
                - authentication
                type: object
              partitions:
                default: 64
                description: The number of partitions that share the 16384 hash slots. It cannot be changed.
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
                  Whether the operator leaves the cluster as it is. It still updates the status, the
                  PodDisruptionBudget, the Service for the leader, TLS, passwords and the retention of volumes.
                type: boolean
              podTemplate:
                description: |-
                  A strategic merge patch of the pod template: labels, annotations, affinity, sidecars and so
                  on. The container of the node is named `node`. A change restarts one node at a time.
                nullable: true
                type: object
                x-kubernetes-preserve-unknown-fields: true
              raftGroups:
                description: |-
                  The number of Raft groups that own the partitions, at most `partitions`. Without it, the
                  number follows the nodes. Transactions and scripts within one group are faster; more groups
                  spread data and writes over more nodes. It can be changed or removed at any time: groups are
                  split and merged while clients are served.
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
                description: How replicas are moved between nodes. It can be changed at any time.
                properties:
                  bytesPerSecond:
                    description: |-
                      The highest rate at which a node sends replicas, in bytes per second, for example `50Mi`; at
                      least `64Ki`. By default moves go as fast as they can without slowing down clients.
                    maxLength: 20
                    nullable: true
                    pattern: ^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|k|M|G|T)?$
                    type: string
                    x-kubernetes-validations:
                    - message: rebalance.bytesPerSecond must be at least 64Ki; leave it out for no limit
                      rule: quantity(self).compareTo(quantity('64Ki')) >= 0
                  maxMoves:
                    default: 4
                    description: The number of replicas that are moved at the same time in the whole cluster.
                    format: int32
                    maximum: 64.0
                    minimum: 1.0
                    type: integer
                  paused:
                    default: false
                    description: |-
                      Whether no new move starts. Moves in progress are finished, and a change of `replicas`
                      waits.
                    type: boolean
                  replaceAfterSeconds:
                    default: 600
                    description: |-
                      After how many seconds without a heartbeat the replicas of a node are created anew on other
                      nodes, if there is space; 0 for never.
                    format: int32
                    maximum: 31536000.0
                    minimum: 0.0
                    type: integer
                type: object
              replicas:
                default: 3
                description: |-
                  The number of nodes (pods), at least `replicationFactor`. It can be changed at any time,
                  also during another change: partitions move while clients are served. If the data does not
                  fit on fewer nodes, the condition Progressing says so and nothing changes.
                format: int32
                maximum: 100.0
                minimum: 1.0
                type: integer
              replicationFactor:
                default: 3
                description: |-
                  The number of replicas of each partition, on different nodes: 1, 3 or 5. An acknowledged
                  write is on the disks of a majority of them. It can be changed at any time; replicas are
                  added or removed while clients are served.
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
                    description: The resources that the pod cannot exceed.
                    type: object
                  requests:
                    additionalProperties:
                      pattern: ^[0-9]+(\.[0-9]+)?(m|Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                      x-kubernetes-int-or-string: true
                    default:
                      cpu: 100m
                    description: |-
                      The resources that are reserved for the pod. Without `memory`, Kubernetes reserves the
                      limit, by which the node sizes its caches.
                    type: object
                type: object
              restartedAt:
                description: Any text, by convention the time. A change restarts one node at a time.
                maxLength: 64
                minLength: 1
                nullable: true
                type: string
              scheduling:
                description: |-
                  Constraints on where pods run. Pods are always spread over hosts and zones as far as
                  possible. A change restarts one node at a time.
                properties:
                  imagePullSecrets:
                    description: The names of Secrets to pull the image with.
                    items:
                      type: string
                    maxItems: 16
                    type: array
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a machine must have.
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
              service:
                default:
                  leader: false
                  type: ClusterIP
                description: The Service for clients. It can be changed at any time.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of the Service, for load balancer controllers.
                    type: object
                  dualStack:
                    description: Whether the Service has addresses of both IP families, where Kubernetes has both.
                    type: boolean
                  externalTrafficPolicy:
                    description: How a Service routes clients from outside of Kubernetes.
                    enum:
                    - Cluster
                    - Local
                    nullable: true
                    type: string
                  leader:
                    default: false
                    description: |-
                      Whether there is also a ClusterIP Service `<name>-leader`, which leads to the node that leads
                      most partitions. Its clients save the forwarding of their requests.
                    type: boolean
                  loadBalancerClass:
                    description: |-
                      The controller of the load balancer; that of the cloud by default. Kubernetes does not let it
                      change while the type is `LoadBalancer`.
                    maxLength: 317
                    minLength: 1
                    nullable: true
                    type: string
                  loadBalancerSourceRanges:
                    description: The networks from which the load balancer accepts clients; all by default.
                    items:
                      type: string
                    nullable: true
                    type: array
                  nodePorts:
                    description: Ports on every machine. Kubernetes chooses those without a value.
                    nullable: true
                    properties:
                      grpc:
                        description: For gRPC.
                        format: int32
                        maximum: 65535.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                      resp:
                        description: For the Redis protocol.
                        format: int32
                        maximum: 65535.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                    type: object
                  type:
                    default: ClusterIP
                    description: |-
                      The type: reachable inside the Kubernetes cluster, on a port of every machine, or through a
                      load balancer.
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
                  Follow the archive of another cluster with as many partitions, and refuse clients until a
                  promotion. It works in a new cluster, and in a `demoted` one whose standby has taken over.
                nullable: true
                properties:
                  clusterId:
                    description: The id of the source, if the store has backups of several other clusters.
                    maxLength: 128
                    nullable: true
                    pattern: ^[-.\w]+$
                    type: string
                  podTemplate:
                    description: |-
                      A strategic merge patch of the pod that follows the archive: resources, variables, volumes,
                      labels, annotations and so on. The container is named `flin`.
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
                      How much of the machine's disk is reserved and may be used for the log of one round. By
                      default 1Gi is reserved and 20Gi may be used.
                    nullable: true
                    pattern: ^[0-9]+(\.[0-9]+)?(m|Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                    x-kubernetes-int-or-string: true
                  store:
                    description: The `store` of the source's FlinBackupSchedule, which needs `logArchive`. It is only read.
                    properties:
                      bytesPerSecond:
                        description: The highest rate in bytes per second, for example `50Mi`. There is no limit by default.
                        maxLength: 12
                        nullable: true
                        pattern: ^[1-9][0-9]*(Mi|Gi)$
                        type: string
                      encryptionSecretName:
                        description: |-
                          The name of a Secret with the key `passphrase`, which encrypts the backups. They cannot be
                          restored without it, so keep a copy outside of Kubernetes.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      path:
                        description: The folder in the bucket or on the volume, for example `flin/daily`.
                        maxLength: 512
                        nullable: true
                        pattern: ^\w[-.\w]*(/\w[-.\w]*)*/?$
                        type: string
                      s3:
                        description: A bucket of S3 or of a compatible service.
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
                            description: The name of a ServiceAccount whose pods get credentials from the cloud provider.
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
                        description: A volume.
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
                    - message: a store needs either s3 or volume
                      rule: has(self.s3) != has(self.volume)
                required:
                - store
                type: object
              storage:
                description: The volume of each node.
                properties:
                  onScaleDown:
                    default: Retain
                    description: |-
                      What happens to the volume of a node that a scale-down removes, after its data has moved to
                      other nodes: `Retain` keeps it, `Delete` deletes it.
                    enum:
                    - Retain
                    - Delete
                    type: string
                  retain:
                    default: Retain
                    description: |-
                      What happens to the volumes when the FlinCluster is deleted: `Retain` keeps them with their
                      data, for `spec.adopt`; `Delete` deletes them.
                    enum:
                    - Retain
                    - Delete
                    type: string
                  size:
                    description: |-
                      The size of each node's volume, for example `10Gi`; at least `1Gi`. Volumes grow while
                      clients are served if their StorageClass allows it. They never shrink.
                    maxLength: 20
                    pattern: ^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                    type: string
                  storageClassName:
                    description: |-
                      The StorageClass of the volumes. The default is that of the Kubernetes cluster. It cannot be
                      changed once the cluster is formed.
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
                description: TLS on all ports; off by default. It can be changed at any time, and no node is restarted.
                nullable: true
                properties:
                  caGeneration:
                    default: 0
                    description: Increase it to replace the operator's CA.
                    format: int32
                    minimum: 0.0
                    type: integer
                  caGraceSeconds:
                    default: 604800
                    description: For how many seconds a new CA is published to clients before the nodes use it.
                    format: int32
                    maximum: 1209600.0
                    minimum: 0.0
                    type: integer
                  extraNames:
                    description: |-
                      More DNS names and IP addresses for the operator's certificate, such as those of a load
                      balancer.
                    items:
                      maxLength: 253
                      pattern: ^(\*\.)?[-a-z0-9.:]+$
                      type: string
                    maxItems: 32
                    type: array
                  mode:
                    description: |-
                      `Required` accepts only TLS, `Optional` also plain connections, `"Off"` only plain ones.
                      YAML needs the quotes around the last.
                    enum:
                    - 'Off'
                    - Optional
                    - Required
                    type: string
                  secretName:
                    description: |-
                      The name of a Secret with `tls.crt`, `tls.key` and `ca.crt`, as cert-manager writes it. By
                      default the operator issues and renews the certificate with a CA of its own.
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
                description: When an upgrade of the nodes is finalized. It can be changed at any time.
                properties:
                  finalizeAfterSeconds:
                    default: 86400
                    description: |-
                      After how many seconds an upgrade is finalized, counted from when all nodes run the new
                      version and are healthy; 0 for never. After that, nodes of the previous version do not start
                      any more.
                    format: int32
                    maximum: 31536000.0
                    minimum: 0.0
                    type: integer
                  finalizeVersion:
                    description: |-
                      Finalize the upgrade to this version, for example `0.2.0`, as soon as all nodes run it and
                      are healthy. It has no effect on upgrades to other versions.
                    maxLength: 64
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: upgrade.finalizeVersion must be a version such as 0.2.0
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
            description: The observed state of a cluster. It does not change while the cluster does not.
            nullable: true
            properties:
              bootstrap:
                description: |-
                  The bootstrap of the cluster. It is written before any object is created. If it is lost, it is
                  recovered from the bootstrap ConfigMap or the volume claims.
                nullable: true
                properties:
                  abandonedClusterId:
                    description: |-
                      The id of an earlier attempt with more nodes, which never served clients. Its StatefulSet
                      and volume claims are deleted.
                    nullable: true
                    type: string
                  clusterId:
                    description: The id of the cluster, a random UUID.
                    type: string
                  members:
                    description: The first nodes, by name.
                    items:
                      description: One of the first nodes of a cluster.
                      properties:
                        clientAddress:
                          description: The address for Redis Cluster clients.
                          type: string
                        name:
                          description: The pod's name.
                          type: string
                        nodeId:
                          description: Its id in the cluster.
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
                    description: The first number of replicas of each partition.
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
                  The conditions Ready, Available, Progressing, Degraded and Rebalancing. NodesBlocked and Stalled
                  exist only while they are true.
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
                description: The key families of the cluster, from feature level 5 on.
                items:
                  maxLength: 64
                  type: string
                maxItems: 16
                nullable: true
                type: array
              lastValidSpec:
                description: |-
                  The last spec that the operator and Kubernetes accepted, as JSON. The cluster runs with it while
                  the current one is refused.
                nullable: true
                type: string
              members:
                description: The nodes, by name.
                items:
                  description: The state of a node.
                  properties:
                    alive:
                      default: false
                      description: Whether the other nodes get heartbeats from it.
                      type: boolean
                    externalAddress:
                      description: Its address by `spec.externalAccess`, as `host:port`.
                      nullable: true
                      type: string
                    leaders:
                      default: 0
                      description: The number of partitions that it leads.
                      format: int32
                      type: integer
                    message:
                      description: Why it is not healthy, or leaves.
                      nullable: true
                      type: string
                    name:
                      description: The pod's name.
                      type: string
                    nodeId:
                      description: Its id in the cluster.
                      format: int64
                      nullable: true
                      type: integer
                    ready:
                      default: false
                      description: Whether its pod is ready, and so serves clients.
                      type: boolean
                    replicas:
                      default: 0
                      description: The number of its replicas.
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
                description: The node that is in maintenance, recorded before it is taken out of service.
                nullable: true
                type: string
              observedGeneration:
                description: The generation of the spec that the status is about.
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
                    description: Partitions with fewer live and caught-up replicas than they should have.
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
                    description: Their number.
                    format: int32
                    type: integer
                  hint:
                    description: What would make the cluster faster.
                    nullable: true
                    type: string
                  lastScaleUp:
                    description: What the last scale-up has achieved, or why it could not help and what would.
                    nullable: true
                    type: string
                  uneven:
                    description: Why the nodes hold the data unevenly, or why keys that are used together are in several groups.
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
                description: The number of ready and of desired nodes, for example `3/3`.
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
                    description: The backup that was made or restored.
                    nullable: true
                    properties:
                      clusterId:
                        description: The id of the cluster that it was made of.
                        type: string
                      keys:
                        description: The number of keys.
                        format: int64
                        type: integer
                      name:
                        description: Its name in the store, for `restoreFrom.backupName`.
                        type: string
                      storedBytes:
                        description: Its size in the store in bytes.
                        format: int64
                        nullable: true
                        type: integer
                      time:
                        description: The time of its data.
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
                    description: What it waits for, how far it is, or why it failed.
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
                    description: What went wrong last, such as a quota that refuses the pod. The message repeats it.
                    nullable: true
                    type: string
                  progress:
                    description: The progress while it runs.
                    nullable: true
                    properties:
                      bytes:
                        description: The bytes that were copied.
                        format: int64
                        type: integer
                      partitions:
                        description: The number of partitions of the backup.
                        format: int32
                        type: integer
                      partitionsDone:
                        description: The number of complete partitions.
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
                  The progress of a rollout: the restart of nodes after a change of image, resources, settings
                  or scheduling.
                nullable: true
                properties:
                  current:
                    description: The pod that is being restarted.
                    nullable: true
                    type: string
                  message:
                    description: What the rollout waits for, or why it is blocked.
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
                    description: The steps of the restart of a pod.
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
                description: The progress of a change of the number of nodes or replicas.
                nullable: true
                properties:
                  bytesLeft:
                    description: The estimated size of their live data in bytes.
                    format: int64
                    nullable: true
                    type: integer
                  from:
                    description: The number of nodes before the change; absent if no change is in progress.
                    format: int32
                    nullable: true
                    type: integer
                  joining:
                    description: Nodes that start for the first time, by name. They do not count as missing.
                    items:
                      type: string
                    type: array
                  message:
                    description: What the change waits for, or why it has not started.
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
                    description: The number of replicas left to move; in the phase Draining, the number on the leaving nodes.
                    format: int64
                    nullable: true
                    type: integer
                  to:
                    description: The number of nodes after the change; absent if no change is in progress.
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
                    description: The moment of the source that a promotion would give now. Its age is the lag.
                    format: date-time
                    nullable: true
                    type: string
                  message:
                    default: ''
                    description: What it does or waits for.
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
                    description: Why it does not go on, such as a gap in the archive. The message repeats it.
                    nullable: true
                    type: string
                  promotedAsOf:
                    description: The moment of the source that the promotion has given.
                    format: date-time
                    nullable: true
                    type: string
                  reloadedBecause:
                    description: Why it has last discarded its data, and begun again with a full backup.
                    nullable: true
                    type: string
                  source:
                    description: The cluster id of the source.
                    nullable: true
                    type: string
                type: object
              storage:
                description: The volumes.
                nullable: true
                properties:
                  size:
                    description: The size that all volumes have reached. `spec.storage.size` can be set back to it.
                    maxLength: 32
                    type: string
                required:
                - size
                type: object
              tls:
                description: TLS; absent if it was never switched on.
                nullable: true
                properties:
                  available:
                    default: false
                    description: Whether all nodes accept TLS, so that backups and the Secrets of users switch to it.
                    type: boolean
                  caExpiresAt:
                    description: When its CA expires.
                    format: date-time
                    nullable: true
                    type: string
                  certificateExpiresAt:
                    description: When the certificate of the nodes expires.
                    format: date-time
                    nullable: true
                    type: string
                  mode:
                    description: The mode. It reaches that of the spec step by step.
                    enum:
                    - 'Off'
                    - Optional
                    - Required
                    type: string
                required:
                - mode
                type: object
              upgrade:
                description: The feature level of the cluster, and an upgrade that is not final yet.
                nullable: true
                properties:
                  featureLevel:
                    description: |-
                      The feature level of the cluster: what its nodes may write. It rises when an upgrade is
                      finalized, and never falls.
                    format: int32
                    type: integer
                  finalizeAt:
                    description: When the upgrade is finalized; absent if only `spec.upgrade.finalizeVersion` does it.
                    format: date-time
                    nullable: true
                    type: string
                  message:
                    description: How to go back to the previous version, or what the upgrade waits for.
                    nullable: true
                    type: string
                  oldestVersion:
                    description: The oldest version of Flin that can read the data of the cluster.
                    nullable: true
                    type: string
                  pendingVersion:
                    description: The version that all nodes run, if the upgrade to it is not final yet.
                    nullable: true
                    type: string
                  upgradedAt:
                    description: When all nodes ran this version and were healthy for the first time.
                    format: date-time
                    nullable: true
                    type: string
                  versions:
                    description: The versions of the nodes while they differ, the oldest first.
                    items:
                      type: string
                    type: array
                required:
                - featureLevel
                type: object
              version:
                description: The version of the nodes; the lowest one while they differ.
                nullable: true
                type: string
              wakingSince:
                description: When hibernation ended, while the nodes are still starting.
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
  labels:
    {{- include "flin.labels" . | nindent 4 }}
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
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
            description: The desired state of a queue. Fields without a value have their defaults.
            properties:
              cluster:
                description: The FlinCluster of the queue, in the same namespace. It cannot be changed.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'cluster is fixed: a queue does not move to another cluster'
                  rule: self == oldSelf
              deduplicationSeconds:
                default: 300
                description: For how many seconds the queue remembers the deduplication id of a message.
                format: int32
                maximum: 315360000.0
                minimum: 0.0
                type: integer
              deletionPolicy:
                default: Retain
                description: |-
                  What happens to the queue when the FlinQueue is deleted: `Retain` keeps it in the cluster,
                  `Delete` deletes it with all its messages.
                enum:
                - Retain
                - Delete
                type: string
              dropOldest:
                default: false
                description: |-
                  What happens to a new message beyond `maxLength`: `false` rejects it, `true` drops the
                  oldest message of the lowest priority for it.
                type: boolean
              maxDeliveries:
                default: 16
                description: The number of deliveries after which an unacknowledged message is dead; 0 for never.
                format: int32
                minimum: 0.0
                type: integer
              maxLength:
                default: 0
                description: The highest number of messages, without dead ones; 0 for no limit.
                format: int64
                minimum: 0.0
                type: integer
              queue:
                description: The key of the queue. The default is the name of the FlinQueue. It cannot be changed.
                maxLength: 1024
                minLength: 1
                nullable: true
                type: string
              retentionSeconds:
                default: 0
                description: The default time to live of messages in seconds; 0 for no limit.
                format: int32
                maximum: 315360000.0
                minimum: 0.0
                type: integer
              retryDelayMaxSeconds:
                default: 900
                description: The longest such delay in seconds.
                format: int32
                maximum: 315360000.0
                minimum: 0.0
                type: integer
              retryDelaySeconds:
                default: 0
                description: The delay in seconds after the first delivery of a message has failed. It doubles with each further one.
                format: int32
                maximum: 315360000.0
                minimum: 0.0
                type: integer
              shards:
                default: 1
                description: |-
                  The number of partitions that the queue is spread over, for a higher throughput. Messages
                  are ordered within each shard. It can be increased, but not decreased.
                format: int32
                maximum: 32.0
                minimum: 1.0
                type: integer
                x-kubernetes-validations:
                - message: shards can grow but not shrink, because they may hold messages
                  rule: self >= oldSelf
              visibilitySeconds:
                default: 30
                description: The default length of a lease in seconds.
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
          status:
            default:
              observedGeneration: -1
            description: The observed state of a queue.
            nullable: true
            properties:
              clusterId:
                description: The id of the cluster that has it. Its data is only deleted in this cluster.
                nullable: true
                type: string
              conditions:
                description: The condition Ready.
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
                description: The numbers of messages after the last reconcile.
                nullable: true
                properties:
                  dead:
                    description: Dead messages, which reached `maxDeliveries`.
                    format: int64
                    type: integer
                  delayed:
                    description: Messages that are delivered later.
                    format: int64
                    type: integer
                  leased:
                    description: Messages that are leased by consumers.
                    format: int64
                    type: integer
                  ready:
                    description: Waiting messages.
                    format: int64
                    type: integer
                required:
                - dead
                - delayed
                - leased
                - ready
                type: object
              observedGeneration:
                description: The generation of the spec that the status is about.
                format: int64
                nullable: true
                type: integer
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
  labels:
    {{- include "flin.labels" . | nindent 4 }}
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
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
            description: The desired state of a topic. Fields without a value have their defaults.
            properties:
              cluster:
                description: The FlinCluster of the topic, in the same namespace. It cannot be changed.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'cluster is fixed: a topic does not move to another cluster'
                  rule: self == oldSelf
              compact:
                default: false
                description: Whether each shard keeps only the last entry of each key. Entries without a key are kept.
                type: boolean
              deletionPolicy:
                default: Retain
                description: |-
                  What happens to the topic when the FlinTopic is deleted: `Retain` keeps it in the cluster,
                  `Delete` deletes it with all its entries and groups.
                enum:
                - Retain
                - Delete
                type: string
              maxBytes:
                default: 0
                description: The approximate size of the entries that each shard keeps, in bytes; 0 for all.
                format: int64
                minimum: 0.0
                type: integer
              maxLength:
                default: 0
                description: The approximate number of entries that each shard keeps; 0 for all.
                format: int64
                minimum: 0.0
                type: integer
              retentionSeconds:
                default: 0
                description: How long entries are kept, in seconds; 0 for no limit.
                format: int32
                maximum: 315360000.0
                minimum: 0.0
                type: integer
              shards:
                description: |-
                  The number of shards, and so of members of a group that can read at the same time. It cannot
                  be changed.
                format: int32
                maximum: 256.0
                minimum: 1.0
                type: integer
                x-kubernetes-validations:
                - message: 'shards is fixed: entries with the same key must stay in the same shard'
                  rule: self == oldSelf
              topic:
                description: The key of the topic. The default is the name of the FlinTopic. It cannot be changed.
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
                description: Their approximate size in bytes.
                format: int64
                nullable: true
                type: integer
              clusterId:
                description: The id of the cluster that has it. Its data is only deleted in this cluster.
                nullable: true
                type: string
              conditions:
                description: The condition Ready.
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
                description: The number of entries in all shards after the last reconcile.
                format: int64
                nullable: true
                type: integer
              groups:
                description: The first hundred groups, by name.
                items:
                  description: A consumer group of a topic.
                  properties:
                    lag:
                      description: The number of entries left to read.
                      format: int64
                      type: integer
                    members:
                      description: The number of its members.
                      format: int32
                      type: integer
                    name:
                      description: Its name.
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
                description: The number of entries left to read for the slowest group; absent without groups.
                format: int64
                nullable: true
                type: integer
              observedGeneration:
                description: The generation of the spec that the status is about.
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
  labels:
    {{- include "flin.labels" . | nindent 4 }}
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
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
            description: The desired state of a user. It logs in with the name of the FlinUser.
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
                description: Glob patterns of the channels that it may use. An empty list allows none.
                items:
                  maxLength: 1024
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
              cluster:
                description: The FlinCluster of the user, in the same namespace. It cannot be changed.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'cluster is fixed: a user does not move to another cluster'
                  rule: self == oldSelf
              keys:
                default:
                - '*'
                description: Glob patterns of the keys, queues and topics that it may use. An empty list allows none.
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
                description: The source and the rotation of the password.
                properties:
                  generation:
                    default: 0
                    description: |-
                      Increase it to get a new password. A rotation waits until the one before has ended. It has no
                      effect with `secretKeyRef`.
                    format: int32
                    minimum: 0.0
                    type: integer
                  graceSeconds:
                    default: 86400
                    description: |-
                      For how many seconds after a rotation the previous password is valid, too. Then the
                      connections that used it are closed.
                    format: int32
                    maximum: 31536000.0
                    minimum: 0.0
                    type: integer
                  secretKeyRef:
                    description: |-
                      An existing Secret with the password, which the operator only reads. A change of it begins a
                      rotation. Without it, the operator generates the password.
                    nullable: true
                    properties:
                      key:
                        default: password
                        description: The key. Line breaks at the end of its value are not a part of the password.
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
                description: ACL rules as in Redis, which are applied last, for example `-flushdb`.
                items:
                  maxLength: 1024
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
              secretName:
                description: |-
                  The Secret that the operator creates, with `host`, `port`, `username`, `password`, `url` and,
                  with TLS, `ca.crt`. The default is the name of the FlinUser. It cannot be changed. If
                  `password.secretKeyRef` has the same name, `-credentials` is appended.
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
                description: The condition Ready.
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
                description: The generation of the spec that the status is about.
                format: int64
                nullable: true
                type: integer
              passwordGeneration:
                description: The generation of the password in the Secret.
                format: int32
                nullable: true
                type: integer
              previousPasswordExpiresAt:
                description: Until when the previous password is valid; absent if there is none.
                format: date-time
                nullable: true
                type: string
              secretName:
                description: The Secret with its credentials.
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
  labels:
    {{- include "flin.labels" . | nindent 4 }}
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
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
            description: A full backup that is made once. It cannot be changed.
            properties:
              cluster:
                description: The FlinCluster to back up, in the same namespace.
                maxLength: 40
                minLength: 1
                type: string
              deadlineSeconds:
                description: The backup fails if it is not complete after this number of seconds. The default is a day.
                format: int32
                minimum: 1.0
                nullable: true
                type: integer
              podTemplate:
                description: |-
                  A strategic merge patch of the pod: resources, variables, volumes, labels,
                  annotations and so on. The container is named `flin`.
                nullable: true
                type: object
                x-kubernetes-preserve-unknown-fields: true
              retention:
                description: |-
                  Which backups of the cluster stay in the store after this one. By default all stay. It is not
                  applied if the cluster has had a FlinBackup with this name before.
                nullable: true
                properties:
                  count:
                    description: Keep this number of the newest backups.
                    format: int32
                    minimum: 1.0
                    nullable: true
                    type: integer
                  days:
                    description: Keep what is needed to go back this number of days, also beyond `count`.
                    format: int32
                    maximum: 36500.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                type: object
              store:
                description: Where the backup is stored.
                properties:
                  bytesPerSecond:
                    description: The highest rate in bytes per second, for example `50Mi`. There is no limit by default.
                    maxLength: 12
                    nullable: true
                    pattern: ^[1-9][0-9]*(Mi|Gi)$
                    type: string
                  encryptionSecretName:
                    description: |-
                      The name of a Secret with the key `passphrase`, which encrypts the backups. They cannot be
                      restored without it, so keep a copy outside of Kubernetes.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  path:
                    description: The folder in the bucket or on the volume, for example `flin/daily`.
                    maxLength: 512
                    nullable: true
                    pattern: ^\w[-.\w]*(/\w[-.\w]*)*/?$
                    type: string
                  s3:
                    description: A bucket of S3 or of a compatible service.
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
                        description: The name of a ServiceAccount whose pods get credentials from the cloud provider.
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
                    description: A volume.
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
                - message: a store needs either s3 or volume
                  rule: has(self.s3) != has(self.volume)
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
                description: The backup that was made or restored.
                nullable: true
                properties:
                  clusterId:
                    description: The id of the cluster that it was made of.
                    type: string
                  keys:
                    description: The number of keys.
                    format: int64
                    type: integer
                  name:
                    description: Its name in the store, for `restoreFrom.backupName`.
                    type: string
                  storedBytes:
                    description: Its size in the store in bytes.
                    format: int64
                    nullable: true
                    type: integer
                  time:
                    description: The time of its data.
                    format: date-time
                    type: string
                required:
                - clusterId
                - keys
                - name
                - time
                type: object
              conditions:
                description: 'The condition Ready: whether the backup is complete.'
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
                description: What it waits for, how far it is, or why it failed.
                type: string
              observedGeneration:
                description: The generation of the spec that the status is about.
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
                description: What went wrong last, such as a quota that refuses the pod. The message repeats it.
                nullable: true
                type: string
              progress:
                description: The progress while it runs.
                nullable: true
                properties:
                  bytes:
                    description: The bytes that were copied.
                    format: int64
                    type: integer
                  partitions:
                    description: The number of partitions of the backup.
                    format: int32
                    type: integer
                  partitionsDone:
                    description: The number of complete partitions.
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
  labels:
    {{- include "flin.labels" . | nindent 4 }}
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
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
            description: Regular backups of a cluster.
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
                description: A backup fails if it is not complete after this number of seconds. The default is a day.
                format: int32
                minimum: 1.0
                nullable: true
                type: integer
              logArchive:
                description: Also archive the log, so that any point in time can be restored.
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
                  A strategic merge patch of the pods of backups and archive: resources, variables, volumes, labels,
                  annotations and so on. The container is named `flin`.
                nullable: true
                type: object
                x-kubernetes-preserve-unknown-fields: true
              retention:
                description: Which backups of the cluster stay in the store. By default all stay.
                nullable: true
                properties:
                  count:
                    description: Keep this number of the newest backups.
                    format: int32
                    minimum: 1.0
                    nullable: true
                    type: integer
                  days:
                    description: Keep what is needed to go back this number of days, also beyond `count`.
                    format: int32
                    maximum: 36500.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                type: object
              schedule:
                description: |-
                  When full backups start, in cron format and UTC, for example `0 3 * * *` or `@daily`. The
                  first one starts at once, and so does one after a change of the store or its Secrets. A
                  backup that is due waits for the previous one.
                maxLength: 256
                minLength: 1
                type: string
              store:
                description: Where the backups are stored.
                properties:
                  bytesPerSecond:
                    description: The highest rate in bytes per second, for example `50Mi`. There is no limit by default.
                    maxLength: 12
                    nullable: true
                    pattern: ^[1-9][0-9]*(Mi|Gi)$
                    type: string
                  encryptionSecretName:
                    description: |-
                      The name of a Secret with the key `passphrase`, which encrypts the backups. They cannot be
                      restored without it, so keep a copy outside of Kubernetes.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  path:
                    description: The folder in the bucket or on the volume, for example `flin/daily`.
                    maxLength: 512
                    nullable: true
                    pattern: ^\w[-.\w]*(/\w[-.\w]*)*/?$
                    type: string
                  s3:
                    description: A bucket of S3 or of a compatible service.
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
                        description: The name of a ServiceAccount whose pods get credentials from the cloud provider.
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
                    description: A volume.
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
                - message: a store needs either s3 or volume
                  rule: has(self.s3) != has(self.volume)
              suspend:
                default: false
                description: Start no backups, and stop the log archive. A running backup is finished.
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
                description: The log is archived at least up to this time.
                format: date-time
                nullable: true
                type: string
              conditions:
                description: |-
                  The condition Ready: whether the last backup succeeded with the present settings, and the
                  log archive keeps up.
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
                  Identifies the cluster, the store and the Secrets of the last successful backup. It is
                  removed when one of them changes. It is a keyed hash, which does not help to guess a secret.
                nullable: true
                type: string
              lastBackup:
                description: The last successful backup.
                nullable: true
                properties:
                  clusterId:
                    description: The id of the cluster that it was made of.
                    type: string
                  keys:
                    description: The number of keys.
                    format: int64
                    type: integer
                  name:
                    description: Its name in the store, for `restoreFrom.backupName`.
                    type: string
                  storedBytes:
                    description: Its size in the store in bytes.
                    format: int64
                    nullable: true
                    type: integer
                  time:
                    description: The time of its data.
                    format: date-time
                    type: string
                required:
                - clusterId
                - keys
                - name
                - time
                type: object
              lastBackupMissing:
                description: Whether the last successful backup has since vanished from the store.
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
                description: The generation of the spec that the status is about.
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
  labels:
    {{- include "flin.labels" . | nindent 4 }}
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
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
  labels:
    {{- include "flin.labels" . | nindent 4 }}
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
spec:
  policyName: protect-clusters.flin.io
  validationActions: [Deny]
---
# The deletion of a namespace would delete the volumes. Each FlinCluster in it is a parameter.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: protect-namespaces.flin.io
  labels:
    {{- include "flin.labels" . | nindent 4 }}
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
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
  labels:
    {{- include "flin.labels" . | nindent 4 }}
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
spec:
  policyName: protect-namespaces.flin.io
  validationActions: [Deny]
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
{{- end }}
