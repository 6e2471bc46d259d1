#!/usr/bin/env bash
# Stands in for the Docker CLI, so that the guides' commands run as written.
if [[ $1 == compose ]]; then
    exec docker-compose "${@:2}"
fi
exec podman --remote "$@"
