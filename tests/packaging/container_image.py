# SPDX-License-Identifier: MIT
"""Follows packaging/Containerfile without a container engine. Each stage is a copy of a minimal Debian 12."""

import shutil
import subprocess
from pathlib import Path

import fresh_debian

ROOT = Path(__file__).resolve().parents[2]


def instructions():
    text = (ROOT / "packaging/Containerfile").read_text().replace("\\\n", "")
    return [line.split(maxsplit=1) for line in text.splitlines() if line and not line.startswith("#")]


def variables(text):
    return dict(word.split("=", 1) for word in text.split())


def copy_context(target):
    patterns = (ROOT / ".dockerignore").read_text().splitlines()
    ignore = shutil.ignore_patterns(*(line.removeprefix("**/") for line in patterns if line.startswith("**/")))
    target.mkdir()
    for name in (line[1:] for line in patterns if line.startswith("!")):
        if (ROOT / name).is_dir():
            shutil.copytree(ROOT / name, target / name, symlinks=True, ignore=ignore)
        else:
            shutil.copy(ROOT / name, target)


def build(work):
    """Returns the root of the last stage."""
    fresh_debian.bootstrap(work / "debian")
    for name, text in instructions():
        print("==", name, text, flush=True)
        match name, text.split():
            case "FROM", ["docker.io/library/debian:12-slim", *alias]:
                root, environment = work / (alias[1] if alias else "image"), dict(fresh_debian.ENVIRONMENT)
                subprocess.run(["cp", "-a", work / "debian", root], check=True)
            case "ARG" | "ENV", _:
                environment |= variables(text)
            case "COPY", [".", target]:
                copy_context(Path(f"{root}{target}"))
            case "COPY", [stage, source, target]:
                subprocess.run(
                    ["cp", "-aT", f"{work / stage.removeprefix('--from=')}{source}", f"{root}{target}"], check=True
                )
            case "RUN", _:
                command = [*fresh_debian.CONTAINED, f"--root={root}", "--mount-proc", "sh", "-c", text]
                subprocess.run(
                    command, env=environment, stdin=subprocess.DEVNULL, timeout=fresh_debian.LIMIT_S, check=True
                )
            case _:
                assert name in ("USER", "WORKDIR", "EXPOSE", "CMD"), f"cannot imitate {name} {text}"
    return root
