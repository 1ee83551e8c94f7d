# SPDX-License-Identifier: MIT
"""What does make_elastic cost a Trainer that is alone, and what does a second machine on `wifi` gain?

  PYTHON_WITH_TRANSFORMERS tools/bench/train/trainer.py [--mode MODE]

Trains LoRA on distilgpt2, with one thread for each machine, for about 4 minutes. Needs a release build (in build, or
$GRADWIRE_BUILD), Debian's dict-gcide, root, iproute2 and an idle machine.

Alone, the plain trainer and make_elastic share one core and take turns step by step, so that noise slows both alike.
Two members train 30% more steps. The main member's adapter is copied after each step or round and evaluated
afterwards; the time at which it had the plain trainer's last loss is interpolated between two copies.
"""

import argparse
import json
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

TIMEOUT_S = 3600
MACHINES = 2
STEPS_MAX = 400  # the text has samples for so many


def rank(directory: Path, steps: int, *arguments: str) -> launch.Command:
    return [sys.executable, Path(__file__).resolve().with_name("trainer_rank.py"), directory, str(steps), *arguments]


def read(directory: Path, *names: str) -> records.Record:
    return {name: json.loads((directory / f"{name}.json").read_text()) for name in names}


def measure(steps: int, mode: str, directory: Path) -> records.Record:
    environment = launch.torch_environment()
    environment.pop("GRADWIRE_JOIN", None)
    coordinator = network.program("gradwire-coordinator")
    launch.run_together([rank(directory, steps)], directory, environment, TIMEOUT_S)
    alone = read(directory, "stock", "elastic")
    environment["HF_HUB_OFFLINE"] = "1"  # the model is in the cache now, and the emulated machines reach no hub
    with launch.torch_network("wifi", MACHINES, 1, directory) as net:
        address, target = f"{net.address(0)}:7171", str(alone["stock"]["loss"])
        commands = [[*net.node(node), *rank(directory, steps, target, mode)] for node in range(MACHINES)]
        commands.append([*net.node(0), coordinator, "group", "--listen", address, "--nodes", str(MACHINES),
                         "--out", directory / "run"])
        launch.run_together(commands, directory, environment | {"GRADWIRE_JOIN": address}, TIMEOUT_S,
                            waits_for_all=True)
    return {"steps": steps, "mode": mode, **alone, **read(directory, "group")}


def row(title: str, stock_s: float, elastic_s: float | None) -> tables.Row:
    cells: tables.Row = {"Case": title, "Trainer, alone": f"{stock_s:.2f}"}
    if elastic_s is None:
        return cells | {"make_elastic": "not reached"}
    return cells | {"make_elastic": f"{elastic_s:.2f}", "Speed": f"{stock_s / elastic_s:.3f}x"}


def show(result: records.Record) -> None:
    steps, stock, elastic, group = (result[key] for key in ("steps", "stock", "elastic", "group"))
    reached = group["reached"]
    rows = [row(f"Alone, {steps} steps", stock["steps_s"], elastic["steps_s"]),
            row("Alone, all of `train()`", stock["train_s"], elastic["train_s"]),
            row("Two machines on `wifi`, as many samples", stock["steps_s"], group["steps_s"] * steps / group["steps"]),
            row("Two machines on `wifi`, to the same loss", stock["steps_s"], reached and reached["seconds"])]
    tables.show("Seconds", rows)
    needed = f"{reached['step']:.1f}" if reached else f"over {group['steps']}"
    tables.show("Evaluation loss", [{"Trainer": f"{stock['loss']:.4f}", "make_elastic, alone": f"{elastic['loss']:.4f}",
                                     "Steps of two machines to the Trainer's": needed}])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--steps", type=int, default=32, metavar="N", help="of the plain trainer, at 8 samples (32)")
    parser.add_argument("--mode", choices=("auto", "sync", "local"), default="auto", help="of the two machines (auto)")
    options = parser.parse_args()
    if not 1 <= options.steps <= STEPS_MAX:
        parser.error(f"--steps is {options.steps}; expected 1 to {STEPS_MAX}")
    try:
        with tempfile.TemporaryDirectory() as directory:
            result = measure(options.steps, options.mode, Path(directory))
    except (launch.RunFailed, network.Failure) as error:
        print(error, file=sys.stderr)
        return 1
    show(result)
    return 0


if __name__ == "__main__":
    sys.exit(main())
