# SPDX-License-Identifier: MIT
"""flower_peer.py CONFIG SHARDS: train a federated configuration with Flower and PyTorch.

CONFIG is JSON text. Prints the seconds of each round, the test accuracy and the versions.
A round has Gradwire's parts and steps, and each part is a round of Flower.
Flower's own runtimes poll for messages, which would dominate a round, so pipes carry them instead.
"""
import json
import multiprocessing
import os
import sys
import time
from collections.abc import Iterable
from multiprocessing.connection import Connection
from pathlib import Path
from types import SimpleNamespace
from typing import Any

os.environ |= {"FLWR_TELEMETRY_ENABLED": "0", "FLWR_DISABLE_UPDATE_CHECK": "1", "FLWR_LOG_LEVEL": "ERROR"}
sys.dont_write_bytecode = True
sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "common"))
import flwr  # noqa: E402
import numpy  # noqa: E402
import torch  # noqa: E402
import torch_train  # noqa: E402
from flwr import client, common, server  # noqa: E402

Arrays = list[numpy.ndarray]


def new_context(node: int) -> common.Context:
    return common.Context(run_id=0, node_id=node, node_config={}, state=common.RecordDict(), run_config={})


def weights_of(model: torch.nn.Module) -> Arrays:
    """Views of the model's own memory."""
    return [parameter.detach().numpy() for parameter in model.parameters()]


class Site(client.NumPyClient):
    def __init__(self, config: dict[str, Any], path: Path) -> None:
        shard, normalize = numpy.load(path), config["data"]["normalize"]
        self.images = (torch.from_numpy(shard["x"]) * normalize["scale"] - normalize["mean"]) / normalize["deviation"]
        self.labels = torch.from_numpy(shard["y"]).long()
        self.model = torch_train.build_model(config["model"]["layers"])
        self.settings = config["train"]
        self.optimizer = torch.optim.SGD(self.model.parameters(), fused=True)
        self.step = 0
        self.parts, self.samples = 1, len(self.labels)  # of a round, and of each part

    def load(self, weights: Arrays) -> None:
        for own, given in zip(weights_of(self.model), weights, strict=True):
            own[:] = given

    def fit(self, weights: Arrays, _: object) -> tuple[Arrays, int, dict[str, float]]:
        self.load(weights)
        passes = [torch.randperm(len(self.labels)) for _ in range(0, self.samples, len(self.labels))]
        batches = torch.cat(passes)[:self.samples].split(self.settings["batch"])
        for ids in batches:
            progress = self.step / (len(batches) * self.parts * self.settings["epochs"])
            self.optimizer.param_groups[0]["lr"] = self.settings["optimizer"]["lr"] * (1 - progress)
            self.optimizer.zero_grad()
            torch.nn.functional.cross_entropy(self.model(self.images.index_select(0, ids)), self.labels[ids]).backward()
            self.optimizer.step()
            self.step += 1
        return weights_of(self.model), len(self.labels), {}

    def count_correct(self, weights: Arrays) -> int:
        self.load(weights)
        return int((self.model(self.images).argmax(1) == self.labels).sum())


def serve(site: Site, node: int, secure: bool, pipe: Connection) -> None:
    app = client.ClientApp(lambda context: site.to_client(), mods=[client.mod.secaggplus_mod] if secure else [])
    context = new_context(node)
    while True:
        pipe.send(app(pipe.recv(), context))


class PipeGrid:
    """The part of Flower's Grid interface that its workflows use, with one process per site."""
    run = SimpleNamespace(run_id=0)

    def __init__(self, sites: list[Site], secure: bool) -> None:
        self.pipes: dict[int, Connection] = {}
        fork = multiprocessing.get_context("fork")
        for node, site in enumerate(sites, 2):  # 1 is the server
            self.pipes[node], far = fork.Pipe()
            fork.Process(target=serve, args=(site, node, secure, far), daemon=True).start()
            far.close()

    def get_node_ids(self) -> Iterable[int]:
        return self.pipes

    def send_and_receive(self, messages: list[common.Message], **_: object) -> list[common.Message]:
        for message in messages:
            self.pipes[message.metadata.dst_node_id].send(message)
        return [self.pipes[message.metadata.dst_node_id].recv() for message in messages]


def main(config: dict[str, Any], shards: Path) -> None:
    train, ends = config["train"], []
    torch_train.configure()
    torch.manual_seed(train["seed"])
    sites = [Site(config, path) for path in sorted(shards.glob("*/train.npz"))]
    sizes = [len(site.labels) for site in sites]
    parts = sum(sizes) // max(sizes)
    for site in sites:
        site.parts, site.samples = parts, sum(sizes) // parts
    secure = train["federated"]["aggregation"] == "secure"
    strategy = server.strategy.FedAvgM(
        fraction_evaluate=0, accept_failures=False, server_momentum=train["outer"]["momentum"],
        initial_parameters=common.ndarrays_to_parameters(weights_of(sites[0].model)),
        evaluate_fn=lambda *_: ends.append(time.perf_counter()))
    secagg = server.workflow.SecAggPlusWorkflow(len(sites), config["cluster"]["min_nodes"],
                                                max_weight=max(sizes))
    context = server.LegacyContext(new_context(1), server.ServerConfig(train["epochs"] * parts), strategy)
    server.workflow.DefaultWorkflow(secagg if secure else None)(PipeGrid(sites, secure), context)

    weights = common.parameters_to_ndarrays(strategy.initial_parameters)  # FedAvgM keeps the newest there
    tests = [Site(config, path) for path in shards.glob("*/test.npz")]
    accuracy = sum(test.count_correct(weights) for test in tests) / sum(len(test.labels) for test in tests)
    print(json.dumps({"seconds": numpy.diff(ends[::parts]).tolist(), "accuracy": accuracy,
                      "versions": {"Flower": flwr.__version__, "PyTorch": torch.__version__}}))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), Path(sys.argv[2]))
