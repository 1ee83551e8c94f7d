# SPDX-License-Identifier: MIT
"""One rank of the benchmark of split models: split_rank.py RUN_AS_JSON RANK DIRECTORY

Writes what it measured to DIRECTORY/RANK.json.
"""

import ctypes
import gc
import json
import os
import resource
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import peft
import torch
import transformers
from elastic_tasks import read_text
from gradwire import InputError
from gradwire.torch import Split
from split_runs import GPT2, Run
from torch import Tensor
from torch import distributed as dist
from torch.distributed import fsdp
from torch.nn import functional

HELD_OUT, RATE, RANDOM_TOKENS = 32, 1e-3, 256
INTO_STEP_S = 0.2  # when the failure happens


def status_bytes(field: str) -> int:
    lines = Path("/proc/self/status").read_text().splitlines()
    return 1024 * next(int(line.split()[1]) for line in lines if line.startswith(f"{field}:"))


def sent_bytes() -> int:
    lines = Path("/proc/net/dev").read_text().splitlines()
    return sum(int(line.partition(":")[2].split()[8]) for line in lines if line.strip().startswith("link0:"))


class Rank:
    def __init__(self, run: Run, rank: int, directory: Path) -> None:
        self.run, self.rank, self.directory = run, rank, directory
        self.result: dict[str, Any] = {}
        if run.model == GPT2:
            text = read_text(200_000)[100_000:].decode("latin-1")
            tokens = torch.tensor(transformers.AutoTokenizer.from_pretrained(GPT2)(text, verbose=False)["input_ids"])
        else:
            tokens = torch.randint(RANDOM_TOKENS, ((HELD_OUT + run.steps * run.batch) * run.context + 1,))
        windows = tokens.unfold(0, run.context + 1, run.context)
        windows = windows[torch.randperm(len(windows))]
        self.held_out, self.train = windows[:HELD_OUT], windows[HELD_OUT:][: run.steps * run.batch]
        self.lora = peft.LoraConfig(task_type="CAUSAL_LM", r=8, lora_alpha=16, target_modules="all-linear")
        self.model_class = transformers.GPT2LMHeadModel if run.model == GPT2 else transformers.LlamaForCausalLM

    def measure(self, steps: Iterator[float]) -> None:
        self.result["first_loss"] = round(next(steps), 4)
        start, sent, count = time.perf_counter(), sent_bytes(), self.run.steps - 1
        for _ in range(count):
            next(steps)
        seconds = time.perf_counter() - start
        self.result["tokens_per_s"] = round(count * self.run.batch * self.run.context / seconds, 1)
        self.result["sent_per_step"] = (sent_bytes() - sent) // max(count, 1)
        next(steps, None)

    def recover(self, split: Split, steps: Iterator[float]) -> None:
        """The namespaces share the monotonic clock. A checkpoint precedes the step, so no other is repeated."""
        next(steps)
        split.checkpoint()
        failed = self.directory / "failed"
        if self.rank == self.run.ranks - 1:
            time.sleep(INTO_STEP_S)
            if self.run.failure == "silence":
                subprocess.run(["ip", "link", "set", "link0", "down"], check=True)
            failed.write_text(str(time.monotonic()))
            os.kill(os.getpid(), signal.SIGKILL)
        next(steps)
        recovered = time.monotonic()
        next(steps)
        self.result.update(recovery_s=round(recovered - float(failed.read_text()), 2),
                           step_s=round(time.monotonic() - recovered, 2))
        next(steps, None)

    def load(self) -> Any:
        """With the fused GELU that Split uses too."""
        options = {"activation_function": "gelu_pytorch_tanh"} if self.run.model == GPT2 else {}
        model = self.model_class.from_pretrained(self.run.model, dtype=torch.float32, **options)
        return peft.get_peft_model(model, self.lora).train()

    def loop(self, model: Any) -> Iterator[float]:
        optimizer = torch.optim.AdamW([tensor for tensor in model.parameters() if tensor.requires_grad], RATE)
        for batch in self.train.split(self.run.batch):
            optimizer.zero_grad()
            parts: tuple[Tensor, ...] = batch[self.rank :: self.run.ranks].split(self.run.micro_batch)
            for part in parts:
                logits = model(input_ids=part[:, :-1], use_cache=False).logits
                loss = functional.cross_entropy(logits.flatten(0, 1), part[:, 1:].flatten())
                (loss / len(parts)).backward()
            optimizer.step()
            yield loss.item()

    def plain(self) -> None:
        self.measure(self.loop(self.load()))

    def fsdp(self) -> None:
        dist.init_process_group("gloo")
        model, mesh = self.load(), dist.init_device_mesh("cpu", (self.run.ranks,))
        for module in [*model.base_model.model.transformer.h, model]:
            fsdp.fully_shard(module, mesh=mesh, reshard_after_forward=self.run.reshards)
        gc.collect()
        ctypes.CDLL(None).malloc_trim(0)
        Path("/proc/self/clear_refs").write_text("5")  # the peak leaves out loading the whole model
        self.measure(self.loop(model))
        dist.destroy_process_group()

    def split(self) -> None:
        run = self.run
        checkpoint = self.directory / f"checkpoint-{self.rank}" if run.failure else False
        with Split(run.model, lora=self.lora, codec=run.codec, checkpoint=checkpoint, frozen_dtype=run.frozen_dtype,
                   memory=run.memory_mib << 20 or None) as split:
            steps = split.train(
                self.train,
                batch=run.batch,
                micro_batch=run.micro_batch,
                shuffle=False,
                optimizer=lambda parameters: torch.optim.AdamW(parameters, RATE),
            )
            if run.failure:
                self.recover(split, steps)
            else:
                self.measure(steps)
            if run.evaluates:
                self.result["loss"] = round(split.evaluate(self.held_out), 4)


def main() -> None:
    run, number, directory = Run(**json.loads(sys.argv[1])), int(sys.argv[2]), Path(sys.argv[3])
    if run.ranks > 1:
        os.environ.update(RANK=str(number), WORLD_SIZE=str(run.ranks), MASTER_ADDR="10.77.0.1", MASTER_PORT="29500")
    if run.failure and number == run.ranks - 1 and (child := os.fork()):  # so that the kill is no failed run
        (directory / f"{number}.json").write_text("{}")
        sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) != -signal.SIGKILL)
    if run.failure == "silence":
        os.environ["GRADWIRE_DEAD_MS"] = "2500"
    torch.set_num_threads(1)
    torch.manual_seed(0)
    rank = Rank(run, number, directory)
    libraries = status_bytes("VmRSS")
    if run.limit_mib:
        limit = status_bytes("VmData") + (run.limit_mib << 20)
        resource.setrlimit(resource.RLIMIT_DATA, (limit, limit))
    try:
        getattr(rank, run.side)()
    except (MemoryError, RuntimeError, OSError, InputError) as error:
        is_short = isinstance(error, MemoryError) or "allocate memory" in str(error) or "does not fit" in str(error)
        if not (run.limit_mib and is_short):
            raise
        rank.result["is_out_of_memory"] = True
    rank.result.update(peak=status_bytes("VmHWM"), libraries=libraries)
    (directory / f"{number}.json").write_text(json.dumps(rank.result))


if __name__ == "__main__":
    main()
