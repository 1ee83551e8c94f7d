# SPDX-License-Identifier: MIT
"""The release from which each case was recorded."""
import cases
import programs
import strategies

RELEASES = {
    "0.1.0": (cases.configs, cases.configs_on_nodes, cases.examples, cases.resume, cases.finished_run, cases.matmul,
              cases.cluster, cases.edges, cases.exit_codes, cases.libraries, cases.wire),
    "0.2.0": (strategies.strategies, strategies.strategies_on_nodes, strategies.resume_workers, strategies.replay,
              strategies.federated, strategies.preprocessing, strategies.status, programs.headers,
              programs.libgradwire, programs.blocking_rdt, programs.python, programs.pytorch),
}
CASES = {case.__name__: case for release in RELEASES.values() for case in release}
