# SPDX-License-Identifier: MIT
"""The cases of releases 0.5.0 to 0.10.0 on matrix products."""

import dataclasses
import hashlib
import lzma
import struct
import sys

import numpy as np
import programs
from cases import STABLE, shape
from commands import exit_code
from workspace import finish

JOURNAL = "matmul.journal"
HEAD_LEN, RECORD_LEN, TILES_OFFSET = 64, 24, 48
VALUES_OFFSET = {"result": 128, "sums": 0}


def operand(shape, period, dtype):
    """Small positive integers are exact with any BLAS kernel, and their period makes the results compress."""
    rows, columns = np.ogrid[: shape[0], : shape[1] if len(shape) == 2 else 1]
    return (1 + (rows % period * (columns % 13 + 1) + columns % 13) % period).astype(dtype).reshape(shape)


@dataclasses.dataclass
class Product:
    a: tuple
    b: tuple | None  # None: the file of A is given twice.
    options: str = ""
    stored_as: str = "f4"

    @property
    def inputs(self):
        return ("a.npy", "b.npy" if self.b else "a.npy")

    @property
    def dtype(self):
        return "f8" if "float64" in self.options else "f4"

    def command(self, name):
        return f"matmul {' '.join(self.inputs)} -o {name}.npy --threads 1 {self.options}"

    def write_inputs(self, work):
        """Returns NumPy's result."""
        a = b = operand(self.a, 7, self.stored_as)
        np.save(work.path / "a.npy", a)
        if self.b:
            b = operand(self.b, 11, self.stored_as)
            np.save(work.path / "b.npy", b)
        left = (a.T if "--transpose-a" in self.options else a).astype("f8")
        right = (b.T if "--transpose-b" in self.options else b).astype("f8")
        return left + right if "--op add" in self.options else left @ right


PRODUCTS = {
    "general": Product((1100, 600), (600, 900)),
    "segments": Product((60, 20000), (20000, 50), "--dtype float64", "f8"),
    "gram": Product((600, 1100), None, "--transpose-a"),
    "gram_segments": Product((20000, 150), None, "--transpose-a", "i1"),
    "gram_of_rows": Product((700, 100), None, "--transpose-b --check"),
    "vector": Product((20000, 100), (100,)),
    "vector_transposed": Product((20000, 100), (20000,), "--transpose-a"),
    "sum": Product((500, 600), (500, 600), "--op add"),
}
NARROWED = Product((1100, 600), (600, 900), "", "f8")  # Without --dtype, release 0.8.0 computed it in float32.
ORDERED = "matmul a.npy b.npy -o ordered.npy"
ORDERED_PARTIAL, ORDERED_FIXTURE = "ordered.npy.partial", "0.10.0/products/ordered"


def stored_by(release):
    return PRODUCTS | ({"narrowed": NARROWED} if release == "0.8.0" else {})


def blocks_of(directory):
    """Returns how many blocks the journal records, and how many the product has."""
    journal = (directory / JOURNAL).read_bytes()
    return (len(journal) - HEAD_LEN) // RECORD_LEN, struct.unpack_from("<Q", journal, TILES_OFFSET)[0]


def unpack(work, release, name, factor):
    """Restores the directory that the release left, with all stored values multiplied by `factor`."""
    product, directory = stored_by(release)[name], work.path / f"{name}.npy.partial"
    directory.mkdir()
    for packed in (work.path / release / "products" / name).iterdir():
        content = bytearray(lzma.decompress(packed.read_bytes()))
        if packed.stem in VALUES_OFFSET:
            values = np.frombuffer(content, product.dtype, offset=VALUES_OFFSET[packed.stem])
            values *= factor
        (directory / packed.stem).write_bytes(content)
    return directory


def build_reseal(work, release):
    libraries = (work.build / "nn/libnn.a", "-ljansson", "-lxxhash", "-lz", "-ldl", "-lm")
    options = ("-Iinclude", f"-DRELEASE_{release.replace('.', '_')}")
    finish(work.start(*programs.CC, *options, programs.PROGRAMS / "reseal.c", *libraries, "-o", "reseal"))


def unpack_here(work, release, name, factor):
    """Also makes it look as if the release had stopped on this machine."""
    directory = unpack(work, release, name, factor)
    digests, plan = directory / "digests", directory / "matmul.plan"
    files = {"0.5.0": stored_by(release)[name].inputs, "0.6.0": [digests]}.get(release, [digests, plan])
    finish(work.start("./reseal", directory / JOURNAL, *files))
    return directory


def resume(work, release, name, nodes, factor):
    product, directory = stored_by(release)[name], unpack_here(work, release, name, factor)
    intact = blocks_of(directory)[0] if factor == 1 else 0

    resumed = work.result(f"{product.command(name)} --standalone {nodes}")["blocks_resumed"]
    assert resumed == intact, f"{name}: resumed {resumed} blocks, and {intact} of the journal's are intact"
    assert not directory.exists(), f"{name}: {directory.name} remains"
    return np.load(work.path / f"{name}.npy")


def unfinished_products(work, release="0.5.0"):
    """The stored values must be kept, and rejected if they are doubled, whether or not they have checksums."""
    build_reseal(work, release)
    seen = {}
    for name, product in stored_by(release).items():
        expected = product.write_inputs(work)
        for nodes, factor in ((0, 1), (2, 1), (0, 2)):
            result = resume(work, release, name, nodes, factor)
            assert np.array_equal(result, expected), f"{name}: wrong result with --standalone {nodes}, factor {factor}"
            seen[name] = str(result.dtype)
    if release == "0.5.0":  # Its journal does not depend on the inputs' contents.
        check_float32_default(work, release)
    if release == "0.6.0":
        check_one_wrong_value(work, release)
    return seen


def check_one_wrong_value(work, release):
    """It costs one tile, whether it is in the first tile or in the mirror image of a later one."""
    expected = PRODUCTS["gram"].write_inputs(work)
    for is_mirrored in (False, True):
        directory = unpack_here(work, release, "gram", factor=1)
        values = np.memmap(directory / "result", "f4", offset=VALUES_OFFSET["result"], shape=expected.shape)
        values[np.flatnonzero(values[:, 0])[-1] if is_mirrored else 0, 0] = 0
        values.flush()
        recorded, _ = blocks_of(directory)
        summary = work.result("matmul a.npy a.npy --transpose-a -o gram.npy --standalone 0 --threads 3")
        assert summary["blocks_resumed"] == recorded - 1, (recorded, summary)
        assert np.array_equal(np.load(work.path / "gram.npy"), expected)


def check_float32_default(work, release):
    """Up to 0.8.0, a product of float64 was computed in float32. The same command keeps its tiles."""
    product = PRODUCTS["general"]
    expected = product.write_inputs(work)
    for name in product.inputs:
        np.save(work.path / name, np.load(work.path / name).astype("f8"))
    result = resume(work, release, "general", nodes=0, factor=1)
    assert result.dtype == "f4" and np.array_equal(result, expected)


def write_ordered_inputs(work):
    """Thirds are rounded, so the result's bits depend on the order of the sums."""
    a, b = operand((1100, 600), 7, "f4") / np.float32(3), operand((600, 900), 11, "f4")
    np.save(work.path / "a.npy", a)
    np.save(work.path / "b.npy", b)
    return a, b


def unpack_ordered(work):
    """Its journal depends on no kernel, and it has the digests of its inputs, so it needs no new seal."""
    directory = work.path / ORDERED_PARTIAL
    directory.mkdir()
    for packed in (work.path / ORDERED_FIXTURE).iterdir():
        (directory / packed.stem).write_bytes(lzma.decompress(packed.read_bytes()))
    return write_ordered_inputs(work)


def ordered_product(work):
    """A product that began on a GPU keeps its tiles, and the CPU finishes it with the same order of sums."""
    a, b = unpack_ordered(work)
    recorded, _ = blocks_of(work.path / ORDERED_PARTIAL)
    summary = work.result(f"{ORDERED} --standalone 0 --threads 1")
    assert summary["blocks_resumed"] == recorded > 0, f"the journal has {recorded} blocks: {summary}"
    result = np.load(work.path / "ordered.npy")
    np.testing.assert_allclose(result[::50], a[::50].astype("f8") @ b, rtol=1e-5)
    return {"arithmetic": summary["arithmetic"], "sha256": hashlib.sha256(result.tobytes()).hexdigest()}


def product_status(work):
    unpack(work, "0.5.0", "general", factor=1)
    status = work.result("status general.npy")
    return status | shape({"advice": status["advice"]})


def matmul_0_5_0(work):
    a = operand((6, 4), 7, "i4")
    np.save(work.path / "a.npy", a)
    np.save(work.path / "x.npy", a[1].astype("f2"))
    np.savetxt(work.path / "a.csv", a, "%d", ",")
    lines = {
        "a.npy a.npy --transpose-a --dtype auto": a.T @ a,
        "a.npy a.npy --transpose-b --dtype float32 --check": a @ a.T,
        "a.npy x.npy --dtype float64": a @ a[1],
        "x.npy x.npy --dtype auto": a[1] @ a[1],
        "a.npy x.npy --op sub": a - a[1],
        "a.csv x.npy --header-a yes": a[1:] @ a[1],
        "x.npy a.csv --header-b no --transpose-b": a @ a[1],
    }
    seen = {}
    for line, expected in lines.items():
        default = "" if "--dtype" in line else "--dtype float32"  # that of the release
        summary = work.result(f"matmul {line} {default} -o c.npy --standalone 1 --threads 1")
        result = np.load(work.path / "c.npy")
        assert np.array_equal(result, expected) and result.dtype == summary["dtype"], line
        seen[line] = shape(summary, {*STABLE, "dtype", "blocks_resumed"})
    work.run("matmul a.npy a.npy --transpose-a -o c.csv --standalone 0")
    seen["csv"] = work.text("c.csv")
    for line in ("a.npy", "a.npy a.npy", "a.npy x.npy --dtype int8", "a.csv x.npy --header-a maybe"):
        seen[line] = exit_code(work.coordinator(f"matmul {line} -o c.npy --standalone 0"))
    return seen


def matrix_service(work, program="matrix_client"):
    client = programs.old_binary(work, program, "lib/libgradwire.so.0")
    service = work.coordinator("serve --socket service.sock --standalone 1 --threads 1")
    assert service.stdout.readline().startswith("ready "), "the service did not announce that it is ready"
    seen = client("service.sock", "local")
    assert client("service.sock", "nodes") == seen, "the node's results differ"
    seen |= programs.run_python(work, sys.executable, f"{program}.py", "service.sock")
    service.terminate()
    return seen | {"exit_code": exit_code(service)}
