# The cluster that `cargo xtask up` creates: one control plane and three workers, each worker in its
# own zone. The NodePorts in examples/flincluster.yaml are only reachable from this host.
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: flin
featureGates:
  # Copies a Kubernetes node's zone to its pods. Kubernetes 1.35 and later do this by default.
  PodTopologyLabelsAdmission: true
  # The `openshift` scenario assigns user ids with such a policy. Kubernetes 1.34 only has the beta
  # API, which is off by default.
  MutatingAdmissionPolicy: true
runtimeConfig:
  admissionregistration.k8s.io/v1beta1: "true"
networking:
  apiServerAddress: 127.0.0.1
nodes:
  - role: control-plane
    # As on OpenShift, changing an object's owner requires permission to delete the object.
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
