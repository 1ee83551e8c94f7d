# SPDX-License-Identifier: MIT
"""Collects the nodes of an ONNX graph. A value is known by its name, and its first dimension counts the samples."""
from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import ArrayLike, DTypeLike

from ..errors import InputError

try:
    from onnx import NodeProto, TensorProto, ValueInfoProto, helper, numpy_helper
except ImportError as error:
    raise ImportError(f"ONNX export needs the onnx package ({error}); run: pip install onnx") from None

_OPSETS = {"": 17, "ai.onnx.ml": 2}
_IR_VERSION = 8  # the oldest with these operator sets, so that older runtimes load the file
_BYTES_MAX = 2000 << 20  # Protocol Buffers end at 2 GiB


def _type(dtype: DTypeLike) -> int:
    return numpy_helper.from_array(np.empty(0, object if np.dtype(dtype).kind == "U" else dtype)).data_type


class Graph:
    def __init__(self, outputs: Sequence[str]) -> None:
        """`outputs` are the names that `output` may get, in the order of the file."""
        self._output_order = outputs
        self._nodes: list[NodeProto] = []
        self._constants: list[TensorProto] = []
        self._inputs: list[ValueInfoProto] = []
        self._outputs: dict[str, ValueInfoProto] = {}
        self._names = set(outputs)
        self._bytes = 0

    def _unique(self, name: str) -> str:
        while name in self._names:
            name += "_"
        self._names.add(name)
        return name

    def input(self, name: str, dtype: DTypeLike, shape: Sequence[int], meaning: str) -> str:
        name = self._unique(name)
        self._inputs.append(helper.make_tensor_value_info(name, _type(dtype), ["samples", *shape], meaning))
        return name

    def output(self, name: str, value: str, dtype: DTypeLike, shape: Sequence[int]) -> None:
        self._nodes.append(helper.make_node("Identity", [value], [name], name))
        self._outputs[name] = helper.make_tensor_value_info(name, _type(dtype), ["samples", *shape])

    def constant(self, value: ArrayLike, dtype: DTypeLike = np.float32, name: str = "") -> str:
        array = np.asarray(value, dtype)
        self._bytes += array.nbytes
        if self._bytes > _BYTES_MAX:
            raise InputError(f"cannot export to ONNX: the weights take more than {_BYTES_MAX >> 20} MiB")
        name = self._unique(name or f"/constant{len(self._constants)}")
        array = array.astype(object) if array.dtype.kind == "U" else array
        self._constants.append(numpy_helper.from_array(array, name))
        return name

    def add(self, operator: str, *inputs: str | ArrayLike, of: DTypeLike = np.float32, domain: str = "",
            **attributes: Any) -> str:
        """Inputs that are not names become constants of the type `of`."""
        names = [value if isinstance(value, str) else self.constant(value, of) for value in inputs]
        name = self._unique(f"/{operator}{len(self._nodes)}")
        self._nodes.append(helper.make_node(operator, names, [name], name, domain=domain, **attributes))
        return name

    def cast(self, value: str, dtype: DTypeLike) -> str:
        return self.add("Cast", value, to=_type(dtype))

    def reshape(self, value: str, shape: Sequence[int]) -> str:
        """`shape` is that of one sample."""
        return self.add("Reshape", value, [0, *shape], of=np.int64)

    def serialize(self, metadata: dict[str, str]) -> bytes:
        domains = {node.domain for node in self._nodes}
        outputs = [self._outputs[name] for name in self._output_order if name in self._outputs]
        model = helper.make_model(
            helper.make_graph(self._nodes, "gradwire", self._inputs, outputs, self._constants),
            opset_imports=[helper.make_opsetid(*opset) for opset in _OPSETS.items() if opset[0] in domains],
            ir_version=_IR_VERSION, producer_name="gradwire")
        helper.set_model_props(model, metadata)
        return bytes(model.SerializeToString())
