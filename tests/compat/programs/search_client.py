# SPDX-License-Identifier: MIT
"""usage: search_client.py SOCKET

Prints the results of `Cluster.nearest`.
"""

import json
import sys

import gradwire
import numpy as np


def main() -> None:
    a = (np.arange(24).reshape(6, 4) ** 2 % 11).astype("int8")
    with gradwire.Cluster(sys.argv[1]) as cluster:
        results = {
            "other rows": cluster.nearest(a, top=2),
            "one query": cluster.nearest(a[1], cluster.cache(a), top=3, metric="dot"),
            "future": cluster.nearest_async(a[:2], a, top=2, metric="euclidean", distribute=True).result(),
        }
        print(json.dumps({name: [found.indices.tolist(), found.scores.tolist()] for name, found in results.items()}))


if __name__ == "__main__":
    main()
