# SPDX-License-Identifier: MIT
"""Unchanged curl, ssh and rsync work through rdt-cat's tunnel, between two emulated machines at 5 % loss.

    tunnel_programs.py BUILD

The servers listen only on the loopback of their machine. Needs root and TUN; exits with 77 without.
"""

import filecmp
import random
import re
import subprocess
import sys

import networks  # It takes BUILD from the command line, and makes the following module importable.

# isort: split
from gradwire import BIN, check, main, wait_until

CLIENT, SERVER = 0, 1
LINK = "rate=50mbit,delay=20ms,loss=5%,seed=1"
SSH = "ssh -F none -i key -o UserKnownHostsFile=known -o BatchMode=yes -p 8022"
SSHD = 'mount -t tmpfs -o mode=755 none /run && mkdir /run/sshd && exec /usr/sbin/sshd -D -e -f "$0"'


def finish(process):
    output, error = process.communicate(timeout=networks.LIMIT_S)
    check(process.returncode == 0, f"exit {process.returncode}: {process.args}\n{output}{error}")
    return output


class Machines:
    def __init__(self, yard):
        self.yard = yard
        self.path = yard.path / "files"
        self.path.mkdir()
        yard.env["PATH"] = f"{BIN}:/usr/bin:/bin"
        yard.env["XDG_STATE_HOME"] = str(self.path)
        for name in [name for name in yard.env if name == "RDT_KEY" or name.lower().endswith("_proxy")]:
            del yard.env[name]
        yard.net("up", "lab", "--nodes", 2, "--link", LINK)

    def start(self, node, command):
        return self.yard.start("exec", "lab", node, "--", "sh", "-c", command, cwd=self.path, stdin=subprocess.DEVNULL)

    def run(self, command):
        return finish(self.start(CLIENT, command))

    def serve(self, node, name, command, pattern):
        """Returns the match of its output, which goes to a private file."""
        log = self.path / f"{name}.log"
        log.touch(0o600)
        self.start(node, f"{command} >>{log} 2>&1")
        wait_until(lambda: re.search(pattern, log.read_text()), f"{name} prints {pattern}")
        return re.search(pattern, log.read_text())

    def tunnel(self, port, target):
        listener = f"rdt-cat --listen :{port} --to {target}"
        command = self.serve(SERVER, f"listener-{port}", listener, "on the other side, run: (.*)\n")[1]
        self.serve(CLIENT, f"client-{port}", command, "connected to")

    def check_copy(self, name):
        check(filecmp.cmp(self.path / "site/large", self.path / name, shallow=False), f"{name} differs")


def start_servers(machines):
    path, source = machines.path, random.Random(1)
    (path / "site").mkdir()
    (path / "site/large").write_bytes(source.randbytes(5_000_000))
    for number in range(50):
        (path / f"site/{number}").write_bytes(source.randbytes(source.randrange(40_000)))
    machines.run("ssh-keygen -q -t ed25519 -N '' -f key")
    (path / "known").write_text("* " + (path / "key.pub").read_text())
    (path / "sshd").write_text(
        f"ListenAddress 127.0.0.1:22\nHostKey {path}/key\nAuthorizedKeysFile {path}/key.pub\n"
        "AuthenticationMethods publickey\nStrictModes no\nPidFile none\n"
    )
    machines.serve(SERVER, "sshd", f"unshare -m sh -c '{SSHD}' {path}/sshd", "listening")
    machines.serve(SERVER, "web", f"{sys.executable} -u -m http.server -b 127.0.0.1 -d site 8080", "Serving")


def programs():
    with networks.Yard() as yard:
        machines = Machines(yard)
        path = machines.path
        start_servers(machines)
        machines.tunnel(7800, "127.0.0.1:8080")
        machines.tunnel(7822, "22")

        machines.run("curl -fsS -Z --create-dirs --output-dir curl -O 127.0.0.1:8081/large -O '127.0.0.1:8081/[0-49]'")
        machines.run("diff -r site curl")

        check("10.77.0.2/" in machines.run(f"{SSH} 127.0.0.1 ip -4 address"), "ssh has not reached the server")
        machines.run(f"{SSH} 127.0.0.1 cat <site/large >echoed")
        machines.check_copy("echoed")

        machines.run(f"rsync -a -e '{SSH}' site/ 127.0.0.1:{path}/pushed")
        machines.run(f"rsync -a -e '{SSH}' 127.0.0.1:{path}/pushed/ pulled")
        machines.run("diff -r site pulled")

        # A connection that is made during an outage completes after it.
        yard.net("set", "lab", SERVER, "loss=100%")
        download = machines.start(CLIENT, "curl -fsS -o late http://127.0.0.1:8081/large")
        machines.run("sleep 4")
        yard.net("set", "lab", SERVER, LINK)
        finish(download)
        machines.check_copy("late")
        counters = yard.show("lab")["counters"]
        check(all(node["lost"] > node["put"] / 40 for node in counters), f"too little was lost: {counters}")


if __name__ == "__main__":
    networks.skip_without_tun()
    main({"programs": programs})
