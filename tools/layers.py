#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Check that every #include, and every import of the Python package, obeys the map of docs/architecture.md.

Run from the root of the tree.  A layer is a path prefix.  A file may include its own
layer, the layers its row names, and the system headers its row names (ANY: all of them).
The longest prefix wins, so one file may have a row of its own.  A C file outside every
layer is a fault, and so is a layer without a file: a check that looked at nothing must
not say that all is well.
"""
import os
import pathlib
import posixpath
import re
import sys

import engine_interface
import operation_tables
import python_layers

PURE = {"assert.h", "errno.h", "float.h", "inttypes.h", "limits.h", "math.h", "stdalign.h",
        "stdbool.h", "stddef.h", "stdint.h", "stdlib.h", "string.h"}
FILES = PURE | {"stdio.h"}
TEXT = FILES | {"stdarg.h"}
ANY = {"*"}

PUBLIC = {"rdt/include/", "nn/include/"}
ENGINE_BASE = {"nn/src/base/", "nn/src/model/"}

LAYERS = {
    # prefix                may include layers               may include <system>
    "rdt/include/":         (set(),                          PURE),
    "rdt/core/":            ({"rdt/include/"},               PURE),
    "rdt/uring/":           ({"rdt/include/", "rdt/core/util/sized.h", "rdt/core/util/bytes.h",
                              "rdt/core/endpoint/busy_rtt.h"}, ANY),
    "rdt/blocking/":        ({"rdt/include/", "rdt/core/util/sized.h", "rdt/uring/"}, ANY),
    "rdt/trace/":           ({"rdt/include/"},               FILES | {"fcntl.h", "sys/stat.h", "unistd.h"}),
    "rdt/keyfile/":         ({"rdt/include/"},               FILES | {"fcntl.h", "sys/random.h", "sys/stat.h", "unistd.h",
                                                                      "sys/statfs.h", "sys/statvfs.h"}),
    "rdt/linkfile/":        ({"rdt/include/"},               FILES | {"fcntl.h", "sys/stat.h", "unistd.h"}),
    "rdt/tools/":           ({"rdt/include/"},               ANY),
    "rdt/cmake/":           (set(),                          ANY),
    "rdt/examples/":        ({"rdt/include/"},               ANY),
    "rdt/core/util/reservation.c": ({"rdt/core/"}, PURE | {"sys/mman.h", "sys/resource.h", "unistd.h"}),
    "nn/include/":          (set(),                          FILES),
    "nn/src/":              ({"nn/include/", "nn/src/formulas/"} | ENGINE_BASE, TEXT),
    "nn/src/formulas/":     (set(),                          PURE),
    # The back ends and their reference share the model and the formulas, and nothing else.
    "nn/src/reference/":    ({"nn/include/", "nn/src/formulas/"} | ENGINE_BASE, TEXT),
    "nn/src/gpu/":          ({"nn/include/", "nn/src/formulas/", "nn/src/gpu/", "nn/src/dataset/augment.h"}
                             | ENGINE_BASE, TEXT),
    "nn/src/gpu/kernels/":  ({"nn/src/formulas/"},           {"stdbool.h", "stdint.h", "host_dialect.h"}),
    "nn/src/gpu/drivers/opencl.c": ({"nn/include/", "nn/src/gpu/"} | ENGINE_BASE, TEXT | {"sched.h", "stdatomic.h"}),
    "nn/src/gpu/device.c":  ({"nn/include/", "nn/src/gpu/"}, PURE | {"unistd.h"}),
    "nn/src/gpu/drivers/context.h": ({"nn/src/gpu/"},        {"pthread.h"}),
    "nn/src/gpu/drivers/modules.c": ({"nn/src/gpu/"} | ENGINE_BASE, PURE | {"pthread.h", "signal.h", "stdatomic.h", "unistd.h"}),
    "nn/src/gpu/budget.c":  ({"nn/src/gpu/"},                {"pthread.h"}),
    "nn/src/gpu/drivers/support.c": ({"nn/include/", "nn/src/gpu/"} | ENGINE_BASE, TEXT | {"stdatomic.h", "unistd.h"}),
    "nn/src/base/":         ({"nn/include/", "nn/src/formulas/", "nn/src/base/"}, TEXT),
    "nn/src/model/":        ({"nn/include/", "nn/src/formulas/"} | ENGINE_BASE, TEXT),
    "nn/src/base/file_bytes.c": ({"nn/include/"} | ENGINE_BASE, TEXT | {"sys/mman.h"}),
    "nn/src/readers/loader/folder.c":  ({"nn/src/", "nn/include/"},     TEXT | {"dirent.h", "sys/stat.h"}),
    "nn/src/readers/loader/image_cache.c": ({"nn/src/", "nn/include/"},
                                    TEXT | {"dirent.h", "fcntl.h", "sys/stat.h", "sys/statvfs.h", "unistd.h"}),
    "nn/src/readers/io/image_png.c":   ({"nn/src/", "nn/include/"},     TEXT | {"setjmp.h"}),
    "nn/src/readers/io/image_jpeg.c":  ({"nn/src/", "nn/include/"},     TEXT | {"setjmp.h"}),
    "nn/src/readers/io/gunzip.c":      ({"nn/src/"},                    TEXT | {"dlfcn.h", "sys/mman.h"}),
    "nn/src/readers/io/file.c":        ({"nn/src/", "nn/include/"},
                              TEXT | {"fcntl.h", "sys/mman.h", "sys/stat.h", "sys/vfs.h", "time.h", "unistd.h"}),
    "nn/src/blas/gemm.c":        ({"nn/src/", "nn/include/"},     TEXT | {"sys/mman.h", "sys/resource.h", "unistd.h"}),
    "nn/src/blas/library_copy.c": ({"nn/src/"}, TEXT | {"fcntl.h", "sys/mman.h", "sys/sendfile.h", "unistd.h"}),
    "cluster/":             ({"cluster/", "rdt/include/"},   TEXT),
    "cluster/access/":      ({"cluster/", "rdt/include/"},   ANY),
    "cluster/util/state_directory.c": ({"cluster/"},         TEXT | {"pwd.h", "sys/stat.h", "unistd.h"}),
    "cluster/runtime/host.c":       ({"cluster/", "rdt/include/"},   ANY),
    "cluster/config/config_value.c": ({"cluster/"},                 TEXT | {"sys/stat.h"}),
    "cluster/util/clock.c":      ({"cluster/"},                   PURE | {"time.h"}),
    "cluster/util/cpu_group.c":  ({"cluster/"},                   TEXT | {"fcntl.h", "unistd.h"}),
    "cluster/util/cpu_wait.c":   ({"cluster/"},                   TEXT | {"fcntl.h", "unistd.h"}),
    "cluster/util/machine.c":    ({"cluster/"},                   TEXT | {"ctype.h", "dirent.h", "sched.h",
                                  "sys/resource.h", "sys/stat.h", "sys/sysinfo.h", "unistd.h"}),
    "cluster/runtime/lookup.c":   ({"cluster/", "rdt/include/"},  ANY),
    "cluster/runtime/recorder.c": ({"cluster/", "rdt/include/"},  TEXT | {"time.h"}),
    "nn/src/base/memory.c":      ({"nn/include/"},                TEXT | {"sys/mman.h"}),
    "nn/src/base/cpu.c":         ({"nn/src/"},                    TEXT | {"sys/auxv.h"}),
    "cluster/util/cgroup.c":     ({"cluster/"},                   TEXT | {"fcntl.h", "unistd.h"}),
    "cluster/util/memory.c":     ({"cluster/"},                   TEXT | {"unistd.h"}),
    "cluster/runtime/background.c": ({"cluster/"},                   ANY),
    "cluster/runtime/background.h": ({"cluster/"},                   ANY),
    "cluster/runtime/interfaces.c": ({"cluster/"},                   ANY),
    "cluster/runtime/memory_watch.c": ({"cluster/"},                 ANY),
    "cluster/runtime/owner.c":      ({"cluster/"},                   ANY),
    "cluster/runtime/process.c":    ({"cluster/"},                   ANY),
    "cluster/runtime/python_child.c": ({"cluster/"},                 ANY),
    "cluster/runtime/python_child.h": (set(),                        PURE | {"sys/types.h"}),
    "cluster/runtime/shared_memory.c": ({"cluster/"},                ANY),
    "cluster/runtime/tunnel.c":     ({"cluster/"},                   ANY),
    "cluster/runtime/tunnel.h":     ({"cluster/", "rdt/include/"},   TEXT | {"poll.h"}),
    "cluster/threads/":     (set(),                          PURE | {"stdatomic.h"}),
    "cluster/threads/thread_system.c": ({"cluster/threads/"}, ANY),
    "cluster/collective/":  ({"cluster/util/bytes.h"},       PURE | {"stdatomic.h"}),
    "cluster/group/":       ({"cluster/collective/layout.h", "cluster/collective/route.h", "cluster/util/bytes.h",
                              "cluster/collective/packer.h", "cluster/collective/shared_queues.h",
                              "rdt/include/"}, PURE),
    "cluster/member/":      ({"cluster/", "rdt/include/"},   PURE),
    "cluster/secagg/":      ({"cluster/util/bytes.h"},       PURE),
    "lib/include/":         (set(),                          PURE),
    "lib/src/":             ({"lib/include/", "cluster/collective/", "cluster/group/", "cluster/proto/service.h",
                              "cluster/runtime/background.h", "cluster/runtime/interfaces.h",
                              "cluster/runtime/shared_memory.h", "cluster/util/clock.h", "rdt/include/"}, ANY),
    "lib/src/access.c":     ({"lib/", "cluster/access/"}, ANY),
    "lib/src/api.c":        ({"lib/", "cluster/access/job_key.h", "cluster/runtime/shared_memory.h"}, ANY),
    "lib/src/address.c":    ({"lib/", "cluster/runtime/lookup.h", "cluster/util/text.h"}, ANY),
    "lib/src/load.c":       ({"lib/", "cluster/util/cgroup.h", "cluster/util/clock.h"}, ANY),
    "lib/src/elastic/":     ({"lib/", "cluster/", "rdt/include/"}, PURE),
    "lib/src/elastic/api.c": ({"lib/", "cluster/", "rdt/include/"}, ANY),
    "lib/src/elastic/runner.c": ({"lib/", "cluster/", "rdt/include/"}, ANY),
    "lib/src/elastic/runner.h": ({"lib/", "cluster/", "rdt/include/"}, ANY),
    "lib/src/split/":       ({"lib/", "cluster/", "rdt/include/"}, PURE),
    "lib/src/split/api.c":  ({"lib/", "cluster/", "rdt/include/"}, ANY),
    "lib/src/elastic/block.c": ({"lib/", "cluster/runtime/background.h"}, ANY),
    "lib/src/elastic/options.c": ({"lib/", "cluster/", "rdt/include/"}, PURE | {"sys/random.h"}),
    "cluster/proto/service.h": (set(),                       PURE),
    "lib/examples/":        ({"lib/include/"},               FILES),
    "coordinator/":         ({"coordinator/", "cluster/", "train/", "blocks/"} | PUBLIC, ANY),
    # --standalone 0 runs a node inside the coordinator's process.
    "coordinator/driver/in_process.c": ({"coordinator/", "cluster/", "node/"} | PUBLIC, ANY),
    "train/":               ({"cluster/", "nn/include/"},    PURE | {"stdatomic.h"}),
    "train/chosen_device.c": ({"train/", "cluster/", "nn/include/"}, PURE | {"fcntl.h", "unistd.h"}),
    "train/table_converter.c": ({"train/", "cluster/", "nn/include/"}, ANY),
    "blocks/":              ({"blocks/matrix_device.h", "blocks/model_memory.h", "cluster/", "nn/include/"},    PURE | {"fenv.h"}),
    "blocks/inference.c":   ({"blocks/", "cluster/", "nn/include/"}, PURE | {"stdatomic.h"}),
    "blocks/layer_threads.c": ({"blocks/", "cluster/", "nn/include/"}, PURE | {"fenv.h", "stdatomic.h"}),
    "blocks/search/rounded_corpus.c": ({"blocks/", "cluster/"},     PURE | {"stdatomic.h"}),
    "blocks/kernel.c":      ({"blocks/", "cluster/", "nn/include/"}, PURE | {"semaphore.h"}),
    "blocks/matrix_device.h": ({"cluster/", "nn/include/", "train/device_choice.h"}, PURE),
    "blocks/matrix_device.c": ({"blocks/", "cluster/", "nn/include/"}, PURE | {"stdatomic.h"}),
    "blocks/screen.c":      ({"blocks/", "cluster/", "nn/include/"}, PURE | {"sys/auxv.h"}),
    "blocks/file_fingerprint.c": ({"blocks/", "nn/include/"}, PURE | {"unistd.h"}),
    "blocks/matrix_file.c": ({"blocks/", "cluster/"},        PURE | {"fcntl.h", "fenv.h", "sys/uio.h", "unistd.h"}),
    "blocks/model_memory.h": ({"blocks/", "nn/include/"},    {"pthread.h", "sys/queue.h"}),
    "blocks/device_panels.c": ({"blocks/"},                  PURE | {"pthread.h", "stdatomic.h", "sys/queue.h"}),
    "blocks/strip_pool.c":  ({"blocks/", "cluster/"},        PURE | {"pthread.h"}),
    # What the Python package computes in the caller's process.
    "python/native/":             ({"cluster/", "blocks/", "nn/include/"}, ANY),
    "python/native/predict.c":    ({"python/native/", "cluster/", "coordinator/", "nn/include/"}, ANY),
    "python/native/evaluate.c":   ({"python/native/", "cluster/", "coordinator/", "nn/include/"}, ANY),
    "python/native/evaluate.h":   ({"python/native/"},                   ANY),
    "python/native/cards.c":      ({"python/native/", "train/", "nn/include/"}, ANY),
    "python/native/model.c":      ({"python/native/", "cluster/", "coordinator/"}, ANY),
    "python/native/model.h":      ({"python/native/", "coordinator/"},   ANY),
    "python/native/sample_file.c": ({"python/native/", "cluster/", "coordinator/", "nn/include/"}, ANY),
    "python/native/sample_file.h": ({"python/native/", "train/"},        ANY),
    "python/native/matrices/":    ({"cluster/", "blocks/", "python/native/", "coordinator/", "lib/include/", "lib/src/error.h",
                              "lib/src/matrix/service_future.h"} | PUBLIC, ANY),
    "node/":                ({"cluster/", "train/", "blocks/"} | PUBLIC, ANY),
    "examples/":            ({"nn/include/"},                ANY),
    "tests/":               ({"rdt/", "nn/", "cluster/", "coordinator/", "train/", "blocks/", "python/native/", "node/", "lib/",
                              "tools/"}, ANY),
    "tools/bench/cores/":   ({"cluster/threads/"},           ANY),
    "tools/bench/core/":    ({"rdt/"},                       ANY),
    "tools/bench/nn/layer_bench.c": ({"nn/"},                ANY),
    "tools/bench/nn/":      ({"cluster/", "train/", "coordinator/", "coordinator/job/"} | PUBLIC, ANY),
    "tools/":               ({"cluster/", "lib/include/"} | PUBLIC, ANY),
}
# The step functions: no clock, socket, file or thread.
for folder in ("membership", "job", "strategy", "train", "federated", "elastic", "dispatch"):
    LAYERS[f"coordinator/{folder}/"] = ({"coordinator/", "cluster/"} | PUBLIC, PURE)
LAYERS["coordinator/dispatch/"] = ({"coordinator/", "cluster/", "blocks/"} | PUBLIC, PURE | {"sys/queue.h"})
for stem in ("node", "matmul/matrix", "matmul/panel_exchange", "matmul/panel_store", "matmul/tile_queue",
             "matmul/panel_disk", "train/constants", "train/executor", "train/supply",
             "train/trainer", "train/transfer", "train/link_timer", "train/peer_load",
             "doctor/inspector", "doctor/link_test", "federated/site"):
    LAYERS[f"node/{stem}.c"] = ({"node/", "train/", "blocks/", "cluster/"} | PUBLIC, PURE)
for stem in ("bootstrap", "links", "mailbox", "member", "mux", "posts", "sequencer", "sockets", "topology"):
    LAYERS[f"lib/src/{stem}.c"] = ({"lib/", "rdt/include/"}, FILES)
for layer, (allowed, system) in LAYERS.items():
    if layer.startswith(("cluster/", "lib/src/")):
        LAYERS[layer] = (allowed | {"cluster/util/numbers.h"}, system)

# Subfolders, lowest layer first.  A file may include only its own folder and those before it.
FOLDER_ORDER = {
    "rdt/core/": ("util", "wire", "crypto", "recovery", "cc", "repair", "flow", "msg", "conn", "endpoint", "sim"),
    "nn/src/":   ("formulas", "base", "model", "dataset", "reference", "cpu", "gpu", "blas", "readers"),
    "nn/src/readers/": ("text", "io", "data", "table", "loader"),
    "cluster/":  ("threads", "util", "collective", "group", "secagg", "schedule", "proto", "config", "runtime", "member",
                  "access"),
    "coordinator/": ("membership", "job", "strategy", "train", "federated", "elastic", "dispatch", "store", "search",
                     "listen", "status", "launch", "driver", "setup", "run", "serve", "matmul", "inference", "cmd"),
}

# One door per outside thing: the header, and the only files that may include it.
DOORS = {
    "liburing.h":  ("rdt/uring/", "tools/bench/transport/peer_uring.c", "tests/"),
    "xxhash.h":    ("rdt/core/wire/frame.c", "nn/src/base/hash.c", "nn/src/readers/io/file_hash.c", "tests/"),
    "sodium.h":    ("rdt/core/util/keyed.c", "rdt/core/crypto/", "cluster/proto/token.c", "cluster/access/job_key.c",
                    "cluster/secagg/secret.c", "tests/"),
    "intel-ipsec-mb.h": ("rdt/core/crypto/gcm_ipsec_mb.c", "rdt/cmake/", "tests/rdt/test_gcm.c"),
    "openssl/evp.h": ("rdt/core/crypto/gcm_libcrypto.c",),
    "openssl/crypto.h": ("rdt/core/crypto/gcm_libcrypto.c",),
    "dlfcn.h":     ("nn/src/blas/", "nn/src/gpu/drivers/", "nn/src/readers/io/gunzip.c",
                    "rdt/core/crypto/gcm_ipsec_mb.c", "rdt/cmake/", "tests/",
                    "tools/bench/matmul/scalapack_peer.c"),
    "sys/auxv.h":  ("blocks/screen.c", "rdt/core/crypto/gcm_ipsec_mb.c", "rdt/core/crypto/gcm_libcrypto.c",
                    "nn/src/base/cpu.c"),
    "cpuid.h":     ("cluster/collective/cpu_features.c", "nn/src/base/cpu.c", "rdt/core/util/cpu.c",
                    "tests/packaging/blas_on_zen4.c"),
    "arm_neon.h":  ("blocks/screen_lanes.h", "nn/src/cpu/kernels/lanes.h", "cluster/collective/equalize.c",
                    "rdt/core/repair/gf256.c"),
    "emmintrin.h": ("nn/src/cpu/kernels/lanes.h", "rdt/core/util/copy.c"),
    "immintrin.h": ("nn/src/blas/thin_lanes.h", "nn/src/cpu/kernels/lanes.h", "blocks/elements.c", "cluster/collective/equalize.c",
                    "blocks/search/exact_score.c", "blocks/screen_lanes.h", "tests/matmul/emulated_vnni.h",
                    "rdt/core/repair/gf256.c"),
    "zlib.h":      ("nn/src/readers/io/file.c", "nn/src/readers/io/image_png_orientation.c", "tests/"),
    "zip.h":       ("nn/src/readers/io/npz.c", "coordinator/store/npz_writer.c"),
    "iconv.h":     ("nn/src/readers/io/encoding.c",),
    "png.h":       ("nn/src/readers/io/image_png.c",),
    "jpeglib.h":   ("nn/src/readers/io/image_jpeg.c",),
    "jerror.h":    ("nn/src/readers/io/image_jpeg.c",),
    "tiffio.h":    ("nn/src/readers/io/image_tiff.c",),
    "webp/decode.h": ("nn/src/readers/io/image_webp.c",),
    "webp/demux.h": ("nn/src/readers/io/image_webp.c",),
    "libexif/exif-data.h": ("nn/src/readers/io/image_decoder.c",),
    "jansson.h":   ("cluster/config", "nn/src/model/spec.c", "nn/src/model/blocks.c",
                    "nn/src/readers/io/table.c", "nn/src/readers/io/safetensors.c", "nn/src/readers/table/json_rows.c",
                    "nn/src/readers/text/names.c", "nn/src/readers/data/schema_json.c", "coordinator/listen/", "coordinator/serve/",
                    "coordinator/inference/",
                    "coordinator/status/", "coordinator/driver/monitor.c", "coordinator/run/resume.c",
                    "coordinator/setup/class_weights.c",
                    "coordinator/cmd/operate.c", "coordinator/cmd/top.c",
                    "coordinator/cmd/explain", "coordinator/store/decision_json.c",
                    "examples/", "tests/"),
    "curses.h":    ("coordinator/cmd/top.c",),
    "microhttpd.h": ("coordinator/listen/http.c",),
    "check.h":     ("tests/",),
    "pthread.h":   ("coordinator/listen/", "coordinator/serve/", "coordinator/inference/", "lib/src/matrix/service_link.h",
                    "lib/src/elastic/runner.h", "train/backends/opener.c", "nn/src/gpu/budget.c",
                    "nn/src/gpu/drivers/context.h", "nn/src/gpu/drivers/modules.c",
                    "lib/src/port.c", "lib/src/stripes.c", "blocks/strip_pool.c", "blocks/model_memory.h", "python/native/",
                    "blocks/device_panels.c",
                    "coordinator/status/board.c", "coordinator/matmul/failure.c", "coordinator/matmul/journal_writer.c",
                    "coordinator/matmul/input_hasher.c", "cluster/runtime/background.h",
                    "node/disk/disk_threads.c", "coordinator/search/match_log.c", "coordinator/search/top_table.c",
                    "rdt/blocking/", "rdt/uring/generation.c", "rdt/examples/threaded_echo.c",
                    "rdt/tools/", "cluster/runtime/host.c", "cluster/threads/thread_system.c", "tools/bench/", "tests/"),
    "threads.h":   (),
    "rdt/uring.h": ("rdt/include/", "rdt/uring/", "rdt/examples/", "cluster/runtime/host.c", "cluster/runtime/lookup.c", "lib/src/",
                    "rdt/tools/tunnel/", "tools/", "tests/"),
}

# Where an #include "name" is looked for, after the directory of the file itself.
ROOTS = ("", "rdt/include/", "nn/include/", "lib/include/")
INCLUDE = re.compile(r'^\s*#\s*include\s*([<"])([^>"]+)[>"]')
NOT_OURS = re.compile(r"build.*|runs|node_modules|\..*")


def layer_of(path):
    return max((p for p in LAYERS if path.startswith(p)), key=len, default=None)


def resolve(name, here, known):
    for base in (str(here.parent) + "/",) + ROOTS:
        path = posixpath.normpath(base + name)
        if path in known:
            return path
    return None


def tree():
    for folder, folders, files in os.walk("."):
        folders[:] = [name for name in folders if not NOT_OURS.fullmatch(name)]
        yield from (pathlib.Path(folder, name).as_posix() for name in files if name.endswith((".c", ".h")))


def faults_of(path, known, graph):
    mine = layer_of(path)
    if mine is None:
        yield f"{path}: belongs to no layer: give it a row in tools/layers.py"
        return
    layers, system = LAYERS[mine]
    for number, line in enumerate(pathlib.Path(path).read_text().splitlines(), 1):
        match = INCLUDE.match(line)
        if not match:
            continue
        name = match[2]
        target = resolve(name, pathlib.PurePosixPath(path), known)
        where = f"{path}:{number}"
        if name in DOORS and not path.startswith(DOORS[name]):
            doors = ", ".join(DOORS[name]) or "no file"
            yield f"{where}: <{name}> may only be included by {doors}"
        if target:
            graph.setdefault(path, set()).add(target)
            theirs = layer_of(target)
            if theirs != mine and target not in layers and not theirs.startswith(tuple(layers)):
                yield f"{where}: {mine} must not depend on {theirs} ({target})"
        elif name not in DOORS and "*" not in system and name not in system:
            yield f"{where}: {mine} is not allowed <{name}>"


def order_faults(path, targets):
    for root, names in FOLDER_ORDER.items():
        if not path.startswith(root):
            continue
        folders = tuple(f"{root}{name}/" for name in names)
        rank = next((i for i, folder in enumerate(folders) if path.startswith(folder)), None)
        if rank is None:
            yield f"{path}: its folder is not listed in FOLDER_ORDER in tools/layers.py"
            continue
        for target in sorted(targets):
            if target.startswith(folders[rank + 1:]):
                yield f"{path}: {folders[rank]} must not include the higher layer of {target}"


def cycles(graph):
    found, state = [], {}

    def visit(path, trail):
        state[path] = "open"
        for target in sorted(graph.get(path, ())):
            if state.get(target) == "open":
                found.append("include cycle: " + " -> ".join(trail + [path, target]))
            elif target not in state:
                visit(target, trail + [path])
        state[path] = "done"

    for path in sorted(graph):
        if path not in state:
            visit(path, [])
    return found


def main():
    files = sorted(tree())
    known, graph, faults = set(files), {}, []
    present = {layer_of(path) for path in files}
    for layer in LAYERS:
        if layer not in present:
            faults.append(f"{layer}: no file in this layer: moved, or not the root of the tree")
    for path in files:
        faults += faults_of(path, known, graph)
        faults += order_faults(path, graph.get(path, ()))
    faults += cycles(graph)
    faults += operation_tables.faults(files)
    faults += python_layers.faults()
    faults += engine_interface.faults()
    print("\n".join(faults) or f"layers: {len(files)} files, no fault")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
