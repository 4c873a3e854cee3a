# Builds the flin-node image using base images from a container registry. `cargo xtask up` builds
# the same image without a registry. Run this from the repository root:
#
#     docker build -f images/node/Dockerfile -t flin-node:0.6.0 .
#
# The build needs BuildKit (for `RUN --mount`), which is the default since Docker 23.0. On older
# versions, set DOCKER_BUILDKIT=1.
FROM rust:1-bookworm AS build
# clang parses RocksDB's header, and protoc compiles the Raft library's messages.
RUN apt-get update && apt-get install -y --no-install-recommends clang libclang-dev protobuf-compiler \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
# This step compiles RocksDB, which takes about 15 minutes on two cores.
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --release --locked --package flin-node --package flin-cli \
    && strip --strip-debug -o /flin-node target/release/flin-node \
    && strip --strip-debug -o /flin target/release/flin

FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates libstdc++6 && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 65532 flin && useradd --uid 65532 --gid 65532 --no-create-home --shell /usr/sbin/nologin flin \
    && install --directory --mode 1777 /var/lib/flin
COPY --from=build /flin-node /usr/local/bin/flin-node
# The CLI, for administration: kubectl exec demo-0 -- flin cluster status
COPY --from=build /flin /usr/local/bin/flin
USER 65532:65532
VOLUME /var/lib/flin
EXPOSE 6380 6381 6382 6384
ENTRYPOINT ["/usr/local/bin/flin-node"]
CMD ["standalone"]
