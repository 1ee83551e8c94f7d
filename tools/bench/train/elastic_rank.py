# SPDX-License-Identifier: MIT
"""One machine of the elastic benchmark: elastic_rank.py RUN_AS_JSON RANK DIRECTORY

Rank 0 copies its weights at intervals, evaluates them after the run, and prints the losses as JSON.
"""

import contextlib
import json
import sys
import time
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any

import torch
from elastic_runs import Run
from elastic_tasks import TASKS, Task
from torch import Tensor, nn
from torch import distributed as dist
from torch.distributed.algorithms.ddp_comm_hooks import default_hooks
from torch.distributed.algorithms.model_averaging import averagers

POINTS = 20


class Machine:
    def __init__(self, run: Run, rank: int, directory: Path) -> None:
        self.run, self.rank, self.directory = run, rank, directory
        self.task: Task = TASKS[run.task](run.samples)
        self.scheduler = self.task.warm_up(run.batch)
        self.trained = [tensor for tensor in self.task.model.parameters() if tensor.requires_grad]
        self.copies: list[tuple[float, list[Tensor]]] = []
        self.start = time.perf_counter()
        self.step_times: list[tuple[float, int]] = []

    def backward(self, model: nn.Module, batch: Tensor) -> Tensor:
        """A slow machine pauses in proportion to its CPU time."""
        before = time.thread_time()
        loss: Tensor = model(batch)
        loss.backward()
        if self.run.speeds[self.rank] < 1:
            time.sleep((time.thread_time() - before) * (1 / self.run.speeds[self.rank] - 1))
        return loss

    def note(self, samples: int, is_final: bool = False) -> None:
        self.step_times.append((time.perf_counter() - self.start, samples))
        if self.rank == 0 and (
            is_final or (len(self.copies) + 1) * self.run.samples <= POINTS * samples < POINTS * self.run.samples
        ):
            self.copies.append((self.step_times[-1][0], [parameter.detach().clone() for parameter in self.trained]))

    def loop(self, model: nn.Module, after_step: Callable[[], Any] = lambda: None) -> None:
        self.start = time.perf_counter()
        for step, batch in enumerate(self.task.train.split(self.run.batch), 1):
            self.task.optimizer.zero_grad()
            self.backward(model, batch[self.rank :: len(self.run.speeds)])
            self.task.optimizer.step()
            self.scheduler.step()
            after_step()
            self.note(step * self.run.batch)
        self.note(self.run.samples, is_final=True)

    def curve(self) -> list[tuple[float, float]]:
        points = []
        with torch.no_grad():
            for seconds, values in self.copies:
                torch._foreach_copy_(tuple(self.trained), values)
                points.append((round(seconds, 2), round(self.task.model(self.task.held_out).item(), 4)))
        return points


def join_gloo(machine: Machine) -> None:
    dist.init_process_group(
        "gloo", init_method=f"file://{machine.directory}/store", rank=machine.rank, world_size=len(machine.run.speeds)
    )
    dist.barrier()


def alone(machine: Machine) -> None:
    machine.loop(machine.task.model)


def ddp(machine: Machine) -> None:
    join_gloo(machine)
    model = nn.parallel.DistributedDataParallel(machine.task.model, gradient_as_bucket_view=True, bucket_cap_mb=1)
    model.register_comm_hook(None, default_hooks.fp16_compress_hook)
    machine.loop(model)


def post_local(machine: Machine) -> None:
    """What PostLocalSGDOptimizer does after its warm-up, but timed so that the last step averages."""
    join_gloo(machine)
    averager = averagers.PeriodicModelAverager(int(machine.run.setting), warmup_steps=int(machine.run.setting) - 1)
    machine.loop(machine.task.model, lambda: averager.average_parameters(machine.trained))


def torchft_local(machine: Machine) -> None:
    import torchft
    from torchft import coordination, local_sgd

    size, model = len(machine.run.speeds), machine.task.model
    with contextlib.ExitStack() as cleanup:
        if machine.rank == 0:
            cleanup.callback(coordination.LighthouseServer("10.77.0.1:29510", min_replicas=size).shutdown)
        store = dist.TCPStore("127.0.0.1", 0, is_master=True, wait_for_workers=False)
        manager = torchft.Manager(
            torchft.ProcessGroupGloo(timedelta(seconds=60)),
            model.load_state_dict,
            model.state_dict,
            size,
            use_async_quorum=False,
            rank=0,
            world_size=1,
            store_addr=f"10.77.0.{machine.rank + 1}",
            store_port=store.port,
            lighthouse_addr="http://10.77.0.1:29510",
            replica_id=f"m{machine.rank}",
            hostname=f"10.77.0.{machine.rank + 1}",
            init_sync=False,
        )
        cleanup.callback(manager.shutdown, wait=False)
        manager.start_quorum()  # connects, before the clock starts
        manager.should_commit()
        with local_sgd.LocalSGD(manager, model, machine.task.optimizer, int(machine.run.setting)):
            machine.loop(model)
        if manager.current_step() != 1 + machine.run.samples // machine.run.batch // int(machine.run.setting):
            sys.exit(f"torchft committed only {manager.current_step()} rounds")


def elastic(machine: Machine) -> None:
    from gradwire.torch import Elastic

    run, task = machine.run, machine.task
    micro_batch = 2 if min(run.speeds) < 1 else run.batch // len(run.speeds)
    with Elastic(task.model, task.optimizer, scheduler=machine.scheduler, mode=run.setting, checkpoint=False) as group:
        machine.start = time.perf_counter()
        (machine.directory / f"started-{machine.rank}").touch()
        for batch in group.batches(task.train, batch=run.batch, micro_batch=micro_batch):
            group.step(machine.backward(task.model, batch))
            machine.note(group.steps * run.batch)
        machine.note(run.samples, is_final=True)


def main() -> None:
    run, rank = Run(**json.loads(sys.argv[1])), int(sys.argv[2])
    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    torch.manual_seed(run.seed)
    machine = Machine(run, rank, Path(sys.argv[3]))
    {"alone": alone, "ddp": ddp, "post-local": post_local, "torchft": torchft_local, "elastic": elastic}[run.side](
        machine
    )
    if rank == 0:
        times = [0.0, *(seconds for seconds, _ in machine.step_times)]
        pause = max(later - earlier for earlier, later in zip(times[1:], times[2:], strict=False))
        print(json.dumps({"curve": machine.curve(), "longest_pause": round(pause, 2), "torch": torch.__version__}))


if __name__ == "__main__":
    main()
