# SPDX-License-Identifier: MIT
"""Tickets, and the connections between a host and its joiners."""
