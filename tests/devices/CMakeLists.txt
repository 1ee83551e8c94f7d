# SPDX-License-Identifier: MIT
#
# Training with a device: the replica, the node, and whole runs.
