# SPDX-License-Identifier: MIT
"""Compiles a model for inference with AOTInductor, the successor of frozen TorchScript. It needs a C++ compiler."""
import copy
from collections.abc import Callable

import torch
from torch._inductor import aoti_compile_and_package, aoti_load_package


def compiled(model: torch.nn.Module, example: torch.Tensor, *,
             any_batch: bool = False) -> Callable[[torch.Tensor], torch.Tensor]:
    """Freezes the weights. With `any_batch`, the example must have several samples."""
    shapes = ({0: torch.export.Dim("batch", min=1)},) if any_batch else None
    # The compiler chooses the layout. Given channels-last weights, that of PyTorch 2.16 returns wrong results.
    contiguous = copy.deepcopy(model.eval()).to(memory_format=torch.contiguous_format)
    with torch.no_grad():
        program = torch.export.export(contiguous, (example,), dynamic_shapes=shapes)
        package = aoti_compile_and_package(program, inductor_configs={"freezing": True})
        loader = aoti_load_package(package, run_single_threaded=True).loader

        def call(batch: torch.Tensor) -> torch.Tensor:
            return loader.run([batch])[0]  # The loader's Python wrapper would take longer than a small model.

        for batch in (example, example[:1]) if any_batch else (example,):
            torch.testing.assert_close(call(batch), model(batch), rtol=1e-3, atol=1e-4)
    return call
