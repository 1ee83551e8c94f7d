# SPDX-License-Identifier: MIT
"""Adds the simulated device to each process that imports PyTorch. `standin_cards.environment` puts this on the path.

STANDIN_PRELOAD may name a script that each process runs first, with which a test plants a fault.
"""
import importlib
import os
import runpy
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from standin_imports import after_import, hide_optional_libraries  # noqa: E402

after_import("torch", lambda _: importlib.import_module("standin"))
hide_optional_libraries()

if script := os.environ.get("STANDIN_PRELOAD"):
    runpy.run_path(script)
