# SPDX-License-Identifier: MIT
"""Where each public call and command is raced. tests/checks/call_catalog.py checks that none is missing.

A command is written as `gradwire NAME`, and a call without the package's name. A star stands for any text.
"""

from typing import NamedTuple


class Group(NamedTuple):
    module: str  # Its CASES has the group's cases.
    calls: tuple[str, ...]


RACED = {
    "matmul": Group("arrays", ("matmul",)),
    "average": Group("arrays", ("average",)),
    "nearest": Group("arrays", ("nearest",)),
    "cluster": Group(
        "service", ("Cluster.matmul", "Cluster.matmul_async", "Cluster.add", "Cluster.sub", "Cluster.average")
    ),
    "cached": Group("service", ("Cluster.cache", "Cluster.nearest", "Cached.dot", "Cached.matvec", "Cached.release")),
    "write": Group("files", ("gradwire matmul", "gradwire nearest")),
    "corpus": Group("files", ("gradwire nearest",)),
    "init": Group("inspection", ("gradwire init",)),
    "images": Group("images", ("gradwire train",)),
    "fit": Group("estimators", ("sklearn.Classifier.fit", "sklearn.Regressor.fit")),
    "predict": Group("estimators", ("sklearn.Classifier.predict", "sklearn.Regressor.predict")),
    "graph": Group("estimators", ("sklearn.KNeighborsTransformer.*",)),
    "model": Group("models", ("Model.predict*", "Model.evaluate", "Model.save", "Model.load", "Model.state_dict")),
    "apply": Group("models", ("gradwire predict", "gradwire eval")),
    "serve": Group("models", ("gradwire serve",)),
    "elastic": Group("elastic_alone", ("Elastic.batches", "Elastic.step")),
    "group": Group(
        "ranks",
        (
            "Group.all_*",
            "Group.reduce*",
            "Group.broadcast",
            "Group.barrier",
            "Group.send",
            "Group.receive",
            "Group.average",
        ),
    ),
    "asyncio": Group("messages", ("rdt.Endpoint.send_async", "rdt.Endpoint.receive_async")),
    "blocking": Group(
        "messages",
        (
            "rdt.Endpoint.send",
            "rdt.Endpoint.receive",
            "rdt.Endpoint.connect",
            "rdt.Endpoint.close",
            "rdt.Listener.accept",
        ),
    ),
}

# These races need emulated machines, large models or further frameworks.
ELSEWHERE = {
    "nn/run": ("gradwire train", "Model.fit", "Model.start", "Run.wait"),
    "nn/layer_peers.py": ("layers.*",),
    "train/run": ("gradwire train",),
    "train/elastic.py": ("torch.Elastic.batches", "torch.Elastic.step"),
    "train/backend.py": ("torch.ProcessGroup.allreduce",),
    "train/split.py": ("torch.Split.train",),
    "train/trainer.py": ("transformers.make_elastic",),
    "matmul/numpy_elastic.py": ("Elastic.batches", "Elastic.step"),
    "matmul/race.py": ("gradwire matmul", "gradwire serve", "Cluster.matmul"),
    "finetune/race.py": ("gradwire finetune",),
    "finetune/eval_speed.py": ("gradwire eval",),
    "join/run": ("gradwire run", "gradwire join"),
}

NOT_RACED = {
    "They are other forms of a raced call.": (
        "Cached.matmat",
        "Cached.rmat*",
        "Cached.transpose",
        "Cluster.add_async",
        "Cluster.sub_async",
        "Cluster.average_async",
        "Cluster.nearest_async",
        "Elastic.epochs",
        "torch.Elastic.epochs",
        "Model.load_weights",
        "Model.resume",
        "gradwire resume",
        "gradwire launch",
        "Request.wait",
        "Request.done",
        "rdt.Endpoint.connect_async",
        "rdt.Endpoint.close_async",
        "rdt.Listener.accept_async",
        "sklearn.Classifier.predict_proba",
        "sklearn.*.save",
    ),
    "They have no peer, because they start, watch or end Gradwire's own processes, or read its own files.": (
        "Cluster.start",
        "Cluster.close",
        "Group.connect",
        "Group.close",
        "Run.done",
        "Run.stop",
        "rdt.Endpoint.abort",
        "rdt.Listener.close",
        "gradwire check",
        "gradwire clean",
        "gradwire describe",
        "gradwire drain",
        "gradwire explain",
        "gradwire export",
        "gradwire group",
        "gradwire hash",
        "gradwire report",
        "gradwire status",
        "gradwire stop",
        "gradwire top",
        "gradwire verify",
    ),
    "They do no work that grows with the data.": (
        "Cluster.empty",
        "Nodes.arguments",
        "Model.plan",
        "gradwire plan",
        "gradwire keygen",
        "*Elastic.every",
        "*Elastic.keep_checkpoint",
        "*Elastic.stop",
        "torch.Elastic.announce_backward",
        "rdt.*.fileno",
        "rdt.Endpoint.borrowed",
        "rdt.Endpoint.stats",
        "rdt.Interrupt.set",
        "torch.split.*",
        "torch.Split.check_save",
        "torch.ProcessGroup.get*",
        "torch.ProcessGroup.set*",
        "torch.ProcessGroup.device_types",
        "torch.ProcessGroup.abort",
        "torch.ProcessGroup.shutdown",
        "torch.ProcessGroup.reconfigure",
    ),
    "They use the collectives that the group `group` races, but have no race of their own.": (
        "torch.DiLoCo.*",
        "torch.ProcessGroup.all*gather*",
        "torch.ProcessGroup.all*to*",
        "torch.ProcessGroup.allreduce_*",
        "torch.ProcessGroup.barrier",
        "torch.ProcessGroup.broadcast",
        "torch.ProcessGroup.gather*",
        "torch.ProcessGroup.recv*",
        "torch.ProcessGroup.reduce*",
        "torch.ProcessGroup.scatter",
        "torch.ProcessGroup.send",
    ),
    "Most of their work is done by PyTorch, transformers or PEFT, which would also be the peer.": (
        "gradwire chat",
        "gradwire merge",
        "torch.Split.checkpoint",
        "torch.Split.evaluate",
        "torch.Split.generate",
        "torch.Split.save",
        "torch.Split.state_dict",
    ),
}
