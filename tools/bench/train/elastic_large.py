# SPDX-License-Identifier: MIT
"""What does gradwire.torch.Elastic cost in memory and time with large models?

Needs a release build (in build, or $GRADWIRE_BUILD) and an idle machine. `join` needs over 20 GiB of memory, and 12 GiB
on a disk in $TMPDIR or /var/tmp. `adapter` and `full` need root and iproute2.

Each member is a process with one thread. Memory is its peak resident size, and a copy is the trainable weights in
float32. In `join`, a second member joins the full training of a transformer over loopback. In `alone-*`, a plain loop
and Elastic take short turns in one process, so the times include Elastic's early checks of a script. In `adapter` and
`full`, two members exchange real parameters over an emulated link, but sleep instead of computing. Their speed-up
counts samples and says nothing about the loss, and their extra copies are those beyond the weights and one gradient.
"""

import argparse
import contextlib
import dataclasses
import json
import socket
import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / part) for part in ("tools/bench/common", "tools/netem")]
import launch  # noqa: E402
import network  # noqa: E402
import records  # noqa: E402
import tables  # noqa: E402
from elastic_large_runs import CASES, Case, tiny  # noqa: E402

TIMEOUT_S = 600
MEMBERS = ("first", "second")


def rank(case: Case, role: str, directory: Path) -> launch.Command:
    return [sys.executable, Path(__file__).resolve().with_name("elastic_large_rank.py"),
            json.dumps(dataclasses.asdict(case)), role, directory]


def coordinator(address: str, nodes: int, directory: Path) -> launch.Command:
    return [network.build_directory() / "bin/gradwire-coordinator", "group", "--listen", address, "--nodes", str(nodes),
            "--out", directory / "run"]


def loopback_address() -> str:
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{probe.getsockname()[1]}"


def run(case: Case, directory: Path) -> None:
    environment = launch.torch_environment()
    environment.pop("GRADWIRE_JOIN", None)

    def together(commands: list[launch.Command], **variables: str) -> None:
        launch.run_together(commands, directory, environment | variables, TIMEOUT_S, waits_for_all=True)

    if case.kind == "alone":
        addresses = [loopback_address() for _ in range(case.rounds)]  # a coordinator ends with its run
        coordinators = [coordinator(address, 1, directory / str(turn)) for turn, address in enumerate(addresses)]
        together([[*rank(case, "first", directory), *addresses], *coordinators])
    elif case.kind == "join":
        environment["MALLOC_MMAP_THRESHOLD_"] = environment["MALLOC_TRIM_THRESHOLD_"] = str(1 << 17)
        together([rank(case, "plain", directory)])
        address = loopback_address()
        together([*(rank(case, role, directory) for role in MEMBERS), coordinator(address, 1, directory)],
                 GRADWIRE_JOIN=address)
    else:
        with launch.torch_network(case.link, len(MEMBERS), 1, directory) as net:
            address = f"{net.address(0)}:7171"
            together([*([*net.node(node), *rank(case, role, directory)] for node, role in enumerate(MEMBERS)),
                      [*net.node(0), *coordinator(address, len(MEMBERS), directory)]], GRADWIRE_JOIN=address)


def measure(name: str, case: Case, keep: Path | None) -> records.Record:
    with contextlib.ExitStack() as cleanup:
        directory = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=keep) if keep
                         else cleanup.enter_context(tempfile.TemporaryDirectory())).resolve()
        run(case, directory)
        return {path.stem: json.loads(path.read_text()) for path in sorted(directory.glob("*.json"))}


def figures(case: Case, results: records.Record) -> list[tables.Row]:
    first = results["first"]
    copy_bytes = 4 * first["parameters"]
    if case.kind == "alone":
        return [{"Side": side, "Step, ms": tables.spread([1000 * seconds for seconds in first[f"{side}_s"]], 1),
                 "Over plain": tables.spread(tables.ratios(first[f"{side}_s"], first["plain_s"]), 3)}
                for side in ("plain", "auto", "group", "sync")]
    if case.kind == "join":
        keys = ("catch_up_s", "own_steps", "loss_before", "loss_at_join", "loss_after", "weights_hash")
        return [{"Process": role, "Peak, GiB": f"{own['peak_bytes'] / 2**30:.2f}",
                 "Copies beyond plain": f"{(own['peak_bytes'] - results['plain']['peak_bytes']) / copy_bytes:.2f}",
                 **{key: own[key] for key in keys if key in own}} for role, own in results.items()]
    return [{"Member": role, "Final mode": own["mode"], "Speed-up": f"{case.steps * case.step_s / own['seconds']:.2f}",
             "Overhead, s": f"{own['times']['overhead']:.1f}", "Waiting, s": f"{own['times']['wait']:.1f}",
             "Extra copies": f"{(own['peak_bytes'] - own['before_bytes']) / copy_bytes - 2:.1f}"}
            for role, own in results.items()]


def chosen_case(name: str, options: argparse.Namespace) -> Case:
    case = tiny(CASES[name]) if options.tiny else CASES[name]
    changes = {key: value for key in ("layers", "dtype", "mode") if (value := getattr(options, key))}
    return dataclasses.replace(case, **changes) if case.kind == "join" else case


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("cases", nargs="*", metavar="CASE", help=f"{', '.join(CASES)} (all)")
    parser.add_argument("--tiny", action="store_true", help="use tiny models, to try the benchmark itself")
    parser.add_argument("--layers", type=int, metavar="N", help="of the model of `join`, at 28M parameters each (18)")
    parser.add_argument("--dtype", choices=["float32", "bfloat16"], help="of that model and its optimizer (float32)")
    parser.add_argument("--mode", choices=["local", "sync"], help="of `join` (local)")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the logs in DIR")
    options = parser.parse_args()
    if unknown := set(options.cases) - set(CASES):
        parser.error(f"unknown case {', '.join(sorted(unknown))}; choose from {', '.join(CASES)}")
    failed = False
    for name in options.cases or CASES:
        case = chosen_case(name, options)
        try:
            results = measure(name, case, options.keep)
        except (launch.RunFailed, network.Failure) as error:
            print(f"{name}: {error}", file=sys.stderr)
            failed = True
            continue
        tables.show(f"{name}: {results['first']['parameters']:,} parameters", figures(case, results))
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
