# SPDX-License-Identifier: MIT
"""Converts a trained model to ONNX, or to one safetensors file with its layers and preprocessing."""
import argparse
import sys
from pathlib import Path

from .errors import Error
from .model import Model


def main() -> None:
    parser = argparse.ArgumentParser(prog="gradwire-export", description=__doc__)
    parser.add_argument("model", metavar="MODEL", type=Path, help="a run directory, or a file that Model.save wrote")
    parser.add_argument("-o", dest="out", metavar="FILE", type=Path, required=True,
                        help="the result; its name ends in .onnx or .safetensors")
    arguments = parser.parse_args()
    if arguments.out.suffix.lower() not in (".onnx", ".safetensors"):
        parser.error(f"-o {arguments.out}: expected a name that ends in .onnx or .safetensors")
    try:
        Model.load(arguments.model).save(arguments.out)
    except (Error, ImportError, OSError) as error:
        print(f"{parser.prog}: {error}", file=sys.stderr)
        sys.exit(2)
    print(f"wrote {arguments.out}")


if __name__ == "__main__":
    main()
