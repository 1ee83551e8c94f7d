# SPDX-License-Identifier: MIT
"""Compares Gradwire with plain PyTorch and PEFT on this machine's devices, for `gradwire check`."""
