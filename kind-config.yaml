# The cluster of `cargo xtask up`: one control plane and three workers, each in a zone of its own.
# The NodePorts of examples/flincluster.yaml are reachable on this machine, and only from it.
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: flin
featureGates:
  # Copies the zone of a machine to its pods. Kubernetes 1.35 and later do this by default.
  PodTopologyLabelsAdmission: true
networking:
  apiServerAddress: 127.0.0.1
nodes:
  - role: control-plane
    # As on OpenShift: only those may change the owner of an object who may delete it.
    kubeadmConfigPatches:
      - |
        kind: ClusterConfiguration
        apiServer:
          extraArgs:
            enable-admission-plugins: NodeRestriction,OwnerReferencesPermissionEnforcement
    extraPortMappings:
      - {containerPort: 30380, hostPort: 6380, listenAddress: 127.0.0.1, protocol: TCP}
      - {containerPort: 30381, hostPort: 6381, listenAddress: 127.0.0.1, protocol: TCP}
  - role: worker
    labels: {topology.kubernetes.io/zone: a}
  - role: worker
    labels: {topology.kubernetes.io/zone: b}
  - role: worker
    labels: {topology.kubernetes.io/zone: c}
