# SPDX-License-Identifier: MIT
"""Makes one run of the ranks that srun, mpirun or torchrun has started. Rank 0 hosts it, and the others join."""
