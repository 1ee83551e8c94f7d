# SPDX-License-Identifier: MIT
#
# An encrypted search on a coordinator and two nodes; see docs/guide/launchers.md.
# It needs `key` and `work/vectors.npy` beside this file, and writes `work/neighbours.npz`.
name: gradwire

x-container: &container
  image: gradwire
  pull_policy: never
  # Compose mounts the key with the owner and mode that it has on the host.
  user: "${RUN_AS:?set it to your user and group IDs, as in 1000:1000}"
  secrets: [key]
  restart: on-failure:3
  cap_drop: [ALL]

services:
  coordinator:
    <<: *container
    command: >-
      gradwire-coordinator nearest vectors.npy --top 10 -o neighbours.npz
      --nodes 2 --wait 300 --token-file /run/secrets/key
    volumes:
      - ./work:/work
    stop_grace_period: 1m

  node:
    <<: *container
    command: gradwire-node --join coordinator:7171 --wait 300 --token-file /run/secrets/key
    deploy:
      replicas: 2

secrets:
  key:
    file: ./key
