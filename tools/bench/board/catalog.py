# SPDX-License-Identifier: MIT
"""The scoreboard's cases, and what their suites need."""

from typing import NamedTuple


class Suite(NamedTuple):
    script: str  # It is in tools/bench, and calls comparison.main.
    page: str  # It is in docs/benchmarks, and gives the method.
    modules: tuple[str, ...] = ()
    programs: tuple[str, ...] = ()
    files: tuple[str, ...] = ()  # These may contain environment variables.
    model: str = ""
    libraries: tuple[str, ...] = ()  # These are conditions for pkg-config.
    packages: tuple[str, ...] = ()  # These must be installed, but are not imported, which would start their telemetry.


class Case(NamedTuple):
    suite: Suite
    title: str
    expected_s: int  # The case takes about this long on two idle cores.


class Sweep(NamedTuple):
    """One case that is measured at several rates of packet loss."""

    prefix: str
    case: Case
    loss_percents: tuple[int, ...]

    def names(self) -> dict[int, str]:
        return {percent: f"{self.prefix}-{percent}" for percent in self.loss_percents}


_TRANSPORT = Suite("transport/headline.py", "transport.md", programs=("cc",))
_WITH_QUIC = _TRANSPORT._replace(libraries=("libngtcp2 >= 1.11", "libngtcp2_crypto_gnutls", "gnutls"))
_ALL_REDUCE = Suite("train/all_reduce_headline.py", "transport.md", ("torch",), ("mpirun", "tc", "chrt", "hostname"))
_MATRICES = Suite("matmul/headline.py", "matrices.md", ("dask.array", "faiss", "psutil", "scipy", "threadpoolctl"))
_SEARCHES = _MATRICES._replace(page="matrices.md", files=("$DATA/embeddings.npy",))
_MATRIX_NODES = _MATRICES._replace(
    modules=(*_MATRICES.modules, "distributed"),
    programs=("cc",),
    files=("$RIVALS/mpi/bin/mpirun", "$RIVALS/mpi/lib/libscalapack.so"),
)
_CALLS = Suite(
    "calls/headline.py", "calls.md", ("faiss", "psutil", "pyarrow", "safetensors", "sklearn"), ("ip", "unshare")
)
_AVERAGING = Suite("train/slow_headline.py", "training.md", ("torch",), files=("/usr/share/datasets/fashion-mnist",))
_LOSSY_ALL_REDUCE = Suite("train/lossy_headline.py", "transport.md", ("torch",), ("chrt",))
_LOSSY_TRAINING = _AVERAGING._replace(script="train/lossy_headline.py")
_MLP = Suite("nn/headline.py", "training.md", ("jax", "torch"), ("c++",), files=("/usr/share/datasets/fashion-mnist",))
_RESNET = Suite("nn/headline.py", "training.md", ("onnx", "torch"), packages=("onnxruntime", "openvino"))
_ELASTIC = Suite("train/elastic_headline.py", "pytorch.md", ("torchft",), files=("/usr/share/dictd/gcide.dict.dz",))
_FINETUNE = Suite(
    "finetune/headline.py",
    "pytorch.md",
    ("datasets", "peft", "psutil", "trl"),
    files=("$DATA/gsm8k.jsonl", "$DATA/banking77.csv"),
    model="HuggingFaceTB/SmolLM2-135M-Instruct",
)

# Results are compared by these names, so a case whose conditions change gets a new name.
TABLE = {
    "transfer-loss-20": Case(_TRANSPORT, "A transfer over gigabit with 20 % loss", 190),
    "transfer-loss-0": Case(_TRANSPORT, "A transfer over clean gigabit", 30),
    "loopback-key": Case(_TRANSPORT, "A transfer over loopback", 10),
    "encrypted-link": Case(_WITH_QUIC, "An encrypted transfer over gigabit with 1 % loss", 20),
    "varying-link-minute": Case(_WITH_QUIC, "A minute's transfer over a varying cellular link", 910),
    "request": Case(_WITH_QUIC, "A 70 kB request and reply at 80 ms, median", 55),
    "request-tail": Case(_WITH_QUIC, "A 70 kB request and reply with 1 % loss, 95th percentile", 95),
    "all-reduce": Case(_ALL_REDUCE, "An all-reduce over gigabit, with lossless packing", 65),
    "all-reduce-unlimited": Case(_ALL_REDUCE, "An all-reduce limited only by the CPU", 25),
    "all-reduce-loss-5": Case(_LOSSY_ALL_REDUCE, "A 100 kB all-reduce at 40 ms with 5 % loss, median", 90),
    "two-hosts-gloo": Case(_ALL_REDUCE, "An all-reduce on two hosts of four ranks, against Gloo", 80),
    "two-hosts-mpi": Case(_ALL_REDUCE, "An all-reduce on two hosts of four ranks, against Open MPI", 70),
    "product": Case(_MATRICES, "A matrix product on one core", 30),
    "product-nodes": Case(_MATRIX_NODES, "A matrix product on eight nodes", 130),
    "embeddings": Case(_SEARCHES, "The 10 nearest neighbours of every embedding", 130),
    "embeddings-pairs": Case(_SEARCHES, "All pairs of embeddings with a cosine of 0.9", 120),
    "embeddings-1000": Case(_SEARCHES, "The 1,000 nearest embeddings for queries", 30),
    "call-small-search": Case(_CALLS, "One query against a small array", 5),
    "call-save": Case(_CALLS, "Saving and loading a small model", 5),
    "call-parquet": Case(_CALLS, "A search of a Parquet file, with the command's start", 10),
    "call-3-values": Case(_CALLS, "The nearest neighbours of points with three values", 5),
    "mlp-step": Case(_MLP, "A training step of an MLP on one core", 60),
    "resnet50-image": Case(_RESNET, "One image through ResNet-50 on one core", 25),
    "averaging": Case(_AVERAGING, "Training on eight nodes at 100 Mbit/s, with train.strategy=auto", 170),
    "lossy-training": Case(
        _LOSSY_TRAINING, "Training a small MLP at 40 ms and 5 % loss, with cluster.use_all_nodes", 130
    ),
    "elastic": Case(_ELASTIC, "A small GPT on four Wi-Fi machines, with mode auto and no checkpoints", 290),
    "elastic-gain": Case(_ELASTIC, "A small GPT on eight Wi-Fi machines, with mode auto and no checkpoints", 120),
    "finetune": Case(_FINETUNE, "Fine-tuning with a long shared instruction on one core", 470),
    "finetune-two": Case(_FINETUNE, "Fine-tuning on worked answers on two machines", 340),
}
# Each of these is a panel of the chart of time against packet loss.
SWEEPS = (
    Sweep("transfer-loss", Case(_TRANSPORT, "A gigabyte over gigabit", 80), (0, 1, 5, 10, 20)),
    Sweep("all-reduce-loss", Case(_LOSSY_ALL_REDUCE, "An all-reduce of 100 kB at 40 ms", 80), (0, 1, 5, 10)),
)
CASES = {name: sweep.case for sweep in SWEEPS for name in sweep.names().values()} | TABLE
# The README repeats these cases. They must include losses.
HEADLINES = ("transfer-loss-20", "all-reduce-loss-5", "embeddings", "loopback-key", "all-reduce-unlimited")
