# SPDX-License-Identifier: MIT
"""`gradwire merge`, and the check of the GGUF file that it writes."""
