# SPDX-License-Identifier: MIT
"""The jobs of gradwire-coordinator with --pool or --hosts: built-in models, products, searches and the service."""
