# SPDX-License-Identifier: MIT
"""A program that prints the secret on which the ranks agree through torchrun's store. The first to ask chooses it."""

import os
import secrets

from torch.distributed import TCPStore

if __name__ == "__main__":
    store = TCPStore(os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"]))
    print(store.compare_set("gradwire/secret", "", secrets.token_hex(32)).decode())
