# SPDX-License-Identifier: MIT
"""One measurement of nn, of PyTorch or of a cluster of one node, as a dictionary."""
import dataclasses
import functools
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

import training
import workloads

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
BIN = ROOT / "build/bin"
DATA = "/usr/share/datasets/fashion-mnist"
EXAMPLE_STEPS = {"mlp": (10, 80), "lenet": (10, 50), "cnn": (3, 6), "wide": (2, 6),  # warm-up, timed
                 "resnet18": (1, 2), "resnet50": (1, 1)}
EXAMPLES = {"mlp512": "fashion-mlp.json", "udp200": "mlp-200x3.json"}


@dataclasses.dataclass(frozen=True)
class Job:
    who: str  # nn, torch or cluster
    task: str  # train, infer or example
    model: str
    batch: int
    opt: str = "sgd"
    leaf: int = 0  # of nn; 0: the batch, shared by the threads
    threads: int = 1
    avx2: bool = False  # limit an example to it
    variant: str = ""  # of an example: "fast" for nn, "compile" or "bfloat16" for torch

    def common(self, secs):
        return [self.task, "--model", self.model, "--batch", str(self.batch), "--opt", self.opt,
                "--secs", str(secs), "--data", DATA]


def output(command, environment):
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=300)
    if done.returncode != 0:
        sys.exit(f"bench: {' '.join(map(str, command))}: {done.stderr.strip()}")
    return json.loads(done.stdout.strip().splitlines()[-1])


def torch_blas(python):
    config = output([python, "-c", "import json, torch; print(json.dumps(torch.__config__.show()))"], os.environ)
    found = re.search(r"BLAS_INFO=(\w+)", config)
    return found[1] if found else "unknown"


@functools.cache
def torch_server(python, cpu, avx2, compiles):
    """It ends when this process closes its input."""
    environment = training.TORCH_ENVIRONMENT | {"GLIBC_TUNABLES": "glibc.malloc.hugetlb=1"}
    # conda-forge's PyTorch does not link its generated code with SLEEF, and then silently generates scalar loops.
    sleef = os.path.join(os.path.dirname(shutil.which(python)), "../lib/libsleef.so.3")
    if compiles and os.path.exists(sleef):
        environment["LD_PRELOAD"] = sleef
    return subprocess.Popen(["taskset", "-c", str(cpu), python, "-B", HERE / "torch_server.py",
                             *(["--compile"] if compiles else [])], text=True,
                            env=environment | (workloads.AVX2 if avx2 else {}),
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE)


def ask_torch(server, *words):
    print(json.dumps(list(map(str, words))), file=server.stdin, flush=True)
    result, memory = server.stdout.readline(), server.stdout.readline()
    if not memory:
        sys.exit(f"bench: PyTorch failed on {' '.join(map(str, words))}")
    return json.loads(result) | json.loads(memory)


def train_example(job, server, pin):
    warmup, steps = EXAMPLE_STEPS[job.model]
    with tempfile.TemporaryDirectory() as directory:
        config = workloads.write_config(pathlib.Path(directory), job.model, job.batch, warmup + steps,
                                        job.variant == "fast")
        if server:
            return ask_torch(server, "example", job.model, config, warmup, job.variant)
        run = config.with_name("run")
        command = [BIN / "gradwire-coordinator", "train", config, "--standalone", "0", "--threads", str(job.threads),
                   "--out", run, *(["--set", f"train.leaf={job.leaf}"] if job.leaf else [])]
        with subprocess.Popen(pin + command, env=os.environ | (workloads.AVX2 if job.avx2 else {}), text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
            log = process.stdout.read()
            _, status, usage = os.wait4(process.pid, 0)
        if status:
            sys.exit(f"bench: {job.model}: {log.strip()}")
        return {"sps": training.samples_per_second(run, warmup), "peak_mib": usage.ru_maxrss / 1024}


def measure(job, python, cpu, secs):
    pin = ["taskset", "-c", str(cpu)] if job.threads == 1 else []
    server = torch_server(python, cpu, job.avx2, job.variant == "compile") if job.who == "torch" else None
    if job.task == "example":
        return train_example(job, server, pin)
    if server:
        return ask_torch(server, HERE / "torch_peer.py", *job.common(secs))
    if job.who == "cluster":
        return train_cluster(job)
    return output(pin + [BIN / "nn-bench", *job.common(secs), "--leaf", str(job.leaf),
                         "--threads", str(job.threads)], dict(os.environ))


def train_cluster(job):
    """An epoch of the same network by one node and its coordinator, on Fashion-MNIST."""
    sets = {"train.epochs": 1, "train.batch": job.batch, "train.leaf": job.leaf or job.batch,
            "data.train.images": f"{DATA}/train-images-idx3-ubyte.gz",
            "data.train.labels": f"{DATA}/train-labels-idx1-ubyte.gz",
            "data.test.images": f"{DATA}/t10k-images-idx3-ubyte.gz",
            "data.test.labels": f"{DATA}/t10k-labels-idx1-ubyte.gz"}
    with tempfile.TemporaryDirectory() as directory:
        command = [BIN / "gradwire-coordinator", "train", ROOT / "examples" / EXAMPLES[job.model],
                   "--standalone", "1", "--json", "--out", f"{directory}/run"]
        for key, value in sets.items():
            command += ["--set", f"{key}={value}"]
        return {"sps": output(command, dict(os.environ))["samples_per_s"]}
