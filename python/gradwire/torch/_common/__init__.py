# SPDX-License-Identifier: MIT
"""What Elastic and Split share: launching, options, stored state and the console."""
