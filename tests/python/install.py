# SPDX-License-Identifier: MIT
"""Builds a wheel from a git URL, installs it and uses it outside the checkout."""
import os
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
ENVIRONMENT = {key: value for key, value in os.environ.items()
               if not key.startswith(("GRADWIRE_", "GIT_", "PYTHONPATH"))} | {"GRADWIRE_BIND": "127.0.0.1:0"}
WITHOUT_TORCH = """
import gradwire, importlib.metadata, importlib.resources, sys
assert gradwire.__file__.startswith(sys.prefix)
assert (importlib.resources.files("gradwire") / "py.typed").is_file()
assert [name[:5] for name in importlib.metadata.requires("gradwire") if "extra ==" not in name] == ["numpy"]
model, x, y = gradwire.Model(1, [gradwire.layers.dense(2)]), [[-1.0], [1.0]], ["no", "yes"]
model.fit(x, y, epochs=20, lr=1, nodes=1)
assert list(model.predict(x)) == y
gradwire.rdt.Listener("127.0.0.1:0").close()
assert not {"torch", "sklearn", "pandas", "onnx"} & sys.modules.keys()
"""
AUTOLOAD = """
import torch, torch.distributed as dist
dist.init_process_group("gradwire", store=dist.HashStore(), rank=0, world_size=1)
assert dist.all_reduce(torch.ones(1), async_op=True).get_future().wait() == [1]
"""


def main(directory):
    def run(*command):
        subprocess.run(command, cwd=directory, env=ENVIRONMENT, check=True)

    # A new repository, so that uncommitted changes are tested too.
    repository, python = directory / "source.git", directory / "env/bin/python"
    git = ["git", "-c", "user.name=test", "-c", "user.email=", f"--git-dir={repository}", f"--work-tree={ROOT}"]
    run("git", "init", "-q", "--bare", repository)
    run(*git, "add", "-A")
    run(*git, "commit", "-q", "--no-gpg-sign", "-m", "test")
    offline = ["-q", "--no-index", "--no-deps", "--no-cache-dir"]
    # Without optimization, which takes most of the compiler's time.
    run(sys.executable, "-m", "pip", "wheel", *offline, "--no-build-isolation", "-Ccmake.build-type=None",
        f"git+{repository.as_uri()}")
    run(sys.executable, "-m", "venv", "--system-site-packages", "--without-pip", "env")
    run(python, "-m", "pip", "install", *offline, "--ignore-installed", *directory.glob("gradwire-*-py3-none-*.whl"))
    run("env/bin/gradwire-coordinator", "--version")
    run("env/bin/gradwire-node", "--version")
    run("env/bin/gradwire-export", "--help")
    run(python, "-c", WITHOUT_TORCH)
    run(python, "-c", AUTOLOAD)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name:
        main(Path(name))
