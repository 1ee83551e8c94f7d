# SPDX-License-Identifier: MIT
"""`python -m gradwire` is the `gradwire` command."""
import sys

from .cli import main

sys.exit(main())
