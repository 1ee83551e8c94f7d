# SPDX-License-Identifier: MIT
"""The private parts of the torch.distributed backend."""
