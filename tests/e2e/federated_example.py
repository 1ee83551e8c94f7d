# SPDX-License-Identifier: MIT
"""federated_example.py BUILD: examples/federated and its benchmark, on small generated images."""
import gzip
import json
import struct
import subprocess
import sys
import tempfile
from pathlib import Path

import manual
import numpy

ROOT = Path(__file__).resolve().parents[2]
COUNT = 200


def write_images(directory):
    """Each class lights its own band of pixels. The last pixel numbers the image."""
    labels = numpy.arange(COUNT, dtype=numpy.uint8) % 10
    images = (numpy.arange(784) // 78 == labels[:, None]).astype(numpy.uint8) * 255
    images[:, -1] = range(COUNT)
    for prefix in ("train", "t10k"):
        for name, array in (("labels-idx1", labels), ("images-idx3", images.reshape(COUNT, 28, 28))):
            header = struct.pack(f">{1 + array.ndim}I", 0x800 + array.ndim, *array.shape)
            (directory / f"{prefix}-{name}-ubyte.gz").write_bytes(gzip.compress(header + array.tobytes()))


def main(build, work):
    write_images(work)
    (work / "examples").symlink_to(ROOT / "examples")
    subprocess.run([*manual.command("federated"), "--data", work, "--bin", build / "bin", "--set", "train.epochs=5"],
                   cwd=work, check=True)
    shards = [numpy.load(path) for path in work.glob("runs/federated/site*/train.npz")]
    assert sorted(number for shard in shards for number in shard["x"][:, -1]) == list(range(COUNT))
    assert max(len(set(shard["y"])) for shard in shards) == 8
    assert json.loads((work / "runs/federated/run/summary.json").read_text())["test_accuracy"] == 1

    table = subprocess.check_output([ROOT / "tools/bench/federated/run", "loopback", "--seeds", "1", "--data", work,
                                     "--build", build], text=True)
    assert "\n| loopback | " in table


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        main(Path(sys.argv[1]).resolve(), Path(scratch))
