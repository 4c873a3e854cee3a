# Builds the flin-operator image using base images from a container registry. `cargo xtask up`
# builds the same image without a registry. Run this from the repository root:
#
#     docker build -f images/operator/Dockerfile -t flin-operator:0.6.0 .
#
# The build needs BuildKit (for `RUN --mount`), which is the default since Docker 23.0. On older
# versions, set DOCKER_BUILDKIT=1.
FROM rust:1-bookworm AS build
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --release --locked --package flin-operator \
    && strip --strip-debug -o /flin-operator target/release/flin-operator

FROM debian:bookworm-slim
RUN groupadd --gid 65532 flin && useradd --uid 65532 --gid 65532 --no-create-home --shell /usr/sbin/nologin flin
COPY --from=build /flin-operator /usr/local/bin/flin-operator
USER 65532:65532
EXPOSE 8080
ENTRYPOINT ["/usr/local/bin/flin-operator"]
