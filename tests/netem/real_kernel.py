#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Boots Debian's kernel under qemu and runs guest.py in it: real_kernel.py BUILD [CASE...]

The guest's clock counts instructions and skips idle time.  All its files are in the initramfs and it
has no disk or network card, so the speed and load of the host cannot affect what it measures.
"""
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
MODULES = ("llc", "stp", "bridge", "veth", "sch_netem", "sch_tbf")  # in dependency order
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


def output(*command, **keys):
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, **keys).stdout


def unpack_kernel(cache):
    """Downloads the package that apt would install, and keeps the kernel and our modules."""
    package = re.search(r"Depends: (\S+)", output("apt-cache", "depends", "linux-image-cloud-amd64"))[1]
    if not (cache / package).exists():
        cache.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=cache) as name:
            work = Path(name)
            output("apt-get", "-qq", "download", package, cwd=work)
            output("dpkg-deb", "-x", *work.glob("*.deb"), work / "all")
            (work / "kept/modules").mkdir(parents=True)
            shutil.copy(*work.glob("all/boot/vmlinuz-*"), work / "kept/vmlinuz")
            for module in MODULES:
                shutil.copy(*work.glob(f"all/**/{module}.ko*"), work / "kept/modules")
            (work / "kept").rename(cache / package)
    return cache / package


def fill_root(root, build, kernel, cases):
    stdlib = output("/usr/bin/python3", "-c", "import os; print(os.path.dirname(os.__file__))").strip()
    shutil.copytree(stdlib, f"{root}{stdlib}", ignore=shutil.ignore_patterns(
        "config-*", "test", "lib2to3", "distutils", "pydoc_data", "sitecustomize*"))
    files = {path: path for path in PROGRAMS}
    for name in ("bin-tools/linkemu", "bin/gradwire-coordinator", "bin/gradwire-node"):
        files[f"/src/build/{name}"] = build / name
    # ldd fails for a static busybox, but still lists the libraries of the rest.
    needed = subprocess.run(["ldd", *files.values()], capture_output=True, text=True, check=False)
    files.update((path, path) for path in re.findall(r"(/\S+) \(0x", needed.stdout))
    for name in ("CMakeLists.txt", "tests/netem/changes.py", "tests/netem/guest.py", "tests/e2e/gradwire.py",
                 "tests/python/ports.py"):
        files[f"/src/{name}"] = ROOT / name
    for inside, source in files.items():
        Path(f"{root}{inside}").parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, f"{root}{inside}")
    shutil.copytree(ROOT / "tools/netem", root / "src/tools/netem")
    shutil.copytree(kernel / "modules", root / "modules")
    (root / "init").write_text(INIT.format(modules=" ".join(MODULES), cases=" ".join(cases)))
    output("/usr/bin/python3", "-m", "compileall", "-q", root / "src")
    output("chmod", "-R", "a+rx", root)


def main():
    os.environ["LC_ALL"] = "C"
    missing = [name for name in ("qemu-system-x86_64", "apt-get", *PROGRAMS) if not shutil.which(name)]
    if missing or platform.machine() != "x86_64":
        print("skipped: needs Debian on x86-64", *missing)
        return 77
    build = Path(sys.argv[1]).resolve()
    kernel = unpack_kernel(build / "guest-kernel")
    with tempfile.TemporaryDirectory(prefix="gradwire-guest-") as name:
        work = Path(name)
        fill_root(work / "root", build, kernel, sys.argv[2:])
        output("sh", "-c", "find . | busybox cpio -o -H newc >../initramfs", cwd=work / "root")
        # norandmaps lets qemu reuse translated code from one process to the next.
        console = output(
            "qemu-system-x86_64", "-nodefaults", "-display", "none", "-nic", "none", "-no-reboot",
            "-m", "512", "-accel", "tcg", "-icount", "shift=0,sleep=off", "-rtc", "clock=vm",
            "-cpu", "qemu64,+rdrand", "-serial", "stdio", "-kernel", kernel / "vmlinuz",
            "-initrd", work / "initramfs", "-append",
            "console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests init_on_alloc=0 "
            "norandmaps tsc=reliable tsc_early_khz=1000000 no_timer_check",
            stdin=subprocess.DEVNULL, timeout=540)
    print(console)
    return 0 if "guest exit status 0" in console else 1


if __name__ == "__main__":
    sys.exit(main())
