# SPDX-License-Identifier: MIT
"""ONNX Runtime and OpenVINO as peers, on one thread and in float32.

Both send usage data by default, as soon as they are imported. So each import follows the switch that prevents it.
"""

import os
import sys
from collections.abc import Callable

from peer_job import Array, Job


def onnxruntime_caller(job: Job) -> Callable[[], Array]:
    os.environ["ORT_DISABLE_TELEMETRY"] = "1"
    import onnxruntime

    onnxruntime.disable_telemetry_events()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = options.inter_op_num_threads = 1
    options.graph_optimization_level = onnxruntime.GraphOptimizationLevel.ORT_ENABLE_ALL
    options.add_session_config_entry("session.set_denormal_as_zero", "1")
    session = onnxruntime.InferenceSession(job.exported / "model.onnx", options, ["CPUExecutionProvider"])
    inputs = {"x": job.inference_samples()}
    return lambda: session.run(None, inputs)[0]


def openvino_caller(job: Job) -> Callable[[], Array]:
    # OpenVINO uses a stub if this package cannot be imported. Its own opt-out would change the user's home directory.
    sys.modules["openvino_telemetry"] = None  # type: ignore[assignment]
    import openvino

    settings = {
        "PERFORMANCE_HINT": "LATENCY",
        "INFERENCE_NUM_THREADS": 1,
        "INFERENCE_PRECISION_HINT": "f32",
        "ENABLE_CPU_PINNING": False,
    }
    request = openvino.Core().compile_model(job.exported / "model.onnx", "CPU", settings).create_infer_request()
    request.set_input_tensor(openvino.Tensor(job.inference_samples()))
    return lambda: request.infer(share_outputs=True)[0]
