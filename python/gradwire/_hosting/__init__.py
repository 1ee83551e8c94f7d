# SPDX-License-Identifier: MIT
"""Runs a job on the machines that have its ticket. This layer knows neither PyTorch nor any kind of job."""
