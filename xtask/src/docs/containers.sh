# Runs before the examples with containers (containers.rs).
export COMPOSE_PROJECT_NAME=$NETWORK

# The daemon that `cargo xtask` starts has no default network and no Compose plugin.
docker() {
    case "$1" in
        run) command docker run --network "$NETWORK" "${@:2}" ;;
        compose) "$COMPOSE" "${@:2}" ;;
        *) command docker "$@" ;;
    esac
}

clean_up() {
    if [[ -e compose.yaml ]]; then docker compose down --timeout 0; fi
    for container in $(docker ps --all --quiet --filter "network=$NETWORK"); do
        docker rm --force --volumes "$container"
    done
    docker network rm "$NETWORK"
}

# The examples use these names, and must not delete a developer's own data.
if docker volume inspect flin-data || docker container inspect flin; then
    echo "remove the volume flin-data and the container flin" && false
fi
docker network inspect "$NETWORK" || docker network create "$NETWORK"
trap clean_up EXIT
