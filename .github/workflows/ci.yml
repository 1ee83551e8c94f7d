name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 3 * * *"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      COMMAND: ${{ github.event_name == 'schedule' && '.ci/full nightly' || '.ci/run' }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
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
          --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro"
          --volume "$PWD:/checkout:ro" debian:12
          sh -c "cp -r /checkout /gradwire && /gradwire/$COMMAND"

  wheel:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
      - run: tools/wheel --werror
      - name: Install and start it
        run: |
          python3 -m venv "$RUNNER_TEMP/env"
          "$RUNNER_TEMP/env/bin/pip" install build/wheel/gradwire-*.whl
          "$RUNNER_TEMP/env/bin/gradwire" --version
          "$RUNNER_TEMP/env/bin/gradwire-node" --version
          "$RUNNER_TEMP/env/bin/python" tests/python/installed_nearest.py
      - uses: actions/upload-artifact@v7
        with:
          name: wheel
          path: build/wheel/gradwire-*.whl
          if-no-files-found: error
