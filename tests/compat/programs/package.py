# SPDX-License-Identifier: MIT
"""Uses the Python package as release 0.2.0 documents it, and prints the results.  `save` writes the saved model."""
import hashlib
import json
import sys
from concurrent.futures import ThreadPoolExecutor

import gradwire
import numpy as np
from gradwire import layers, rdt
from signatures import interface

SAVED, KEY = "0.2.0/saved/model.safetensors", "0.2.0/keys/random"
RANKS = 3


def digest(*arrays):
    return hashlib.sha256(b"".join(array.tobytes() for array in arrays)).hexdigest()[:16]


def values(seed, count):
    return ((np.arange(count) * 7919 + seed * 104729) % 2003 / 997 - 1).astype("f4")


def model():
    x = values(1, 240).reshape(60, 4)
    y = np.where(x[:, 0] * x[:, 1] > 0, "same", "different")
    fitted = gradwire.Model(4, [layers.dense(8), layers.relu(), layers.dense(2)], loss="cross_entropy")
    summary = fitted.fit(x, y, epochs=2, batch=16, optimizer="adam", lr=0.01, data={"validation": 0.2})
    if sys.argv[1:] == ["save"]:
        fitted.save(SAVED)
    loaded = gradwire.Model.load(SAVED)
    seen = {"fit": {key: summary[key] for key in ("weights_xxh3", "losses", "test_accuracy", "outcome")},
            "loaded": loaded.weights_xxh3, "predict": loaded.predict(x[:8]).tolist(),
            "probabilities": [f"{value:.4f}" for value in loaded.predict_proba(x[:2]).flat],
            "accuracy": loaded.evaluate(x, y)["test_accuracy"],
            "state_dict": {name: digest(array) for name, array in loaded.state_dict().items()}}
    loaded.fit(x, y, epochs=1, batch=16, strategy="local", sync_every=2, workers=2, codec="int8", nodes=1)
    return {**seen, "fit_again": loaded.weights_xxh3}


def collectives(group, addresses):
    seen = {}
    with group:
        group.connect(addresses)
        for codec in (None, "bf16", "f16", "int8", "topk:0.1"):
            residual = np.zeros(999, "f4")
            for step in range(2):
                array = values(group.rank + step, 999)
                group.all_reduce(array, "avg", codec=codec, residual=residual if codec else None)
            seen[f"all_reduce {codec}"] = digest(array, residual)
        array, part, everything = values(group.rank, 999), np.zeros(333, "f4"), np.zeros(999, "f4")
        group.reduce_scatter(part, array)
        group.all_gather(everything, part, wait=False).wait()
        seen["reduce_scatter all_gather"] = digest(part, everything)
        group.all_to_all(everything, array)
        group.reduce(everything, 1, "max")
        group.broadcast(everything, 1)
        seen["all_to_all reduce broadcast"] = digest(everything)
        group.send(array, (group.rank + 1) % RANKS, tag=3)
        seen["receive"] = [group.receive(everything, tag=3).source, digest(everything)]
        group.barrier()
    return seen


def group():
    groups = [gradwire.Group(rank, RANKS, bind="127.0.0.1:0", timeout=60, key_file=KEY) for rank in range(RANKS)]
    with ThreadPoolExecutor(RANKS) as pool:
        return list(pool.map(collectives, groups, [[each.address for each in groups]] * RANKS))


def messages():
    with rdt.Listener("127.0.0.1:0", key_file=KEY) as listener:
        client = rdt.Endpoint.connect(listener.address, key_file=KEY)
        with listener.accept(timeout=60) as server:
            client.send(b"hello")
            client.close()
            return [server.receive(timeout=60).decode(), server.receive(timeout=60)]


print(json.dumps({part.__name__: part() for part in (interface, model, group, messages)}))
