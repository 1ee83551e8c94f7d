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
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        # A job for each.  The artifact has the whole output, and the report of ctest's last run.
        stage: ${{ fromJSON(github.event_name == 'schedule' && '["nightly", "long", "integration", "asan", "tsan", "docs"]' || '["gate"]') }}
    env:
      COMMAND: ${{ matrix.stage == 'gate' && '.ci/run' || format('.ci/full {0}', matrix.stage) }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          fetch-depth: 0 # clang-tidy reads what has changed since the commit of its last pass
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
      - name: Prepare the runner
        # PyTorch needs the disk space, and Ubuntu restricts the user namespaces that some tests use.
        # Debian 12's sanitizers cannot start with more than 28 random bits in an address.
        run: |
          sudo rm -rf /usr/local/lib/android /usr/share/dotnet
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0 vm.mmap_rnd_bits=28
          mkdir "$RUNNER_TEMP/reports"
      - name: Run the tests on Debian 12
        # Network namespaces, /dev/net/tun and io_uring need --privileged. The copy belongs to root,
        # and is on one file system with uv's cache.
        # Naming the shell turns on pipefail. The step's own time limit leaves time for the reports.
        shell: bash
        timeout-minutes: 170
        run: >
          docker run --name tests --init --privileged --shm-size 2g --env LANG=C.UTF-8
          --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro"
          --volume "$PWD:/checkout:ro" debian:12
          sh -c "cp -r /checkout /gradwire && /gradwire/$COMMAND"
          2>&1 | tee "$RUNNER_TEMP/reports/output.log"
      - name: Collect the reports
        if: ${{ !cancelled() }}
        run: |
          for path in {,asan/,tsan/}{junit.xml,Testing/Temporary} pytorch-logs fuzz/found docs/html; do
            docker cp "tests:/gradwire/build/$path" "$RUNNER_TEMP/reports/${path//\//-}" ||
              echo "This stage left no build/$path."
          done
      - uses: actions/upload-artifact@v7
        if: ${{ !cancelled() }}
        with:
          name: reports-${{ matrix.stage }}
          path: ${{ runner.temp }}/reports
          retention-days: 30
          if-no-files-found: error

  wheel:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    container: debian:12
    timeout-minutes: 30
    steps:
      - run: apt-get update -q && apt-get install -q -y bzip2 ca-certificates git python3-venv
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
