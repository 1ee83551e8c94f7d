# SPDX-License-Identifier: MIT
"""Machines on switches, each with its own network, host name and /etc/hosts, inside a namespace of the test's own."""

import itertools
import os
import subprocess
import sys

from gradwire import BIN, ROOT, Place
from launch import environment

PATH = f"{BIN}:{os.environ['PATH']}:/usr/sbin:/sbin"
_PORT_NUMBERS = itertools.count()


class Machine:
    def __init__(self, place, name, hosts):
        """`hosts` has further lines for /etc/hosts. As on Debian, the machine's own name is 127.0.1.1."""
        self.place = place
        (place.path / f"{name}.hosts").write_text(f"::1 localhost\n127.0.0.1 localhost\n127.0.1.1 {name}\n{hosts}")
        (place.path / "host.conf").write_text("multi on\n")
        script = f"hostname {name}; mount --bind {name}.hosts /etc/hosts; ip link set lo up; echo; exec cat"
        holder = place.start("unshare", "-nmu", "sh", "-ec", script, stdin=subprocess.PIPE)
        assert holder.stdout.readline(), holder.log.read_text()
        self.pid = holder.pid
        self.enter = ("nsenter", "-t", str(holder.pid), "-n", "-m", "-u", "env", "-C", str(place.path))
        self.variables = {"RESOLV_HOST_CONF": place.path / "host.conf"}

    def shell(self, script):
        subprocess.run([*self.enter, "sh", "-ec", script], check=True)

    def plug(self, device, address, switch=None):
        """Without a switch, the interface leads nowhere."""
        port = f"port{next(_PORT_NUMBERS)}"
        master = f"master {switch}" if switch else ""
        subprocess.run(
            f"ip link add {port} {master} up type veth peer name {device} netns {self.pid}".split(), check=True
        )
        self.shell(
            f"ip address add {address} dev {device} {'nodad' if ':' in address else ''}; ip link set {device} up;"
            f"until ip link show {device} | grep -q 'state UP'; do sleep 0.01; done"
        )

    def start(self, *command, **variables):
        package = {"PYTHONPATH": ROOT / "python", "PYTHONDONTWRITEBYTECODE": 1, "HOME": self.place.path}
        env = environment(**package, **self.variables, **variables)
        return self.place.start(*self.enter, *command, env=env, stdin=subprocess.DEVNULL)


class Lan(Place):
    """It has one switch, named `switch`."""

    def __enter__(self):
        subprocess.run(["ip", "link", "add", "switch", "up", "type", "bridge"], check=True)
        return self

    def __exit__(self, *error):
        subprocess.run(["ip", "link", "delete", "switch"], check=True)
        super().__exit__(*error)


def torch_python():
    if not os.environ.get("GRADWIRE_PYTHON"):
        print("GRADWIRE_PYTHON is not set: skipped")
        sys.exit(77)
    return os.environ["GRADWIRE_PYTHON"]


def isolate():
    """Runs the script again in its own namespaces, unless it is there. All that it starts ends with it."""
    if "GRADWIRE_UNSHARED" in os.environ:
        return
    unshare = ["unshare", "-rnp", "--mount-proc", "--kill-child"]
    env = os.environ | {"GRADWIRE_UNSHARED": "1", "PATH": PATH}
    if subprocess.run([*unshare, "ip", "link", "add", "type", "veth"], env=env, check=False).returncode != 0:
        print("cannot create network namespaces with veth: skipped")
        sys.exit(77)
    os.execvpe("unshare", [*unshare, "sh", "-c", '"$@"; exit $?', "sh", sys.executable, "-B", *sys.argv], env)
