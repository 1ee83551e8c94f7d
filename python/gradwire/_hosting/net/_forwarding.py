# SPDX-License-Identifier: MIT
"""Recognizes a host in WSL2 or a container, and says what must be forwarded to it. Nothing here uses the network."""
import contextlib
import os
import subprocess
from pathlib import Path

from ..._installation import is_in_container
from ...errors import InputError
from ._ticket import Address, given_addresses

_ROOT = Path("/")
_WSLINFO_S = 5
_WSL_CREATOR = "{40E0AC32-46A5-438A-A0B2-2B479E8F2E90}"  # names WSL in the rules of the Hyper-V firewall
# A provider's variables for the public address, and for the public port to which it maps an inner one.
_MAPPINGS = (("Vast.ai", "PUBLIC_IPADDR", "VAST_UDP_PORT_"), ("Vast.ai", "PUBLIC_IPADDR", "VAST_TCP_PORT_"),
             ("RunPod", "RUNPOD_PUBLIC_IP", "RUNPOD_TCP_PORT_"))


def public_addresses(own: Address) -> dict[Address, str]:
    """Returns the addresses that a provider forwards to `own`, each with the provider's name."""
    providers = {}
    for provider, host_variable, port_prefix in _MAPPINGS:
        public_host, public_port = os.environ.get(host_variable), os.environ.get(f"{port_prefix}{own.port}")
        if public_host and public_port and not own.is_loopback():
            with contextlib.suppress(InputError):  # The user then gets the advice for a container.
                public, = given_addresses([f"{public_host.strip()}:{public_port.strip()}"], 0)
                providers[public] = provider
    return providers


def _provider_advice(own: Address) -> str:
    return "; ".join(f"{name} forwards {public} to this host" for public, name in public_addresses(own).items())


def _container_advice(port: int, has_address: bool) -> str | None:
    if "RUNPOD_POD_ID" in os.environ:
        remedy = f"add {port} to the pod's exposed TCP ports"
    elif "VAST_CONTAINERLABEL" in os.environ:
        remedy = f"add `-p {port}:{port}/udp` to the instance's Docker options"
    elif is_in_container(_ROOT):
        remedy = f"publish port {port}, as with `docker run -p {port}:{port}/udp -p {port}:{port}/tcp`"
    else:
        return None
    request = "" if has_address else ". Give the outer HOST:PORT to --address, here or on those machines"
    return (f"this host is in a container. For machines outside its network, {remedy}, or tunnel to that port with "
            f"SSH{request}")


def _is_wsl2() -> bool:
    try:
        release = (_ROOT / "proc/sys/kernel/osrelease").read_text()
    except OSError:
        return False
    return "microsoft-standard" in release or "WSL2" in release


def _is_mirrored() -> bool:
    """A WSL that lacks wslinfo is taken to have its default, which is NAT."""
    try:
        done = subprocess.run(["wslinfo", "--networking-mode"], stdin=subprocess.DEVNULL, capture_output=True,
                              timeout=_WSLINFO_S)
    except (OSError, subprocess.TimeoutExpired):
        return False
    return done.stdout.strip() == b"mirrored"


def _wsl_advice(own: Address, has_address: bool) -> str | None:
    if not _is_wsl2():
        return None
    if _is_mirrored():
        return ("this host is in WSL2 with mirrored networking. To let other machines in, run this once in PowerShell "
                "as administrator:\n"
                f"    New-NetFirewallHyperVRule -Name Gradwire{own.port} -DisplayName Gradwire -Direction Inbound "
                f"-VMCreatorId '{_WSL_CREATOR}' -Protocol UDP -LocalPorts {own.port}")
    request = "" if has_address else "Give the IP address of Windows to --address, here or on the other machines. "
    return (f"this host is in WSL2, so Windows must forward TCP port {own.port} to it. {request}"
            "Run these in PowerShell as administrator:\n"
            f"    netsh interface portproxy add v4tov4 listenport={own.port} connectport={own.port} "
            f"connectaddress={own.host}\n"
            f"    New-NetFirewallRule -DisplayName Gradwire -Direction Inbound -Protocol TCP -LocalPort {own.port}")


def forwarding_advice(own: Address, *, has_address: bool) -> str | None:
    """`own` is where the host listens. Containers come first, since those of Docker Desktop have WSL2's kernel."""
    if own.is_loopback():
        return None
    return _provider_advice(own) or _container_advice(own.port, has_address) or _wsl_advice(own, has_address)
