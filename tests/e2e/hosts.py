#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""--hosts and --hostfile with OpenSSH.

The script moves into network, mount and process namespaces of its own, with its own users and ssh configuration. Each
host has a further network namespace with an sshd, and cannot see the directory of the built programs.
"""

import json
import os
import pty
import re
import shlex
import shutil
import signal
import socket
import subprocess
import termios
from pathlib import Path

import manual
from gradwire import (
    ALL_NODES,
    BIN,
    COORDINATOR,
    ENDLESS,
    NODE,
    Place,
    finish,
    main,
    more_steps,
    one_line,
    stop_and_compare,
    wait_for,
    wait_until,
)
from launchers import isolate, require
from matrix_jobs import PRODUCT, SEARCH, SERVICE, check_product, check_search, use_service, write_inputs

LAB = Path("/run/lab")
HASH_OF_SESAME = "$5$gradwire$43VKBIfGuBeu2oCRaWXrUdAJEB8NQ29/97mXOuBAT15"
PROFILES = {
    "bash": (".bash_profile", 'PATH="$HOME/my tools:$PATH"; export GRADWIRE_ZONE=lab; printf hello'),
    "zsh": (".zprofile", 'PATH="$HOME/my tools:$PATH"'),
    "tcsh": (".login", 'setenv PATH "$HOME/my tools:$PATH"'),
    "fish": (".config/fish/config.fish", 'status is-login; and set PATH "$HOME/my tools" $PATH; printf hello >&2'),
}
SERVER = f"""HostKey {LAB}/key
AuthorizedKeysFile {LAB}/key.pub
AuthenticationMethods publickey
StrictModes no
PidFile none
Banner {LAB}/banner
SetEnv GRADWIRE_CACHE=off OPENBLAS_NUM_THREADS=1
"""
CLIENT = f"""Host b
    HostName 192.0.2.3
    RequestTTY force
    RemoteCommand sleep 300
Host c behind-*
    HostName 192.0.2.4
    ProxyJump a
Host refusing head
    Port 23
Host silent
    HostName 192.0.2.99
Host new-*
    HostKeyAlias unknown
    UserKnownHostsFile /dev/null
Host locked
    IdentityFile {LAB}/locked
Host * !locked
    IdentityFile {LAB}/key
Host *
    HostName 192.0.2.2
    User plain
    IdentityAgent none
    KexAlgorithms ecdh-sha2-nistp256
    UserKnownHostsFile {LAB}/known
"""


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True)


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text + "\n")
    return path


def install_node(path):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.symlink_to(LAB / "gradwire-node")


def set_up_users():
    shells = dict.fromkeys(("root", "plain", "bare", "old"), "/bin/sh")
    shells |= {name: shutil.which(require(name)) for name in PROFILES}
    users = [f"{name}:*:0:0::{LAB}/{name}:{program}" for name, program in shells.items()]
    users.append(f"guarded:{HASH_OF_SESAME}:0:0::/:/bin/sh")
    write(LAB / "passwd", "\n".join([*users, "sshd:*:99:99::/run/sshd:/bin/false"]))
    shutil.copy(NODE, LAB)
    install_node(LAB / "plain/.local/bin/gradwire-node")
    (LAB / "bare").mkdir()
    for name, (profile, text) in PROFILES.items():
        write(LAB / name / profile, text)
        install_node(LAB / name / "my tools/gradwire-node")
    released = """#!/bin/sh
        [ "$1" = --version ] && exec echo gradwire-node 0.6.0
        echo "gradwire-node: --join -: invalid address (allowed: HOST:PORT or [IPV6]:PORT)" >&2; exit 2"""
    write(LAB / "old/.local/bin/gradwire-node", released).chmod(0o755)


def set_up_lab():
    sshd = shutil.which(require("sshd"))
    shell("mount -t tmpfs -o mode=755 none /run; mkdir /run/sshd")
    socket.sethostname("head.lab")
    set_up_users()
    write(LAB / "root/.ssh/config", CLIENT)
    write(LAB / "server", SERVER)
    write(LAB / "banner", "Authorized use only\ngradwire-node 9 is installed here\n" + "=" * 5000)
    shell(f"""cd {LAB}; mount --bind passwd /etc/passwd
        ssh-keygen -q -t ecdsa -N '' -f key; echo "* $(cat key.pub)" >known
        cp key locked; ssh-keygen -q -p -a 1 -N sesame -f locked >/dev/null
        ip link set lo up; ip link add lan up type bridge; ip address add 192.0.2.1/24 dev lan""")
    for number in (2, 3, 4):
        forwarding = "yes" if number == 2 else "no"  # Only that one is a jump host.
        shell(f"""ip netns add host{number}
            ip link add to{number} up master lan type veth peer name eth0 netns host{number}
            ip netns exec host{number} sh -ec 'ip link set lo up; ip link set eth0 up
                ip address add 192.0.2.{number}/24 dev eth0; mount -t tmpfs none "$0"
                {sshd} -f {LAB}/server -o AllowTcpForwarding={forwarding} -E {LAB}/log{number}' \\
                {shlex.quote(str(BIN))}""")
        wait_until(lambda log=LAB / f"log{number}": "listening" in log.read_text(), "sshd listens")
    shell("ip neighbour add 192.0.2.99 lladdr 02:00:00:00:00:99 dev lan")  # Its packets vanish.


def processes(*names):
    found = []
    for path in Path("/proc").glob("[0-9]*"):
        try:
            if (path / "comm").read_text().strip() in names and (path / "cmdline").read_text():
                found.append(path)
        except (FileNotFoundError, ProcessLookupError):  # It ended after the listing.
            continue
    return found


def wait_for_no_processes():
    wait_until(lambda: not processes("ssh", "gradwire-node", "gradwire-hosts"), "all processes end", within=60)


def start(place, *words):
    """Without a terminal, and in a process group of its own."""
    return place.coordinator(*words, stdin=subprocess.DEVNULL, start_new_session=True)


def jobs():
    """The hosts are aliases, one with settings for interactive use and one behind a jump host."""
    with Place() as place:
        write_inputs(place)
        words = manual.command("clusters", "gradwire nearest")
        out, error = finish(start(place, *words[1:], "--nodes", 3, "--json"))
        assert json.loads(out)["nodes"] == 3 and "Authorized" not in error, error
        assert all(json.loads(line) for line in error.splitlines())
        check_search(place)
        service = start(place, *SERVICE, "--hosts", "a,head", "--nodes", 2)  # This machine has no sshd.
        use_service(place, service, 2)
        finish(service)
        wait_for_no_processes()


def shells_and_paths():
    with Place() as place:
        write(place.path / "hosts", "# lab\r\nbash@a slots=3 max_slots=8\r\nzsh@a:4\n\ntcsh@a\ntcsh@a\nssh://fish@b:22")
        finish(start(place, "train", "run.json", "--out", "out", "--hostfile", "hosts", "--nodes", 4))
        threads = dict(re.findall(r"joining node=(\S+) .* threads=(\d+)", place.events("out")))
        assert threads.items() > {"a": "3", "a-2": "4", "a-3": "2"}.items(), threads
        assert (place.path / "out/status.json").read_text().count('"zone_name":"lab"') == 1

        write_inputs(place)
        awkward = 'it\'s "$(touch made)" `touch made`; !! \\\\ */nöde'
        for name in PROFILES:
            install_node(LAB / name / awkward)
        finish(start(place, *PRODUCT, "--hostfile", "hosts", "--nodes", 4, "--remote-node", f"~/{awkward}"))
        check_product(place)
        assert not [*LAB.glob("*/made"), *place.path.glob("made")]

        install_node(LAB / "bare/conda/gradwire-node")
        hosts = ("--hosts", "localhost,bare@a,b,zsh@b", "--nodes", 4)
        _, error = finish(start(place, *PRODUCT, *hosts, "--remote-node", "~/conda/gradwire-node"))
        check_product(place)
        assert error.count("lacks the path of --remote-node") == 1, error
        _, error = finish(start(place, *PRODUCT, "--hosts", "bare@a", "--remote-node", "elsewhere"), 3)
        assert "bare@a has failed: gradwire-node not found" in error, error


def failing_hosts():
    with Place() as place:
        write_inputs(place)
        _, error = finish(start(place, *SEARCH, "--hosts", "refusing,silent,new-a,locked,bare@a,old@a,b"))
        check_search(place)
        for pattern in (
            "refusing has failed: .*Connection refused",
            "silent has not joined",
            "new-a has failed: Host key verification failed.* terminal",
            "locked has failed: .*Permission denied",
            "bare@a has failed: gradwire-node not found.*--remote-node",
            r"old@a has failed: version mismatch: the node has 0.6.0 and the coordinator has \d",
        ):
            assert re.search(f"warning: host {pattern}", error), f"{pattern}:\n{error}"
        one_line(finish(start(place, "serve", "--hosts", "refusing"), 3)[1], "1 of 1 hosts have failed")
        one_line(finish(start(place, *SEARCH, "--hosts", "refusing,a", "--nodes", 2), 3)[1], "needs at least 2")

        script = write(LAB / "plain/mixing", f'#!/bin/sh\nexec {LAB}/gradwire-node "$@" 2>&1')  # It spoils the tunnel.
        script.chmod(0o755)
        unreachable = start(place, *SEARCH, "--hosts", "a", "--listen", "127.0.0.1:0", "--remote-node", script)
        wait_for(unreachable, "host a: its node gets no response from .* --listen")
        unreachable.kill()
        wait_for_no_processes()


def endings():
    """Ctrl-C, a kill of the coordinator, a kill of its process group, and the loss of one node."""
    with Place(epochs=ENDLESS) as place:
        words = ("--hosts", "a,c", "--nodes", 2, "--threads", 1, "--impair", "delay=5ms", *ALL_NODES)
        run = start(place, "train", "run.json", "--out", "out", *words)
        more_steps(place, "out")
        for path in processes("ssh", "gradwire-node", "gradwire-hosts"):
            assert not re.search("gw1[a-z2-7]{40}", (path / "cmdline").read_text())
        port = wait_for(run, r"listening at \S+:(\d+)")[1]
        one_line(finish(place.node(port), expect=3)[1], "different keys")
        os.killpg(run.pid, signal.SIGINT)
        output = "".join(finish(run, expect=4))
        assert "resume out --hosts a,c --nodes 2" in output and "has failed" not in output, output
        wait_for_no_processes()

        for kill in (os.kill, os.killpg):
            run = start(place, "resume", "out", *words)
            wait_for(run, "2/2 nodes joined")
            kill(run.pid, signal.SIGKILL)
            wait_for_no_processes()

        run = start(place, "resume", "out", *words)
        wait_for(run, "2/2 nodes joined")
        os.kill(int(processes("gradwire-node")[0].name), signal.SIGKILL)
        wait_for(run, "host . has failed: the node was killed")
        stop_and_compare(place, run, "out")


def read_question(terminal):
    text = ""
    while not re.search(r"(\]\)\?|': |password: ) ?$", text):
        text += os.read(terminal, 4096).decode()
    return text


def questions():
    """ssh asks on the terminal, for one host at a time. Ctrl-C at a prompt leaves the terminal usable."""
    with Place() as place:
        write_inputs(place)
        terminal, device = pty.openpty()
        command = ("setsid", "--ctty", COORDINATOR, *PRODUCT, "--json", "--hosts")
        run = place.start(*command, "new-a,locked,new-b,b", stdin=device)
        for _ in range(3):
            question = read_question(terminal)
            assert question.count("Are you sure") + question.count("passphrase") == 1, question
            os.write(terminal, b"sesame\n" if "passphrase" in question else b"yes\n")
        assert json.loads(finish(run)[0])["nodes"] == 4
        check_product(place)

        run = place.start(*command, "locked", stdin=device)
        read_question(terminal)
        os.write(terminal, b"\x03")
        finish(run, expect=4)
        assert termios.tcgetattr(terminal)[3] & termios.ECHO
        wait_for_no_processes()


def many():
    """They share a jump host, whose sshd drops connections if over ten log in at once."""
    with Place() as place:
        write_inputs(place)
        hosts = ",".join(f"behind-{number}" for number in range(40))
        command = ("prlimit", "--nofile=40:", COORDINATOR, *SEARCH, "--hosts", hosts, "--threads", 1, "--json")
        out, error = finish(place.start(*command, start_new_session=True))
        assert json.loads(out)["nodes"] == 40, error
        check_search(place)
        wait_for_no_processes()


if __name__ == "__main__":
    isolate()
    set_up_lab()
    main({case.__name__: case for case in (jobs, shells_and_paths, failing_hosts, endings, questions, many)})
