#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Maps librdt's time over the ideal on links with loss, jitter and bunches, in virtual time.

The results are the same on any machine, however busy. docs/benchmarks/transport.md defines the figures,
map_cases.py has the links and the ideal times, and map_shares.py the bottlenecks that several flows share.
A stream is timed after its first fifth, with two seeds. The time of
an exchange is the mean of 12 to 400, so a change of the library can move a lossy case by chance.
Build the target map-case first, and set GRADWIRE_BUILD if the build directory is not `build`.
"""

import argparse
import itertools
import json
import math
import os
import statistics
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import map_chart  # noqa: E402
import map_shares  # noqa: E402
import records  # noqa: E402
from map_cases import SUITES, Case  # noqa: E402
from map_shares import SHARED_CASES, SharedCase  # noqa: E402
from records import Record  # noqa: E402

PAGE = records.ROOT / "docs/benchmarks/transport.md"
BEGIN, END = "<!-- tools/bench/transport/time_map.py writes from here -->\n", "<!-- to here -->\n"
BEGIN_SHARED = "<!-- tools/bench/transport/time_map.py writes the shared bottlenecks from here -->\n"
TOLERANCE = 0.05  # A case is named if it has become slower by more than this share.

CASES: list[Case | SharedCase] = [*itertools.chain(*SUITES.values()), *SHARED_CASES]

Results = dict[str, Record]  # Each case's name leads to its figures, or to "error".


def run_case(case: Case | SharedCase, programs: Path, library: Path | None) -> Record:
    environment = os.environ | ({"LD_PRELOAD": str(library.resolve())} if library else {})
    program, *arguments = case.command
    done = subprocess.run([programs / program, *arguments], env=environment, capture_output=True, text=True)
    # The loader only warns of a library that it cannot load, and then takes this build's.
    if done.returncode or done.stderr:
        return {"error": done.stderr.strip() or f"exit code {done.returncode}"}
    figures = json.loads(done.stdout)
    if isinstance(case, SharedCase):
        return case.result(figures)
    if figures.get("timed_bytes") == 0:
        return {"error": "nothing was delivered after the warm-up"}
    result = {"extra": figures["sent_bytes"] * case.useful_share / figures["payload_bytes"] - 1}
    if case.suite == "stream":
        return result | {"ratio": figures["timed_ms"] / case.sending_ms(figures["timed_bytes"])}
    times_ms = sorted(figures["times_ms"])
    percentiles = {f"p{percent}_ms": times_ms[len(times_ms) * percent // 100] for percent in (50, 99)}
    return result | {"ratio": statistics.fmean(times_ms) / case.ideal_exchange_ms()} | percentiles


def _ratio(result: Record) -> float:
    return result.get("ratio", math.inf)


def _summary(results: list[Record]) -> tuple[str, str, str]:
    """A case that failed counts as over twice the ideal, and is left out of the means."""
    finished = [result for result in results if "error" not in result]
    slow = str(sum(_ratio(result) > 2 for result in results))
    if len(finished) < len(results):
        slow += f" ({len(results) - len(finished)} failed)"
    if not finished:
        return "-", slow, "-"
    extra = statistics.geometric_mean(1 + result["extra"] for result in finished) - 1
    return f"{statistics.geometric_mean(map(_ratio, finished)):.2f}", slow, f"{100 * extra:.1f} %"


def slowdowns(results: Results, baseline: Results) -> dict[str, float]:
    """Returns the share by which each case is slower than in the baseline, with the worst first."""
    names = [name for name in results if "ratio" in baseline.get(name, {})]
    shares = {name: _ratio(results[name]) / _ratio(baseline[name]) - 1 for name in names}
    return dict(sorted(shares.items(), key=lambda item: -item[1]))


def table(results: Results, baseline: Results | None) -> Iterator[str]:
    heads = ["Suite", "Cases", "Time over the ideal", "Cases over twice the ideal", "Extra bytes"]
    heads += ["Worst slowdown"] if baseline else []
    yield f"| {' | '.join(heads)} |"
    yield "|" + "---|" * len(heads)
    for suite, cases in SUITES.items():
        names = [case.name for case in cases if case.name in results and (not baseline or case.name in baseline)]
        if not names:
            continue
        summaries = [_summary([side[name] for name in names]) for side in (results, baseline) if side]
        cells = [suite.capitalize(), str(len(names)), *map("; ".join, zip(*summaries, strict=True))]
        if baseline:
            worst = max([0, *slowdowns({name: results[name] for name in names}, baseline).values()])
            cells.append(f"{100 * worst:.0f} %" if worst < math.inf else "Fails")
        yield f"| {' | '.join(cells)} |"


def print_tables(results: Results, baseline: Results | None) -> None:
    print("", *table(results, baseline), "", *map_shares.table(results, baseline), sep="\n")


def _outcome(result: Record) -> str:
    if "error" in result:
        return str(result["error"])
    if "used" in result:
        return f"{result['used']:.0%} of the link, and {result['cubic']:.0%} for CUBIC"
    return f"{result['ratio']:.2f}, with {result['extra']:.0%} extra bytes"


def load(path: Path) -> tuple[str, Results]:
    """Returns the label and the results."""
    lines = records.load(path, "label", "case")
    return lines[0]["label"], {line["case"]: line for line in lines}


def measure(args: argparse.Namespace) -> int:
    build = Path(os.environ.get("GRADWIRE_BUILD") or records.ROOT / "build")
    program = build / "bin-tools/map-case"
    if not program.exists():
        sys.exit(f"{program} is missing; run: cmake --build {build} --target map-case")
    cases = [case for case in CASES if args.only in case.name]
    if not cases:
        sys.exit(f"--only {args.only}: no case has that in its name; one is '{SUITES['stream'][0].name}'")
    label = args.label or (args.library.resolve().name if args.library else f"commit {records.setup(build)['Commit']}")
    results = {}
    pool = ThreadPoolExecutor(len(os.sched_getaffinity(0)))
    try:
        with args.file.open("w") as file:
            for case, result in zip(
                cases, pool.map(lambda case: run_case(case, program.parent, args.library), cases), strict=True
            ):
                results[case.name] = result
                print(json.dumps({"label": label, "case": case.name} | result), file=file, flush=True)
                print(f"{case.name}: {_outcome(result)}", flush=True)
    finally:
        pool.shutdown(cancel_futures=True)
    print_tables(results, None)
    return int(any("error" in result for result in results.values()))


def compare(args: argparse.Namespace) -> int:
    (old_label, baseline), (new_label, results) = load(args.baseline), load(args.file)
    shares = slowdowns(results, baseline)
    if not shares and not any(case.name in results and case.name in baseline for case in SHARED_CASES):
        sys.exit(f"nothing to compare; no case of {args.file} has a result in {args.baseline}")
    slower = [name for name, share in shares.items() if share > TOLERANCE]
    for name in slower:
        print(f"{name}: {_ratio(results[name]):.2f}, was {_ratio(baseline[name]):.2f} ({shares[name]:+.0%})")
    print(f"{len(slower)} of {len(shares)} cases are over {TOLERANCE:.0%} slower. Cells have {new_label}; {old_label}.")
    losses = list(map_shares.losses(results, baseline, TOLERANCE))
    for loss in losses:
        print(loss)
    print_tables(results, baseline)
    return int(bool(slower or losses))


def _replace(page: str, begin: str, lines: list[str]) -> str:
    before, _, rest = page.partition(begin)
    _, end, after = rest.partition(END)
    if not end:
        sys.exit(f"{PAGE}: expected the line {begin.strip()}, and later {END.strip()}")
    return "\n".join([before + begin, *lines, "", END + after])


def publish(args: argparse.Namespace) -> int:
    """Results of the shared bottlenecks alone replace only their own table."""
    (old_label, baseline), (new_label, results) = load(args.baseline), load(args.file)
    is_shared_only = results.keys() <= {case.name for case in SHARED_CASES}
    for path, side in ((args.baseline, baseline), (args.file, results)):
        if missing := [case.name for case in (SHARED_CASES if is_shared_only else CASES) if case.name not in side]:
            sys.exit(f"{path} lacks {len(missing)} cases, such as '{missing[0]}'; measure it without --only")
    semicolon = f"the figure after a semicolon is that of {old_label}.\n"
    lines = [f"The table shows {new_label}, and {semicolon}", *map_shares.table(results, baseline)]
    page = _replace(PAGE.read_text(), BEGIN_SHARED, lines)
    if not is_shared_only:
        picture = PAGE.with_name("transport-map.svg")
        lines = [
            f"![librdt's time over the ideal and its extra bytes, for each link and loss]({picture.name})\n",
            f"The picture shows {new_label}. In the table, {semicolon}",
            *table(results, baseline),
        ]
        page = _replace(page, BEGIN, lines)
        picture.write_text(map_chart.draw(results))
        print(f"wrote {picture}")
    PAGE.write_text(page)
    print(f"wrote {PAGE}")
    return 0


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(required=True)

    command = commands.add_parser("measure", help="run the cases; exits with 1 if one fails")
    command.add_argument("file", type=Path, help="gets a line of JSON for each case")
    command.add_argument("--only", default="", metavar="TEXT", help="run only the cases with this in their name")
    command.add_argument("--library", type=Path, help="the librdt.so of a different build, to measure in place of ours")
    command.add_argument("--label", help="what the page calls this build; default: its commit, or the library's name")
    command.set_defaults(run=measure)

    for run, description in (
        (compare, f"name the cases that are over {100 * TOLERANCE:.0f} %% slower; exits with 1 if there are any"),
        (publish, "write the picture and the tables of the results page"),
    ):
        command = commands.add_parser(run.__name__, help=description)
        command.add_argument("baseline", type=Path, help="the results of an earlier build")
        command.add_argument("file", type=Path)
        command.set_defaults(run=run)
    return parser.parse_args()


if __name__ == "__main__":
    arguments = parse()
    try:
        sys.exit(arguments.run(arguments))
    except OSError as error:
        sys.exit(f"time_map.py: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
