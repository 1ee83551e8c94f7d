# SPDX-License-Identifier: MIT
"""One epoch of a tiny model on a folder of JPEG files, against Pillow, which only decodes and resizes them."""

import json
import shutil
from functools import partial
from pathlib import Path

from PIL import Image
from racing import Case, Race, Setup, coordinator

_CLASSES, _BATCH = 4, 8


def folder(setup: Setup, batches: int, width: int, side: int) -> Race:
    count, width, side = _BATCH * setup.size(batches), setup.size(width), setup.size(side)
    height = width * 3 // 4
    for i in range(count):
        path = Path(f"images/{i % _CLASSES}/{i}.jpg")
        path.parent.mkdir(parents=True, exist_ok=True)
        coarse = Image.fromarray(setup.rng.integers(0, 256, (height // 16, width // 16, 3), "u1"))
        coarse.resize((width, height), Image.Resampling.BICUBIC).save(path, quality=90)
    model = {"input": [3, side, side], "layers": ["global_pool", {"dense": _CLASSES}], "loss": "cross_entropy"}
    config = {"model": model, "data": {"train": {"folder": "images"}}, "train": {"epochs": 1, "batch": _BATCH}}
    Path("run.json").write_text(json.dumps(config))

    def ours() -> int:
        shutil.rmtree("out", ignore_errors=True)
        coordinator("train run.json --standalone 0 --threads 1 --out out")
        return _BATCH * int(json.loads(Path("out/summary.json").read_text())["steps"])

    def peer() -> int:
        paths = list(Path("images").glob("*/*"))
        for path in paths:
            with Image.open(path) as image:
                image.draft("RGB", (side, side))
                image.convert("RGB").resize((side, side), Image.Resampling.BOX)
        return len(paths)

    return Race(f"{count} of {width} x {height}, to {side} x {side}", ours, {"Pillow": peer}, int.__eq__)


CASES: dict[str, dict[str, Case]] = {
    "images": {
        "photos": partial(folder, batches=20, width=1024, side=96),
        "camera": partial(folder, batches=2, width=4032, side=224),
    },
}
