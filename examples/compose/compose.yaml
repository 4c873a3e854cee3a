# Three nodes on one host, for development. docs/operate/machines.md explains how to start them and
# form the cluster.

x-node: &node
  build: {context: ../.., dockerfile: images/node/Dockerfile}
  # Run as the owner of ./flin-data.
  user: ${OWNER:-1000:1000}
  restart: unless-stopped
  # A node takes up to 20 seconds to transfer its leaderships.
  stop_grace_period: 30s
  configs:
    - {source: bootstrap, target: /etc/flin/bootstrap/cluster.json}

services:
  flin-1:
    <<: *node
    command: [server, --node-name, flin-1]
    volumes: ["./flin-data/1:/var/lib/flin", "./flin-data/secrets:/etc/flin/secrets:ro"]
    ports: ["127.0.0.1:6380-6382:6380-6382"]
  flin-2:
    <<: *node
    command: [server, --node-name, flin-2]
    volumes: ["./flin-data/2:/var/lib/flin", "./flin-data/secrets:/etc/flin/secrets:ro"]
    ports: ["127.0.0.1:6390-6392:6380-6382"]
  flin-3:
    <<: *node
    command: [server, --node-name, flin-3]
    volumes: ["./flin-data/3:/var/lib/flin", "./flin-data/secrets:/etc/flin/secrets:ro"]
    ports: ["127.0.0.1:6400-6402:6380-6382"]

configs:
  bootstrap:
    file: cluster.json
