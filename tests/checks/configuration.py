#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""docs/reference/configuration.md has every key there is, in order, with its default and its range, and no other.

The truth is the table in cluster/config/config_fields.c and set_defaults in cluster/config/config.c.
"""
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
PAGE = "docs/reference/configuration.md"
FIELD = re.compile(r'\{FIELD\("([\w.]+)", FIELD_(\w+),\s*([\w.]+)\)(.*?)\},', re.S)
ROW = re.compile(r"^\| `([\w.]+)` \| (.+?) \| (.+?) \| (.+) \|$", re.M)
OPTIONS = ["kernel", "stride", "pad", "groups", "bias", "init"]
KIND = re.compile(r"^\| `(\w+)` \|[^|]*\|[^|]*\|$", re.M)  # layers, losses, options
NAMED = {"SCHEDULE_LEAF_MAX": 65536, "STRATEGY_SERVED_MAX": 64, "SEED_MAX": 9223372036854775807}
CHOICES = dict(re.findall(r'#define (CONFIG_\w+) +"([^"]+)"',
                          (ROOT / "cluster/config/config.h").read_text()))
for macro, header, last in (("STRATEGIES", "proto/strategy.h", "federated"), ("CODECS", "collective/codec.h", "auto")):
    NAMES = re.findall(r"^    X\(\w+, (\w+)\)", (ROOT / "cluster" / header).read_text(), re.M)
    CHOICES[f"CONFIG_{macro}"] = " ".join([*NAMES, last])
# These go by the optimizer.
VARYING = [f"train.optimizer.{name}" for name in ("lr", "beta2", "weight_decay")]
VARYING += ["data.image.black", "data.image.white"]
MODEL = ["model.input", "model.layers", "model.loss", "model.blocks", "model.fuse", "model.math"]


def bound(rest, name):
    found = re.search(rf"\.{name} = ([^,\s]+)", rest)
    if not found:
        return 0
    return NAMED.get(found[1]) or float(found[1])


def short(value):
    return f"{value:.0e}".replace("e+0", "e") if abs(value) >= 1e9 else f"{value:g}"


def allowed(kind, rest):
    """The third column."""
    if kind in ("U32", "U64"):
        return f"{int(bound(rest, 'low'))} to {int(bound(rest, 'high'))}"
    if kind == "REAL":
        return (f"{'above' if '.low_open' in rest else 'from'} {short(bound(rest, 'low'))}, "
                f"{'below' if '.high_open' in rest else 'at most'} {short(bound(rest, 'high'))}")
    if kind == "ONE":
        choices = re.search(r'\.choices = (?:"([^"]*)"|(\w+))', rest)
        return ", ".join(f"`{word}`" for word in (choices[1] or CHOICES[choices[2]]).split())
    return {"BOOL": "true or false", "PATH": "path", "LIST": "list", "WEIGHTS": "`balanced`, or numbers from 0 to 1000000",
            "NAME": "a string of up to 63 letters, digits, dots and dashes",
            "TEXT": "a string of up to 255 bytes"}[kind]


def defaults():
    """By name within the structure; what is not there is 0."""
    text = (ROOT / "cluster/config/config.c").read_text()
    text = re.search(r"static void set_defaults\(.*?\n\}", text, re.S)[0]
    return {name: value.strip('"')
            for name, value in re.findall(r"\.(\w+) = ([^{},]+)", text)}


def kinds():
    """Layers and losses, as a description names them."""
    layers = (ROOT / "nn/src/model/graph.c").read_text().split("names[NN_KINDS] = {")[1].split("}")[0]
    losses = (ROOT / "nn/src/model/spec.c").read_text().split("loss_names[NN_LOSSES] = {")[1]
    return re.findall(r'"(\w+)"', layers + losses.split("}")[0])


def main():
    fields = FIELD.findall((ROOT / "cluster/config/config_fields.c").read_text())
    rows = {key: columns for key, *columns in ROW.findall((ROOT / PAGE).read_text())}
    keys = MODEL + [field[0] for field in fields]
    start = defaults()
    faults = [f"{key}: is missing" for key in keys if key not in rows]
    faults += [f"{key}: there is no such key" for key in rows if key not in keys]
    if not faults and list(rows) != keys:
        faults.append("the keys are in another order than in the program")
    listed = [kind for kind in KIND.findall((ROOT / PAGE).read_text()) if kind not in OPTIONS]
    if listed != kinds():
        faults.append(f"layers and losses are {listed}, should be {kinds()}")
    for key, kind, member, rest in fields:
        if key not in rows:
            continue
        default, range_, _ = rows[key]
        if range_ != allowed(kind, rest):
            faults.append(f"{key}: allowed is '{range_}', should be '{allowed(kind, rest)}'")
        value = start.get(member.rsplit(".", 1)[-1], "0")
        if kind in ("U32", "U64", "REAL") and key not in VARYING and default != value:
            faults.append(f"{key}: the default is '{default}', should be '{value}'")
    for fault in faults:
        print(f"{PAGE}: {fault}")
    print(f"configuration: {len(keys)} keys, {len(faults)} faults")
    return 1 if faults or len(fields) < 30 else 0


if __name__ == "__main__":
    sys.exit(main())
