# SPDX-License-Identifier: MIT
"""Builds the Debian packages and uses them as an ordinary user in an otherwise empty root.

apt resolves their dependencies against an empty package database, with this machine's sources.  The
root gets only those, so a dependency that is not declared is not there.  Packages are unpacked but
not configured, which is several times faster.
"""
import filecmp
import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "e2e"))
from gradwire import ALL_NODES, BIN, ROOT, Place, check  # noqa: E402

USER = 1000
ESSENTIAL = ("dash", "coreutils", "util-linux", "mount")
EXPECTED = {
    "librdt1": ("lib*/**/librdt.so.1",),
    "librdt-dev": ("include/rdt/rdt.h", "lib*/**/librdt*.so", "share/man/man3/rdt_send.3"),
    "libgradwire-nn-dev": ("include/nn/nn.h",),
    "gradwire": ("bin/rdt-cat", "lib*/**/libgradwire.so.0", "share/gradwire/wireshark/rdt.lua",
                 "share/gradwire/examples/fashion-mlp.json"),
}
# pivot_root, because the kernel gives no user namespaces to a process in a chroot.
ENTER = f"""
ip link set lo up
mount --bind . . && cd "$PWD"
mount -t proc proc proc
mount -t tmpfs -o mode=755 dev dev
mkdir -m 755 dev/net && mkdir -m 1777 dev/shm
mknod -m 666 dev/null c 1 3 && mknod -m 666 dev/urandom c 1 9 && mknod -m 666 dev/net/tun c 10 200
pivot_root . mnt
/bin/umount -l /mnt
cd /home
exec /usr/bin/env -i PATH=/usr/bin:/bin setpriv --reuid {USER} --regid {USER} --clear-groups "$@"
"""


def run(*command, **keys):
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, check=False, **keys)
    check(done.returncode == 0, f"{command}: exit {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def files(folder):
    return {path.relative_to(folder) for path in folder.rglob("*") if not path.is_dir()}


class Root:
    def __init__(self, work):
        self.path, self.cache = work / "root", work / "archives"
        self.home = self.path / "home"
        self.unpacked = set()
        for name in ("proc", "dev", "mnt", "tmp", "home"):
            (self.path / name).mkdir(parents=True)
        (self.cache / "partial").mkdir(parents=True)
        (self.cache / "status").touch()
        (self.path / "tmp").chmod(0o1777)

    def add(self, *debs):
        run(Path(__file__).resolve().parents[1] / "with-proxy", "apt-get", "-qq", "install",
            "--download-only", "--no-install-recommends",
            "-o", f"Dir::State::status={self.cache}/status", "-o", f"Dir::Cache={self.cache}",
            "-o", f"Dir::Cache::archives={self.cache}", *ESSENTIAL, *debs)
        for deb in {*self.cache.glob("*.deb"), *debs} - self.unpacked:
            run("dpkg-deb", "-x", deb, self.path)
            self.unpacked.add(deb)

    def run(self, command, *words):
        return run("unshare", "--mount", "--net", "--pid", "--kill-child", "sh", "-ec", ENTER, "sh",
                   *command.split(), *words, cwd=self.path)


def check_contents(work, debs):
    check(set(debs) == set(EXPECTED), str(debs))
    packaged = set()
    for name, deb in debs.items():
        run("dpkg-deb", "-x", deb, work / name)
        usr = work / name / "usr"
        for pattern in EXPECTED[name]:
            check(list(usr.glob(pattern)), f"{name} lacks {pattern}")
        for program in usr.glob("bin/*"):
            for path in (f"man/man1/{program.name}.1", f"bash-completion/completions/{program.name}"):
                check((usr / "share" / path).exists(), f"{name} lacks {path}")
        check(filecmp.cmp(usr / f"share/doc/{name}/copyright", ROOT / "LICENSE"), f"{name}: licence")
        check(not packaged & files(usr), f"in two packages: {packaged & files(usr)}")
        packaged |= files(usr)
    node = (work / "gradwire/usr/bin/gradwire-node").read_bytes()
    check(b".target sm_80" in node, "gradwire-node lacks the kernels for NVIDIA's cards")
    run("cmake", "--install", BIN.parent, "--prefix", work / "prefix")
    differing = packaged ^ files(work / "prefix")
    check(not differing, f"cpack and cmake --install differ in {differing}")


def check_training(root):
    with Place() as place:
        shutil.copytree(place.path, root.home, dirs_exist_ok=True)
        os.chown(root.home, USER, USER)
        place.train("alone", "--standalone", 0)
        expected = place.hash("alone")
    root.run("gradwire-coordinator train run.json --standalone 2 --impair loss=10% --out a", *ALL_NODES)
    link = "rate=1gbit,delay=500us,seed=0"
    root.run(f"gradwire-net-study run.json --nodes 2 --loss 10 --link {link} --out study", *ALL_NODES)
    for name in ("a", "study/loss-10"):
        summary = json.loads((root.home / name / "summary.json").read_text())
        check(summary["weights_xxh3"] == expected, f"{name}: {summary}")
    counters = json.loads((root.home / "study/loss-10.counters").read_text())
    check(sum(row["lost"] for row in counters) > 0, str(counters))


def check_matmul(root):
    import numpy as np

    a, b = np.random.default_rng(1).integers(-9, 10, (2, 200, 200)).astype("f4")  # sums are exact
    np.save(root.home / "a.npy", a)
    np.save(root.home / "b.npy", b)
    root.run("gradwire-net run --nodes 3 --profile lossy5 --link seed=0 "
             "-- gradwire-coordinator matmul a.npy b.npy -o c.npy --listen 10.77.0.1:7171 --nodes 2 "
             "-- gradwire-node --join 10.77.0.1:7171")
    check((np.load(root.home / "c.npy") == a @ b).all(), "wrong product")


def check_service(root):
    run("systemd-analyze", "verify", f"--root={root.path}", "--man=no", "--recursive-errors=no",
        "gradwire-node.service", "rdt-tunnel@example.service")


def compile_in(root, module, source):
    """This machine's compiler, with the root's pkg-config, headers and libraries."""
    flags = root.run("pkg-config --cflags --libs", module).split()
    run("cc", f"--sysroot={root.path}", source, "-o", root.home / module,
        *(flag.replace("/usr", f"{root.path}/usr", 1) for flag in flags))


def check_libraries(root):
    for module, call in (("rdt", "rdt_version"), ("gradwire", "gradwire_last_error")):
        source = root.home / "main.c"
        source.write_text(f"#include <{module}/{module}.h>\nint main(void) {{ return !{call}(); }}\n")
        compile_in(root, module, source)
        root.run(f"./{module}")
        check(f"lib{module}.so" in run("readelf", "-d", root.home / module), "not linked dynamically")
    compile_in(root, "nn", root.path / "usr/share/gradwire/examples/predict.c")


def main():
    if os.geteuid() != 0 or not shutil.which("apt-get") or not Path("/dev/net/tun").exists():
        print("skipped: needs root on Debian, and /dev/net/tun")
        return 77
    os.umask(0o022)
    with tempfile.TemporaryDirectory(prefix="gradwire-debian-") as name:
        work = Path(name)
        run("cpack", "--config", BIN.parent / "CPackConfig.cmake", "-B", work / "debs")
        debs = {deb.name.split("_")[0]: deb for deb in work.glob("debs/*.deb")}
        check_contents(work, debs)
        root = Root(work)
        root.add(debs["gradwire"])
        check_training(root)
        check_matmul(root)
        check_service(root)
        root.add(*debs.values())
        check_libraries(root)
    return 0


sys.exit(main())
