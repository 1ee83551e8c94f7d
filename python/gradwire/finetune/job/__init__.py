# SPDX-License-Identifier: MIT
"""Fine-tuning as a hosted job: what its host and its joiners do around the members."""
