# SPDX-License-Identifier: MIT
"""The jobs of gradwire-coordinator in a pool: training a built-in model, products, searches and the service."""
