# The image flin-operator, for builds with a container registry. `cargo xtask up` builds the same image without one.
# Build it in the root of the repository: docker build -f images/operator/Dockerfile -t flin-operator:0.5.0 .
# It needs BuildKit (`RUN --mount`), which Docker uses by itself since 23.0; before, with DOCKER_BUILDKIT=1.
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
