# A user for the cluster in flincluster.yaml. The operator creates the Secret `shop` with the keys
# host, port, username, password, url and, if the URL uses TLS, ca.crt.
# See docs/operate/security.md.
apiVersion: flin.io/v1alpha1
kind: FlinUser
metadata:
  name: shop
  namespace: flin
spec:
  cluster: demo
  access: write
  keys: ["shop:*"]
  channels: ["shop:*"]
