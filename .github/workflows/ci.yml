name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        command: [.ci/run, tools/test asan-unit]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Prepare the runner
        # PyTorch needs the disk space, and Ubuntu restricts the user namespaces that some tests use.
        run: |
          sudo rm -rf /usr/local/lib/android /usr/share/dotnet
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - name: Run the tests on Debian 12
        # Network namespaces, /dev/net/tun and io_uring need --privileged. The copy belongs to root,
        # and is on one file system with uv's cache.
        run: >
          docker run --rm --init --privileged --shm-size 2g --env LANG=C.UTF-8
          --volume "$PWD:/checkout:ro" debian:12
          sh -c 'cp -r /checkout /gradwire && /gradwire/${{ matrix.command }}'

  wheel:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - run: tools/wheel --werror
      - name: Install and start it
        run: |
          python3 -m venv "$RUNNER_TEMP/env"
          "$RUNNER_TEMP/env/bin/pip" install build/wheel/gradwire-*.whl
          "$RUNNER_TEMP/env/bin/gradwire" --version
          "$RUNNER_TEMP/env/bin/gradwire-node" --version
      - uses: actions/upload-artifact@v4
        with:
          name: wheel
          path: build/wheel/gradwire-*.whl
          if-no-files-found: error
