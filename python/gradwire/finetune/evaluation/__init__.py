# SPDX-License-Identifier: MIT
"""`gradwire eval`: compares results, their base models and a served model on the same records."""
