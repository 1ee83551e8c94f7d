# SPDX-License-Identifier: MIT
"""usage: PYTHON tests/python/install.py [--arch aarch64] WHEEL

Installs and uses the wheel of tools/wheel as the user nobody, in a root that holds only glibc 2.28 and PYTHON, which
must be a conda environment with pip, PyTorch, transformers and peft. Needs root, and the ordinary build to compare
weights with.

With --arch aarch64, the root holds Debian 12's arm64 glibc and Python instead, which run under qemu-user. That needs
Linux 6.7, and downloads PyTorch with its CUDA libraries into build/aarch64.
"""
import ctypes
import json
import os
import pty
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
import zipfile
from pathlib import Path

import aarch64_root
import numpy as np

SOURCE = Path(__file__).resolve().parents[2]
ORDINARY = Path(os.environ.get("GRADWIRE_BIN", SOURCE / "build/bin"))
AARCH64 = sys.argv[1:3] == ["--arch", "aarch64"]
ARGUMENTS = sys.argv[3 if AARCH64 else 1:]
TIMEOUT = 1800
NOBODY = 65534
AES128_GCM = 4  # in enum rdt_cipher
# PyTorch needs the user's name, and the root has no /etc/passwd.
ENVIRONMENT = {"PATH": "/home/env/bin", "HOME": "/home", "USER": "nobody", "GRADWIRE_BIND": "127.0.0.1:0"}
if AARCH64:
    # A child of qemu-user hangs if another thread held the lock of GLib's slice allocator during the fork.
    ENVIRONMENT["G_SLICE"] = "always-malloc"
PIPED = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
CONFIG = {
    "model": {"input": [8, 8], "loss": "cross_entropy", "layers": [
        {"conv": 16, "kernel": 3, "pad": 1}, "batch_norm", "relu", {"max_pool": 2}, {"dense": 24}, "tanh",
        {"dropout": 0.1}, {"dense": 3}]},
    "data": {"train": {"images": "train.npz", "labels": "train.npz"}},
    "train": {"epochs": 3, "batch": 32, "leaf": 8, "optimizer": {"name": "adam", "lr": 0.01, "schedule": "cosine"}},
}
WITHOUT_TORCH = """
import gradwire, importlib.metadata, importlib.resources, sys
assert gradwire.__file__.startswith(sys.prefix)
assert gradwire.__version__ == importlib.metadata.version("gradwire")
assert (importlib.resources.files("gradwire") / "py.typed").is_file()
required = [name.partition(">")[0] for name in importlib.metadata.requires("gradwire") if "extra ==" not in name]
assert required == ["numpy", "pathspec", "python-calamine"] and "pathspec" not in sys.modules
import pathspec, python_calamine
model, x, y = gradwire.Model(1, [gradwire.layers.dense(2)]), [[-1.0], [1.0]], ["no", "yes"]
model.fit(x, y, epochs=20, lr=1, nodes=1)
assert list(model.predict(x)) == y
gradwire.rdt.Listener("127.0.0.1:0").close()
assert not {"torch", "sklearn", "pandas", "onnx"} & sys.modules.keys()
"""
ALL_REDUCE = """
import gradwire, numpy, os
rank = int(os.fork() == 0)
with gradwire.Group(rank, 2, "127.0.0.1:7200") as group:
    values = numpy.arange(100_000, dtype="f4") * (rank + 1)
    group.all_reduce(values)
assert (values == numpy.arange(100_000) * 3).all()
assert rank == 1 or os.wait()[1] == 0
"""
CIPHER = """
import gradwire, os, pathlib
key = pathlib.Path("cipher.key")
key.touch(0o600)
key.write_text(os.urandom(32).hex())
with gradwire.rdt.Listener("127.0.0.1:0", key_file=key) as listener:
    with gradwire.rdt.Endpoint.connect(listener.address, key_file=key) as client:
        client.send(bytes(100_000))
        server = listener.accept(10)
        assert server.receive() == bytes(100_000)
        print(client.stats()["cipher"])
"""
AUTOLOAD = """
import os, torch, torch.distributed as dist
rank = int(os.fork() == 0)
dist.init_process_group("gradwire", store=dist.FileStore("store", 2), rank=rank, world_size=2)
values = torch.ones(50, 50) @ torch.full((50, 50), rank + 1.0)
assert (dist.all_reduce(values, async_op=True).get_future().wait()[0] == 150).all()
dist.destroy_process_group()
assert rank == 1 or os.wait()[1] == 0
"""


def mount(root, target, *arguments):
    (root / target).mkdir(parents=True, exist_ok=True)
    subprocess.run(["mount", *arguments, root / target], check=True)


class Wheel(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.wheel, cls.root = map(Path, ARGUMENTS)
        cls.home = cls.root / "home"
        toolchain = (cls.wheel.resolve().parents[1 if AARCH64 else 0] / "toolchain").resolve()
        cls.toolchain = os.fsencode(toolchain)
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        mount(cls.root, "", "-t", "tmpfs", "-o", "mode=755", "none")
        mount(cls.root, "tmp", "-t", "tmpfs", "none")
        mount(cls.root, "home", "-t", "tmpfs", "-o", f"mode=700,uid={NOBODY}", "none")
        mount(cls.root, "proc", "-t", "proc", "none")
        mount(cls.root, "dev", "--rbind", "/dev")
        if AARCH64:
            aarch64_root.fill(cls.root, mount)
        else:
            for glibc in ("lib64", "usr/lib64/gconv"):
                mount(cls.root, glibc, "-o", "bind,ro", toolchain / "x86_64-conda-linux-gnu/sysroot" / glibc)
            mount(cls.root, sys.prefix.lstrip("/"), "-o", "bind,ro", sys.prefix)

        shutil.copy(cls.wheel, cls.home)
        python = aarch64_root.PYTHON if AARCH64 else sys.executable
        cls.call(python, "-m", "venv", "--system-site-packages", "--without-pip", "env")
        cls.call("python", "-m", "pip", "install", "--no-index", "--no-deps", "--ignore-installed", cls.wheel.name)
        random = np.random.default_rng(0)
        np.savez(cls.home / "train.npz", x=random.normal(size=(96, 8, 8)), y=np.arange(96) % 3)
        (cls.home / "run.json").write_text(json.dumps(CONFIG))

    @classmethod
    def start(cls, *command, environment=ENVIRONMENT, **streams):
        def enter():
            os.chroot(cls.root)
            os.chdir("/home")
            os.setgroups([])
            os.setgid(NOBODY)
            os.setuid(NOBODY)

        return subprocess.Popen(command, env=environment, preexec_fn=enter, text=True, **(streams or PIPED))

    @staticmethod
    def finish(process):
        output, _ = process.communicate(timeout=TIMEOUT / 3)
        assert process.returncode == 0, f"{process.args} exited with {process.returncode}:\n{output}"
        return output

    @classmethod
    def call(cls, *command):
        return cls.finish(cls.start(*command))

    def test_the_programs_start_on_the_glibc_of_the_tag(self):
        system = self.call("python", "-c", "import os; print(os.confstr('CS_GNU_LIBC_VERSION'), os.uname().machine)")
        self.assertEqual(system, "glibc 2.36 aarch64\n" if AARCH64 else "glibc 2.28 x86_64\n")
        self.assertIn("manylinux_2_36_aarch64" if AARCH64 else "manylinux_2_28_x86_64", self.wheel.name)
        version = self.wheel.name.split("-")[1]
        self.assertIn(version, self.call("gradwire-coordinator", "--version"))
        self.assertIn(version, self.call("gradwire-node", "--version"))
        self.call("gradwire-export", "--help")

    @unittest.skipUnless(AARCH64, "only Debian's Python brings libraries that the wheel could use by mistake")
    def test_only_glibc_is_loaded_from_the_system(self):
        glibc = (aarch64_root.DEBIAN / "packages/libc6.list").read_text().split()
        (package,) = self.home.glob("env/lib/python3.*/site-packages/gradwire")
        for binary in (*package.glob("bin/*"), *package.glob("lib/*.so"), *package.glob("lib/*blas*")):
            loaded = self.call("/lib/ld-linux-aarch64.so.1", "--list", binary.relative_to(self.home))
            system = re.findall(r"=> (/(?:usr/)?lib/aarch64\S+)", loaded)
            self.assertTrue(system, loaded)
            self.assertEqual([library for library in system if f".{library}" not in glibc], [])

    def test_a_joined_node_trains_the_weights_of_the_ordinary_build(self):
        node = self.start("gradwire-node", "--join", "127.0.0.1:7171")
        self.call("gradwire-coordinator", "train", "run.json", "--listen", "127.0.0.1:7171", "--nodes", "1",
                  "--out", "joined")
        self.finish(node)
        subprocess.run([ORDINARY.resolve() / "gradwire-coordinator", "train", "run.json", "--standalone", "0",
                        "--out", "local"], cwd=self.home, check=True, capture_output=True)
        joined, local = (json.loads((self.home / run / "summary.json").read_text()) for run in ("joined", "local"))
        self.assertEqual(joined["weights_xxh3"], local["weights_xxh3"])

    def test_it_multiplies(self):
        a, b = np.random.default_rng(1).integers(-9, 9, (2, 300, 300)).astype("f4")
        np.save(self.home / "a.npy", a)
        np.save(self.home / "b.npy", b)
        self.call("gradwire-coordinator", "matmul", "a.npy", "b.npy", "-o", "c.npy", "--standalone", "2")
        np.testing.assert_array_equal(np.load(self.home / "c.npy"), a @ b)

    @unittest.skipIf(AARCH64, "QEMU ignores the limit")
    def test_its_openblas_has_buffers_for_256_threads(self):
        """Under a limit on the address space, all buffers are taken at the start."""
        np.save(self.home / "ones.npy", np.ones((300, 300), "f4"))
        limited = ("import os, resource, sys; resource.setrlimit(resource.RLIMIT_AS, (2**37, 2**37)); "
                   "os.execvp(sys.argv[1], sys.argv[1:])")
        command = "gradwire-coordinator matmul ones.npy ones.npy -o square.npy --standalone 0 --threads 256"
        self.assertNotIn("OpenBLAS warning", self.call("python", "-c", limited, *command.split()))

    @unittest.skipIf(AARCH64, "emulates an x86-64 CPU")
    def test_its_openblas_gives_the_same_bits_on_zen4(self):
        (library,) = self.home.glob("env/lib/python3.*/site-packages/gradwire/lib/libopenblas-gradwire.so.0")
        program = self.home / "blas_on_zen4"
        subprocess.run(["cc", SOURCE / "tests/packaging/blas_on_zen4.c", "-ldl", "-o", program], check=True)
        subprocess.run([program, library], env={}, check=True, timeout=TIMEOUT / 3)

    @unittest.skipIf(AARCH64, "intel-ipsec-mb is for x86-64")
    def test_it_encrypts_with_a_library_that_has_a_kernel_for_zen3(self):
        """Without its library, librdt would fall back to libsodium's AES-256-GCM, and report nothing."""
        (path,) = self.home.glob("env/lib/python3.*/site-packages/gradwire/lib/libIPSec_MB-gradwire.so.*")
        library = ctypes.CDLL(path)
        for function in ("pre", "enc", "dec"):
            self.assertTrue(hasattr(library, f"aes_gcm_{function}_128_vaes_avx2"), function)
        self.assertEqual(int(self.call("python", "-c", CIPHER)), AES128_GCM)

    def test_it_finds_the_nearest_rows(self):
        shutil.copy(SOURCE / "tests/python/installed_nearest.py", self.home)
        self.call("python", "installed_nearest.py")

    @unittest.skipIf(AARCH64, "that root has no transformers")
    def test_it_fine_tunes(self):
        shutil.copy(SOURCE / "tests/python/installed_finetune.py", self.home)
        self.call("python", "installed_finetune.py")

    def test_the_manual_and_the_completion_are_installed(self):
        for name in ("man/man1/gradwire.1", "bash-completion/completions/gradwire"):
            self.assertIn("finetune", (self.home / "env/share" / name).read_text())

    def test_top_finds_the_terminal(self):
        self.call("gradwire-coordinator", "train", "run.json", "--standalone", "0", "--out", "shown")
        screen, terminal = pty.openpty()
        top = self.start("gradwire-coordinator", "top", "shown", stdin=terminal, stdout=terminal,
                         environment=ENVIRONMENT | {"TERM": "xterm-256color"})
        os.close(terminal)
        drawn = b""
        while b"\x1b[?1049h" not in drawn:  # xterm's alternate screen
            drawn += os.read(screen, 4096)
        os.write(screen, b"q")
        self.finish(top)

    def test_the_package_works_without_pytorch(self):
        self.call("python", "-c", WITHOUT_TORCH)

    def test_the_package_all_reduces(self):
        self.call("python", "-c", ALL_REDUCE)

    def test_pytorch_finds_the_backend(self):
        self.call("python", "-c", AUTOLOAD)

    @unittest.skipIf(AARCH64, "runs outside the root")
    def test_the_wheel_of_plain_pip_works_with_the_libraries_it_was_built_with(self):
        def run(*command):
            environment = {"GRADWIRE_BIND": "127.0.0.1:0", "LD_LIBRARY_PATH": self.toolchain + b"/lib"}
            self.finish(subprocess.Popen(command, cwd=self.home, env=environment, text=True, **PIPED))

        (plain,) = self.wheel.resolve().parent.glob("plain/*.whl")
        run(sys.executable, "-m", "venv", "--system-site-packages", "--without-pip", "plain")
        run("plain/bin/python", "-m", "pip", "install", "--no-index", "--no-deps", "--ignore-installed", plain)
        run("plain/bin/gradwire-coordinator", "--version")
        run("plain/bin/python", "-c", WITHOUT_TORCH)

    def test_no_file_refers_to_the_build_machine(self):
        with zipfile.ZipFile(self.wheel) as archive:
            self.assertEqual([name for name in archive.namelist() if self.toolchain in archive.read(name)], [])

    def test_the_node_has_kernels_for_nvidia_cards(self):
        with zipfile.ZipFile(self.wheel) as archive:
            with_ptx = [name for name in archive.namelist() if b".target sm_80" in archive.read(name)]
        self.assertIn("gradwire-node", [Path(name).name for name in with_ptx])

    def test_each_bundled_library_is_listed_with_its_licence(self):
        (site,) = self.home.glob("env/lib/python3.*/site-packages")
        (folder,) = site.glob("gradwire-*.dist-info/licenses/bundled")
        index = (folder / "README.txt").read_text()
        libraries = [path.name for path in site.glob("gradwire/lib/*-gradwire.so*")]
        self.assertIn("liburing-gradwire.so.2", libraries)  # the build would succeed without it
        for library in libraries:
            self.assertIn(library, index)
        lgpl = folder / ("LGPL-2.1" if AARCH64 else "libmicrohttpd/COPYING")
        self.assertIn("LESSER GENERAL PUBLIC LICENSE", lgpl.read_text())
        self.assertRegex(index, r"source: \S+/libmicrohttpd(-[\d.]+tar|/[\d.]+-)")


if __name__ == "__main__":
    if os.getpid() == 1:
        unittest.main(argv=sys.argv[:1])
    if len(ARGUMENTS) != 1 or os.geteuid() != 0:
        sys.exit(__doc__)
    # The namespaces take the mounts and any remaining process with them.
    with tempfile.TemporaryDirectory() as directory:
        command = ["unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc", sys.executable, *sys.argv,
                   directory]
        if AARCH64:
            aarch64_root.download()
            sys.exit(aarch64_root.call_in_user_namespace(command, TIMEOUT))
        sys.exit(subprocess.call(command, timeout=TIMEOUT))
