# SPDX-License-Identifier: MIT
"""Finds a secret that all ranks have, with which they get the ticket from rank 0."""

import contextlib
import hashlib
import os
import secrets
import subprocess
import sys
import tempfile
from pathlib import Path

from ...errors import InputError, PeerError
from ..host._pool import state_directory
from ._placement import Placement


def _from_torchrun() -> bytes:
    command = [sys.executable, "-P", "-m", f"{__package__}._store_program"]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True)
    if done.returncode != 0:
        reason = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise PeerError(f"cannot reach torchrun's store ({reason}); set GRADWIRE_KEY_FILE on all machines instead")
    return done.stdout.split()[-1]


def _from_home() -> bytes:
    """The first rank to link its file wins, also on NFS."""
    path = state_directory() / "launcher.key"
    if not path.exists():
        path.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile("w", dir=path.parent) as candidate, contextlib.suppress(FileExistsError):
            print(secrets.token_hex(32), file=candidate, flush=True)
            os.fsync(candidate.fileno())
            os.link(candidate.name, path)
    return path.read_bytes()


def _secret(placement: Placement) -> bytes:
    if path := os.environ.get("GRADWIRE_KEY_FILE"):
        return Path(path).read_bytes()
    if not placement.is_one_machine:
        if os.environ.get("TORCHELASTIC_USE_AGENT_STORE") == "True":
            return _from_torchrun()
        if job_key := os.environ.get("OMPI_MCA_orte_precondition_transports"):  # mpirun draws it for each job.
            return job_key.encode()
    return _from_home()


def shared_key(placement: Placement) -> bytes:
    advice = "set GRADWIRE_KEY_FILE to a file from `gradwire-coordinator keygen` that all ranks have"
    try:
        secret = _secret(placement).strip()
    except OSError as error:
        raise InputError(f"cannot get the ranks' key from {error.filename}: {error.strerror}; {advice}") from None
    if not secret:
        raise InputError(f"the ranks' key file is empty; {advice}")
    return hashlib.sha256(secret).digest()
