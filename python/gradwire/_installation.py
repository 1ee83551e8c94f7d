# SPDX-License-Identifier: MIT
"""Says how to install a library, or a different release of Gradwire, in the way that this Python was set up.

Gradwire is in no package index, so the advice always leads to a source tree or to a wheel's file.
"""

import contextlib
import importlib.metadata
import importlib.util
import json
import os
import re
import shlex
import shutil
import sys
import sysconfig
import urllib.parse
from pathlib import Path
from typing import Any

_OWN_FOLDER = "$HOME/.local/share/gradwire/readers"
_NEED_ONLY_NUMPY = {"h5py", "pyarrow"}
_IMAGE_ENVIRONMENT = Path("/opt/gradwire/lib/gradwire-env")  # packaging/Containerfile makes it.
_CONTAINER_FILES = (".dockerenv", "run/.containerenv")
_CONTAINER_VARIABLES = ("container", "KUBERNETES_SERVICE_HOST")
_PACKAGE = Path(__file__).resolve().parent


def is_in_container(root: Path = Path("/")) -> bool:
    return any((root / name).exists() for name in _CONTAINER_FILES) or any(map(os.environ.get, _CONTAINER_VARIABLES))


def _is_pipx() -> bool:
    return Path(sys.prefix, "pipx_metadata.json").exists()


def _is_managed() -> bool:
    return sys.prefix == sys.base_prefix and Path(sysconfig.get_path("stdlib"), "EXTERNALLY-MANAGED").exists()


def _pip_install() -> str:
    """A bare `pip` usually belongs to a different Python, since the command has an environment of its own."""
    python = shlex.quote(sys.executable)
    install = f"{python} -m pip install"
    if importlib.util.find_spec("pip"):
        return install
    if shutil.which("uv"):
        return f"uv pip install --python {python}"
    if _is_managed() and shutil.which("apt-get"):
        return f"{'sudo ' if os.geteuid() else ''}apt-get install python3-pip && {install}"
    return f"{python} -m ensurepip && {install}"


def install_command(*requirements: str) -> str:
    """Returns a command that installs or upgrades these libraries, each of which may name its version."""
    words = shlex.join(requirements)
    has_versions = all(re.search("[=<>]", requirement) for requirement in requirements)
    if _is_pipx():
        force = "--force " if has_versions else ""  # Otherwise pipx keeps a library that it has injected before.
        return f"pipx inject {force}{shlex.quote(Path(sys.prefix).name)} {words}"
    if not _is_managed() and os.access(sysconfig.get_path("platlib"), os.W_OK):
        return f"{_pip_install()} {'' if has_versions else '--upgrade '}{words}"
    if _NEED_ONLY_NUMPY.issuperset(requirements):  # A second NumPy must not hide the installed one.
        words = f"--no-deps {words}"
    search_path = _OWN_FOLDER + "${PYTHONPATH:+:$PYTHONPATH}"
    return f'{_pip_install()} --upgrade --target "{_OWN_FOLDER}" {words} && export PYTHONPATH="{search_path}"'


def _origin() -> dict[str, Any]:
    """Returns what the installer has recorded of the package's source, in the form of PEP 610."""
    for distribution in importlib.metadata.distributions(name="gradwire", path=[str(_PACKAGE.parent)]):
        with contextlib.suppress(ValueError, TypeError):
            return dict(json.loads(distribution.read_text("direct_url.json") or "{}"))
    return {}


def _package_installer() -> str:
    if _is_pipx():
        return "pipx install --force"
    if Path(sys.prefix, "uv-receipt.toml").exists():
        return "uv tool install --force"
    return _pip_install()


def upgrade_advice(version: str) -> str:
    """Returns a sentence that says how to replace this installation with that release. It may be an older one."""
    environment, origin = Path(sys.prefix), _origin()
    has_torch = importlib.util.find_spec("torch") is not None
    if not (_PACKAGE / "bin").is_dir():
        return f"Check out Gradwire {version} in {_PACKAGE.parents[1]}, and build it again"
    if environment == _IMAGE_ENVIRONMENT and is_in_container():
        option = " --build-arg TORCH=yes" if has_torch else ""
        build = f"docker build{option} -f packaging/Containerfile -t gradwire ."
        return f"Start this container again from a new image. In the source tree of Gradwire {version}, run: {build}"
    if environment.match("lib/gradwire-env"):
        options = f"--prefix {shlex.quote(str(environment.parents[1]))}{'' if has_torch else ' --no-torch'}"
        return f"In the source tree of Gradwire {version}, run: tools/install {options}"
    if "vcs_info" in origin:
        source = shlex.quote(f"git+{origin['url']}@COMMIT")
        return f"With the commit of Gradwire {version} for COMMIT, run: {_package_installer()} {source}"
    if "dir_info" in origin:
        tree = urllib.parse.unquote(urllib.parse.urlsplit(origin["url"]).path)
        return f"Check out Gradwire {version} in {tree}, and run: {_package_installer()} {shlex.quote(tree)}"
    wheel = f"./gradwire-{shlex.quote(version)}-*.whl"
    return f"Copy the wheel of Gradwire {version} here (tools/wheel builds it), and run: {_package_installer()} {wheel}"
