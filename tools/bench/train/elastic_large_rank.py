# SPDX-License-Identifier: MIT
"""One process of the benchmark: elastic_large_rank.py CASE_AS_JSON ROLE DIRECTORY [ADDRESS ...]

ROLE is plain, first or second. The results go to ROLE.json in DIRECTORY. A case of one process takes a coordinator's
address for each turn.
"""

import json
import os
import re
import sys
import time
import zlib
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import torch
from elastic_large_runs import Case
from gradwire.torch import Elastic
from torch import Tensor, nn
from torch.nn import functional

Result = dict[str, Any]
TEXT = Path(__file__).resolve().parents[3] / "docs/guide"
BYTES, HEAD, HELD_OUT = 256, 64, 8
LEARNING_RATE = 3e-5
PLAIN_STEPS = 2  # the peak comes once the optimizer has its state
ENDLESS_STEPS = 100_000


def resident_bytes(field: str) -> int:
    found = re.search(rf"{field}:\s*(\d+) kB", Path("/proc/self/status").read_text())
    assert found
    return 1024 * int(found[1])


class Transformer(nn.Module):
    def __init__(self, case: Case) -> None:
        super().__init__()
        width, dtype = case.width, getattr(torch, case.dtype)
        self.embedding = nn.Embedding(BYTES, width, dtype=dtype)
        self.position = nn.Parameter(0.02 * torch.randn(case.length, width, dtype=dtype))
        self.layers = nn.ModuleList(
            nn.TransformerEncoderLayer(width, width // HEAD, 4 * width, 0, batch_first=True, norm_first=True,
                                       dtype=dtype)
            for _ in range(case.layers))
        self.head = nn.Sequential(nn.LayerNorm(width, dtype=dtype), nn.Linear(width, BYTES, dtype=dtype))

    def forward(self, windows: Tensor) -> Tensor:
        x = self.embedding(windows[:, :-1]) + self.position
        mask = nn.Transformer.generate_square_subsequent_mask(x.shape[1], dtype=x.dtype)
        for layer in self.layers:
            x = layer(x, mask, is_causal=True)
        return functional.cross_entropy(self.head(x).flatten(0, 1).float(), windows[:, 1:].flatten())


class Training:
    def __init__(self, case: Case) -> None:
        text = bytearray(b"".join(page.read_bytes() for page in sorted(TEXT.glob("*.md"))))
        windows = torch.frombuffer(text, dtype=torch.uint8).long().unfold(0, case.length + 1, case.length)
        windows = windows[torch.randperm(len(windows))]
        self.case, self.held_out, self.data = case, windows[:HELD_OUT], windows[HELD_OUT:]
        self.model = Transformer(case)
        self.optimizer = torch.optim.AdamW(self.model.parameters(), LEARNING_RATE, fused=True)
        self.parameters = sum(parameter.numel() for parameter in self.model.parameters())

    @torch.no_grad()
    def loss(self) -> float:
        return round(float(self.model(self.held_out)), 3)

    def weights_hash(self) -> int:
        total = 0
        for parameter in self.model.parameters():
            total = zlib.crc32(parameter.detach().view(torch.uint8).numpy().data, total)
        return total

    def plain_steps(self, steps: int) -> list[float]:
        """Returns when each ended."""
        ends = []
        for batch in self.data.split(self.case.batch)[:steps]:
            for part in batch.split(self.case.micro_batch):
                (self.model(part) * (len(part) / len(batch))).backward()
            self.optimizer.step()
            self.optimizer.zero_grad()
            ends.append(time.perf_counter())
        return ends

    def elastic_steps(self, steps: int, **options: Any) -> list[float]:
        ends = []
        with Elastic(self.model, self.optimizer, **options) as run:
            for part in run.batches(self.data, batch=self.case.batch, micro_batch=self.case.micro_batch, steps=steps):
                (loss := self.model(part)).backward()
                if run.step(loss):
                    ends.append(time.perf_counter())
        return ends


def alone(case: Case, _role: str) -> Result:
    training = Training(case)
    training.plain_steps(PLAIN_STEPS)
    addresses = sys.argv[4:]
    sides: list[tuple[str, Callable[[int], list[float]]]] = [
        ("plain_s", training.plain_steps), ("auto_s", training.elastic_steps),
        ("group_s", lambda steps: training.elastic_steps(steps, join=addresses.pop())),
        ("sync_s", lambda steps: training.elastic_steps(steps, mode="sync"))]
    result: Result = {"parameters": training.parameters, **{name: [] for name, _ in sides}}
    for _ in range(case.rounds):
        for name, train in sides:
            ends = train(case.steps)
            result[name].append((ends[-1] - ends[0]) / (len(ends) - 1))
        sides.reverse()
    return result


def join(case: Case, role: str) -> Result:
    training, signal = Training(case), Path("may-join")
    result: Result = {"parameters": training.parameters}
    if role == "plain":
        training.plain_steps(PLAIN_STEPS)
        return result
    if role == "first":
        result["loss_before"] = training.loss()
    while role == "second" and not signal.exists():
        time.sleep(0.05)
    start, own_steps = time.perf_counter(), 0
    with Elastic(training.model, training.optimizer, mode=case.mode, name=role, checkpoint=False) as run:
        for part in run.batches(training.data, batch=case.batch, micro_batch=case.micro_batch, steps=ENDLESS_STEPS):
            result.setdefault("catch_up_s", time.perf_counter() - start)
            (loss := training.model(part)).backward()
            own_steps += run.step(loss)
            if own_steps >= case.steps and role == "second":
                run.stop()
            elif own_steps >= case.steps and not signal.exists():
                result["loss_at_join"] = training.loss()
                signal.touch()
    return result | {"seconds": time.perf_counter() - start, "own_steps": own_steps, "loss_after": training.loss(),
                     "weights_hash": training.weights_hash()}


class FirstRows(torch.optim.Optimizer):
    """Takes almost no time, as on a GPU."""

    def __init__(self, parameters: Iterable[Tensor]) -> None:
        super().__init__(parameters, {"lr": 1e-3})

    @torch.no_grad()
    def step(self, closure: Any = None) -> Any:
        for group in self.param_groups:
            for parameter in group["params"]:
                parameter[0].sub_(parameter.grad[0], alpha=group["lr"])


def race(case: Case, role: str) -> Result:
    gradient, before = torch.randn(case.length, case.width), resident_bytes("VmRSS")
    model = nn.ParameterList(gradient.clone() for _ in range(case.layers))
    optimizer = FirstRows(model.parameters())
    with Elastic(model, optimizer, mode=case.mode, name=role, checkpoint=False) as run:
        start = time.perf_counter()
        for part in run.batches(torch.arange(case.steps * case.batch), batch=case.batch, micro_batch=case.micro_batch):
            end = time.perf_counter() + case.step_s * len(part) / case.batch
            for parameter in model:
                parameter.grad = gradient.clone()
            time.sleep(max(0, end - time.perf_counter()))
            run.step()
        mode = run.mode
    return {"parameters": gradient.numel() * case.layers, "seconds": time.perf_counter() - start, "mode": mode,
            "times": run.times._asdict(), "before_bytes": before}


def main() -> None:
    case, role = Case(**json.loads(sys.argv[1])), sys.argv[2]
    os.chdir(sys.argv[3])
    Path("/proc/self/oom_score_adj").write_text("1000")  # if memory runs out, this process ends and no other
    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    torch.manual_seed(0)
    torch.optim.SGD([torch.zeros(1)]).step()  # so that its imports do not count as the model's memory
    result = {"alone": alone, "join": join, "race": race}[case.kind](case, role)
    result |= {"peak_bytes": resident_bytes("VmHWM"), "torch": torch.__version__}
    Path(f"{role}.json").write_text(json.dumps(result))


if __name__ == "__main__":
    main()
