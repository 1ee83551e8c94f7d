# SPDX-License-Identifier: MIT
"""The kinds of job whose members are Python programs. `join` adds the built-in kind, with its own options."""

from .._script_job._kind import SCRIPT
from ..finetune.job._kind import FINETUNE

KINDS = (FINETUNE, SCRIPT)
