#!/usr/bin/python3
# SPDX-License-Identifier: MIT
"""A search of a folder or an array equals the search of the same records in one CSV, or is refused.

Each seed generates a case. A folder of one format without subfolders must not be refused.
"""

import gzip
import io
import json
import random
import subprocess
import tarfile
import zipfile

import numpy as np
from record_files import WITH_PYTHON, Records, table, vecs

from gradwire import COORDINATOR, PATIENCE, main

STEMS = ("apple", "meta", "labels", "ids_a", "config", "cache", "names", "README", "größe", "b c", "part-7", "keys")
SUBFOLDERS = ("2024", "more/old", "_new", "lang=en")
FORMATS = ("npy", "npz", "fvecs", "csv", "tsv", "csv.gz", "jsonl", "json", "wide.jsonl")
ODD_SUFFIXES = ("{}.1", "{}.bak", "dat")
ARCHIVES = {"zip": None, "tar": "", "tar.gz": "gz", "tgz": "gz", "tar.xz": "xz", "tar.bz2": "bz2"}
TOP = 3


def archived(suffix, members, form=tarfile.PAX_FORMAT):
    data = io.BytesIO()
    if suffix == "zip":
        with zipfile.ZipFile(data, "w") as archive:
            for name, content in members.items():
                archive.writestr(name, content)
    else:
        with tarfile.open(fileobj=data, mode=f"w:{ARCHIVES[suffix]}", format=form) as archive:
            for name, content in members.items():
                member = tarfile.TarInfo(name)
                member.size, member.mtime = len(content), 0.5  # The fraction needs a header of its own in pax.
                archive.addfile(member, io.BytesIO(content))
    return data.getvalue()


# Files without records that usually lie beside shards.
DESCRIPTIONS = {
    "README.txt": "Vectors of 2024.\n",
    "settings.json": json.dumps({"model": "small", "layers": [2, 3], "dropout": 0.1}),
    "captions.tsv": "path\tcaption\tyear\na.jpg\tA cat\t2020\nb.jpg\tA dog\t2021\n",
    "ids_9.npy": np.arange(500),
    "images/a.jpg": b"\xff\xd8\xff",
    "notes/todo.txt": "Add more.\n",
    "notes/run.out": "[2024-03-01] step 1 of 3, loss 0.5\ndone\n",
    "notes/usage.md": "A vector looks like this:\n" + "0.5 " * 20,
    "notes/SUMS.md5": "9e107d9d372bb6826bd81d3542a419d6  part-7.npy\n",
    "images/more.zip": archived("zip", {"a.jpg": b"picture"}),
    "images/more.tar.gz": archived("tar.gz", {"a.jpg": b"picture", "labels.csv": b"path,label\na.jpg,cat\n"}),
    "notes/run.log.xz": b"\xfd7zXZ\0",
}


def wide_table(rows, order=None, **dialect):
    order = order or list(range(rows.shape[1]))
    return table([f"x{column}" for column in order], rows[:, order], **dialect)


def encoded(form, rows, order=None):
    """`order` is that of the columns, where they have names."""
    records = [{"embedding": row} for row in rows.tolist()]
    fields = [{f"x{column}": row[column] for column in order or range(len(row))} for row in rows.tolist()]
    return {
        "npy": rows,
        "npz": {"embeddings": rows},
        "fvecs": vecs(rows),
        "csv": wide_table(rows, order),
        "tsv": wide_table(rows, order, delimiter="\t"),
        "csv.gz": gzip.compress(wide_table(rows, order).encode()),
        "wide.jsonl": "".join(json.dumps(record) + "\n" for record in fields),
        "jsonl": "".join(json.dumps(record) + "\n" for record in records),
        "json": json.dumps(records),
    }[form]


def search(place, corpus, *options):
    """Returns each query's best scores, or None if the search is refused."""
    out = place.path / "out.npz"
    out.unlink(missing_ok=True)
    words = [COORDINATOR, "nearest", "queries.csv", corpus, *options]
    words += ["--metric", "euclidean", "--top", str(TOP), "-o", out]
    words += ["--standalone", "0", "--threads", "1", "--vectors-a", f"x0:x{place.width - 1}"]
    done = subprocess.run(words, cwd=place.path, env=WITH_PYTHON, capture_output=True, text=True, timeout=PATIENCE)
    place.log = done.stderr
    assert done.returncode in (0, 2) and out.exists() == (done.returncode == 0), place.log
    return np.load(out)["scores"].tolist() if out.exists() else None


def random_rows(rng, count, width):
    """Their distances are exact in every format."""
    return (np.random.default_rng(rng.getrandbits(32)).integers(-100, 101, (count, width)) / 128).astype("f4")


def check_folder(place, rng):
    place.width = rng.choice((5, 8, 20))
    parts = [random_rows(rng, rng.randint(2, 15), place.width) for _ in range(rng.randint(2, 4))]
    usual_form = rng.choice(FORMATS)
    is_plain = True
    for index, (stem, rows) in enumerate(zip(sorted(rng.sample(STEMS, len(parts))), parts, strict=True)):
        form = rng.choice(FORMATS) if rng.random() < 0.2 else usual_form
        subfolder = rng.choice(SUBFOLDERS) if index > 0 and rng.random() < 0.2 else "."
        is_plain &= form == usual_form and subfolder == "."
        order = rng.sample(range(place.width), place.width) if index > 0 and rng.random() < 0.5 else None
        path = place.path / place.put(f"folder/{subfolder}/{stem}.{form}", encoded(form, rows, order))
        if index > 0 and rng.random() < 0.2:
            is_plain = False
            path.rename(path.with_name(f"{stem}.{rng.choice(ODD_SUFFIXES).format(form)}"))
        elif rng.random() < 0.2:
            path.with_name(f"latest{index}.{form}").symlink_to(path.name)
    # Beside other shards, a table or an array that only describes them could be taken for the records.
    descriptions = rng.sample(sorted(DESCRIPTIONS), rng.randint(0, 3))
    is_plain &= usual_form == "npy" or all("/" in name for name in descriptions)
    for name in descriptions:
        place.put(f"folder/{name}", DESCRIPTIONS[name])
    # Each record is a query, and so is its own best match.
    place.put("queries.csv", wide_table(np.vstack(parts)))
    expected = search(place, place.put("all.csv", wide_table(np.vstack(parts))))
    assert expected is not None, place.log

    found = search(place, "folder")
    names = [str(path.relative_to(place.path)) for path in place.path.glob("folder/**/*.*")]
    assert found == expected or (found is None and not is_plain), f"{names}\n{place.log}"
    assert found is not None or "folder" in place.log, place.log


def check_array(place, rng):
    """An array is refused exactly if the table is, and `--id none` makes both take all columns."""
    count, place.width = rng.choice((3, 12, 100)), rng.choice((3, 6, 20))
    rows = random_rows(rng, count, place.width) * rng.choice((1, 128))
    column = rng.choice((0, place.width // 2, place.width - 1))
    kinds = (np.arange(count), rng.sample(range(1000, 9000), count), np.arange(count) // 2 + 5, rows[:, column].copy())
    rows[:, column] = rng.choice(kinds)
    form = rng.choice(("npy", "npz", "fvecs", "jsonl"))
    corpus = place.put(f"rows.{form}", encoded(form, rows))
    place.put("all.csv", wide_table(rows))
    place.put("queries.csv", wide_table(random_rows(rng, 2, place.width)))
    expected = search(place, "all.csv")
    assert search(place, corpus) == expected, f"{rows[:3]}\n{place.log}"
    if expected is None:
        place.said(f"column {column} .*look like ids.*add --id-b none")
        assert search(place, corpus, "--id-b", "none") == search(place, "all.csv", "--id-b", "none") is not None


def check_shard_columns(place, rng):
    """Shards number their columns in any order, and single vectors may begin with an id."""
    place.width = rng.choice((3, 8))
    rows = random_rows(rng, 12, place.width)
    place.put("queries.csv", wide_table(rows))
    for index, part in enumerate(np.split(rows, 3)):
        order = rng.sample(range(place.width), place.width) if index else list(range(place.width))
        ids = [f"r{index}{row}" for row in range(len(part))]
        place.put(f"folder/{index}.csv", table(["id", *map(str, order)], ids, part[:, order]))
    assert search(place, "folder") == search(place, "queries.csv") is not None, place.log
    rows[:, 0] = np.arange(100, 112)
    for index, row in enumerate(rows):
        place.put(f"single/{index}.npy", row)
    assert search(place, "single") is None and "look like ids" in place.log, place.log


def check_archives_and_links(place, rng):
    """No shard is lost in an archive, or read twice under two names."""
    place.width, form = 5, rng.choice(FORMATS[2:])
    parts = [random_rows(rng, 4, place.width) for _ in range(3)]
    place.put("queries.csv", wide_table(np.vstack(parts)))
    first, _, last = (place.path / place.put(f"folder/part{i}.{form}", encoded(form, parts[i])) for i in range(3))

    suffix = rng.choice(sorted(ARCHIVES))
    members = rng.choice(({}, {"README": b"Vectors.\n" * 1000}))
    members[rng.choice(("part2", last.name, "long/" * 30 + last.name))] = last.read_bytes()
    last.unlink()
    data = archived(suffix, members, rng.choice((tarfile.GNU_FORMAT, tarfile.PAX_FORMAT)))
    archive = place.path / place.put(f"folder/part2.{suffix}", data)
    assert search(place, "folder") is None and archive.name in place.log, f"{suffix} {list(members)}\n{place.log}"
    archive.unlink()

    last.hardlink_to(first)
    assert search(place, "folder") is None and "same file" in place.log, place.log
    twice = place.put("all.csv", wide_table(np.vstack([*parts[:2], parts[0]])))
    assert search(place, "folder/part*") == search(place, twice) is not None, place.log
    last.rename(place.path / "backup")
    assert search(place, "folder") is not None, place.log


def check_seeds(seeds):
    for seed in seeds:
        rarer = {2: [check_archives_and_links], 3: [check_shard_columns]}.get(seed % 4, [])
        for check in (check_folder, check_array, *rarer):
            with Records() as place:
                try:
                    check(place, random.Random(seed))
                except AssertionError as error:
                    raise AssertionError(f"{check.__name__}, seed {seed}: {error}") from error


if __name__ == "__main__":
    main({"few": lambda: check_seeds(range(3)), "many": lambda: check_seeds(range(3, 120))})
