# SPDX-License-Identifier: MIT
"""Opens a result, and generates answers with it."""
