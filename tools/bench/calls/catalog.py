# SPDX-License-Identifier: MIT
"""Where each public call and command is raced. A command is `gradwire NAME`, and a call lacks the prefix."""

from typing import NamedTuple


class Group(NamedTuple):
    module: str  # Its CASES has the group's cases.
    calls: tuple[str, ...]


RACED = {
    "matmul": Group("arrays", ("matmul",)),
    "average": Group("arrays", ("average",)),
    "nearest": Group("arrays", ("nearest",)),
    "write": Group("files", ("gradwire matmul", "gradwire nearest")),
    "corpus": Group("files", ("gradwire nearest",)),
    "fit": Group("estimators", ("sklearn.Classifier.fit",)),
    "predict": Group("estimators", ("sklearn.Classifier.predict",)),
    "elastic": Group("elastic_alone", ("Elastic",)),
    "asyncio": Group("messages", ("rdt.Endpoint.send_async", "rdt.Endpoint.receive_async")),
    "blocking": Group("messages", ("rdt.Endpoint.send", "rdt.Endpoint.receive")),
}
ELSEWHERE: dict[str, tuple[str, ...]] = {}
WITHOUT_PEER: dict[str, tuple[str, ...]] = {}
