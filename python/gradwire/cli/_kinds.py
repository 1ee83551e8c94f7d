# SPDX-License-Identifier: MIT
"""The kinds of job that the `gradwire` command hosts and joins."""

from .._script_job._kind import SCRIPT
from ..finetune.job._kind import FINETUNE

KINDS = (FINETUNE, SCRIPT)
