# SPDX-License-Identifier: MIT
"""ENV/bin/python tools/uv_install.py ARGUMENT...: runs `uv pip install` for that environment.

uv hard-links files from its cache, so environments share one copy of each library. It does not read pip's
configuration, so this script passes on pip's indexes, certificates, proxy and timeout. They travel in variables,
because a URL may hold a password, and other users can read a command line.
"""

import ast
import math
import os
import socket
import subprocess
import sys
from pathlib import Path
from urllib.parse import unquote, urlsplit
from urllib.request import getproxies

LOCK = Path(__file__).with_name("python.lock")
PIP = (sys.executable, "-m", "pip")
SECTIONS = ("global", "install", ":env:")  # a later one overrides an earlier one
ALIASES = {"default-timeout": "timeout", "pypi-url": "index-url"}
TRUE_WORDS = ("1", "true", "t", "yes", "y", "on")
PORTS = {"http": 80, "https": 443}
CONNECT_TIMEOUT_S = 15  # as in pip


def pip_settings() -> dict[str, str]:
    """Returns the options that `pip install` takes from its files and variables."""
    listing = subprocess.check_output([*PIP, "config", "list"], text=True, env=os.environ | {"PIP_QUIET": "0"})
    settings = {}
    for section in SECTIONS:
        for line in listing.splitlines():
            key, _, literal = line.partition("=")
            if key.startswith(f"{section}.") and (value := ast.literal_eval(literal)):
                name = key.removeprefix(f"{section}.")
                settings[ALIASES.get(name, name)] = value
    return settings


def is_missing_path(location: str) -> bool:
    """pip skips such a value of find-links, but uv would fail."""
    if location.startswith("file://"):
        location = unquote(location.removeprefix("file://"))
    return "://" not in location and not os.path.exists(location)


def reachable_extra_indexes(settings: dict[str, str]) -> list[str]:
    """pip warns about an extra index that it cannot reach and uses the others, but uv would fail."""
    indexes = settings.get("extra-index-url", "").split()
    if "proxy" in settings or getproxies().keys() & {"all", *PORTS}:
        return indexes  # Only the proxy may be able to reach them.
    reachable = []
    for index in indexes:
        url = urlsplit(index)
        try:
            if url.scheme in PORTS:
                socket.create_connection((url.hostname, url.port or PORTS[url.scheme]), CONNECT_TIMEOUT_S).close()
        except (OSError, ValueError) as error:
            print(f"warning: skipping pip's extra index at {url.hostname}: {error}", file=sys.stderr)
        else:
            reachable.append(index)
    return reachable


def uv_environment(settings: dict[str, str]) -> dict[str, str]:
    """The user's own UV_* variables override pip's settings, and those override the general variables."""
    locations = map(os.path.expanduser, settings.get("find-links", "").split())
    extra_indexes = settings.get("extra-index-url", "").split()
    defaults = {
        "UV_LINK_MODE": "hardlink",
        "UV_SYSTEM_CERTS": "true",
        "UV_INDEX_URL": settings.get("index-url", ""),
        "UV_EXTRA_INDEX_URL": " ".join(extra_indexes),
        # This is pip's rule. With uv's, an extra index that has an old NumPy would hide the locked one.
        "UV_INDEX_STRATEGY": "unsafe-best-match" if extra_indexes else "",
        "UV_FIND_LINKS": ",".join(location for location in locations if not is_missing_path(location)),
        "UV_INSECURE_HOST": " ".join(settings.get("trusted-host", "").split()),
        "UV_HTTP_TIMEOUT": str(math.ceil(float(settings["timeout"]))) if "timeout" in settings else "",
    }
    bundle = settings.get("cert") or os.environ.get("REQUESTS_CA_BUNDLE") or os.environ.get("CURL_CA_BUNDLE", "")
    bundle = os.path.expanduser(bundle)
    overrides = {
        "SSL_CERT_DIR" if os.path.isdir(bundle) else "SSL_CERT_FILE": bundle,
        "SSL_CLIENT_CERT": os.path.expanduser(settings.get("client-cert", "")),
        "HTTP_PROXY": settings.get("proxy", ""),
        "HTTPS_PROXY": settings.get("proxy", ""),
    }
    layers = (defaults, os.environ, overrides)
    return {name: value for layer in layers for name, value in layer.items() if value}


def main() -> int:
    if status := subprocess.call([*PIP, "install", "--quiet", "--no-user", "--constraint", LOCK, "uv"]):
        return status
    settings = pip_settings()
    command = [sys.executable, "-m", "uv", "pip", "install", "--python", sys.executable, *sys.argv[1:]]
    if settings.get("no-index", "").lower() in TRUE_WORDS:
        command.append("--no-index")
    else:
        settings["extra-index-url"] = " ".join(reachable_extra_indexes(settings))
    os.execve(sys.executable, command, uv_environment(settings))


if __name__ == "__main__":
    sys.exit(main())
