# SPDX-License-Identifier: MIT
"""A language model under either engine: its files, adapter, storage, loss, memory, generation and export."""
