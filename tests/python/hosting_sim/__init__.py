# SPDX-License-Identifier: MIT
"""A seeded simulator for the state machines of a host and its joiners.

It replaces their processes, disks and links, and a user who repeats commands until the run has finished. Its checks use
only what has happened in that world, never the fields of the state machines.
"""
