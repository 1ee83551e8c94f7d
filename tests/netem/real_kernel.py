#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Boots Debian's kernel under qemu and runs guest.py in it: real_kernel.py BUILD [CASE...]"""
import shutil
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "e2e"))
from qemu_guest import MODULES, boot, copy_files, is_available, output, unpack_kernel

ROOT = Path(__file__).resolve().parents[2]
PROGRAMS = ("/usr/bin/python3", "/usr/bin/sh", "/usr/bin/env", "/usr/bin/busybox", "/usr/bin/ip",
            "/usr/bin/nsenter", "/usr/bin/unshare", "/usr/bin/setpriv", "/usr/sbin/tc",
            "/usr/sbin/ethtool")
INIT = """#!/usr/bin/sh
export PATH=/usr/bin
busybox mkdir -p /proc /dev /tmp
busybox chmod 1777 /tmp
busybox mount -t proc proc /proc
busybox mount -t devtmpfs dev /dev
busybox ip link set lo up
for module in {modules}; do busybox insmod /modules/$module.ko*; done
echo 8388608 >/proc/sys/net/core/rmem_max
setpriv --reuid 1000 --regid 1000 --clear-groups python3 -Bu /src/tests/netem/guest.py {cases}
echo "guest exit status $?"
busybox stty sane  # waits for the console to drain
busybox reboot -f
"""


def fill_root(root, build, kernel, cases):
    stdlib = output("/usr/bin/python3", "-c", "import os; print(os.path.dirname(os.__file__))").strip()
    shutil.copytree(stdlib, f"{root}{stdlib}", ignore=shutil.ignore_patterns(
        "config-*", "test", "lib2to3", "distutils", "pydoc_data", "sitecustomize*"))
    files = {path: path for path in PROGRAMS}
    for name in ("bin-tools/linkemu", "bin/gradwire-coordinator", "bin/gradwire-node"):
        files[f"/src/build/{name}"] = build / name
    for name in ("CMakeLists.txt", "tests/netem/changes.py", "tests/netem/guest.py", "tests/e2e/gradwire.py",
                 "tests/python/ports.py"):
        files[f"/src/{name}"] = ROOT / name
    copy_files(root, files)
    shutil.copytree(ROOT / "tools/netem", root / "src/tools/netem")
    shutil.copytree(kernel / "modules", root / "modules")
    (root / "init").write_text(INIT.format(modules=" ".join(MODULES), cases=" ".join(cases)))
    output("/usr/bin/python3", "-m", "compileall", "-q", root / "src")


def main():
    if not is_available(PROGRAMS):
        return 77
    build = Path(sys.argv[1]).resolve()
    kernel = unpack_kernel(build)
    with tempfile.TemporaryDirectory(prefix="gradwire-guest-") as name:
        fill_root(Path(name), build, kernel, sys.argv[2:])
        console = boot(kernel, Path(name), mib=512)
    print(console)
    return 0 if "guest exit status 0" in console else 1


if __name__ == "__main__":
    sys.exit(main())
