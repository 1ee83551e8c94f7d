#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""--hosts behind firewalls that pass only SSH, and after the loss of a login. It uses the lab of hosts.py."""

import json
import os
import pty
import re
import signal
import subprocess

from gradwire import (
    ALL_NODES,
    COORDINATOR,
    ENDLESS,
    Place,
    finish,
    main,
    more_steps,
    stop_and_compare,
    wait_for,
    wait_until,
)
from hosts import (
    LAB,
    PROFILES,
    install_node,
    processes,
    read_question,
    set_up_lab,
    shell,
    start,
    wait_for_no_processes,
    write,
)
from launchers import isolate, require
from matrix_jobs import PRODUCT, SEARCH, SERVICE, check_product, check_search, use_service, write_inputs

TRAINING = ("train", "run.json", "--out", "out", "--threads", 1, *ALL_NODES)
A, B, C = "host2", "host3", "host4"  # The namespaces of the hosts a, b and c.


def firewall(rule, *namespaces):
    """Replaces the rule for what arrives at these hosts. The namespace None is this machine."""
    rules = (
        f"flush ruleset; table inet f {{ chain i {{ type filter hook input priority 0; iif lo accept; {rule}; }}; }}"
    )
    for namespace in namespaces:
        enter = ("ip", "netns", "exec", namespace) if namespace else ()
        subprocess.run([*enter, require("nft"), rules], check=True)


def tunnelled(error):
    return set(re.findall(r"host (\S+): .* tunnel through SSH, which is slower", error))


def nodes_of(name):
    return [path for path in processes("gradwire-node") if f"--name\0{name}\0" in (path / "cmdline").read_text()]


def kill_ssh_to(host):
    (path,) = [path for path in processes("ssh") if f"\0--\0{host}\0" in (path / "cmdline").read_text()]
    os.kill(int(path.name), signal.SIGKILL)


def parent_of(path):
    return int(re.search(r"PPid:\s+(\d+)", (path / "status").read_text())[1])


def wait_for_joins(place, name, count):
    wait_until(lambda: place.events("out").count(f" joined node={name} ") >= count, f"join {count} of {name}")


def every_job():
    """This machine has further addresses that lead nowhere. The server of b forbids all forwarding."""
    shell("for n in 1 2 3 4; do ip address add 192.0.2.10$n/24 dev lan; done")
    for verdict in ("drop", "reject"):
        firewall(f"meta l4proto udp {verdict}", None, A, B, C)
        with Place(epochs=ENDLESS) as place:
            write_inputs(place, rows=2000)
            out, error = finish(start(place, *SEARCH, "--hosts", "a,b,c", "--json"))
            assert json.loads(out)["nodes"] == 3 and tunnelled(error) == {"a", "b", "c"}, error
            check_search(place)
            finish(start(place, *PRODUCT, "--hosts", "a,b", "--nodes", 2, "--tcp"))
            check_product(place)
            service = start(place, *SERVICE, "--hosts", "b", "--listen", "192.0.2.1:0")
            use_service(place, service, 1)
            finish(service)

            run = start(place, *TRAINING, "--hosts", "a,b,c,localhost")
            more_steps(place, "out")
            error = stop_and_compare(place, run, "out")
            assert "4/4 nodes joined" in error and " relay " in place.events("out"), error
        wait_for_no_processes()


def shells_and_master():
    """Profiles and scripts print to the stream that the tunnel will use."""
    firewall("meta l4proto udp drop", None)
    write(LAB / "bash/.bashrc", "printf 'hello\\ngradwire-tunnel\\nunfinished'")
    write(LAB / "zsh/.zshenv", "printf hello")
    write(LAB / "tcsh/wrapper", f'#!/bin/sh\necho a script; {LAB}/gradwire-node "$@"').chmod(0o755)
    write(LAB / "root/.ssh/config", f"ControlPath {LAB}/%C\n" + (LAB / "root/.ssh/config").read_text())
    with Place() as place:
        write_inputs(place)
        master = place.start("ssh", "-MN", "a", stdin=subprocess.DEVNULL)
        wait_until(lambda: any(path.is_socket() for path in LAB.iterdir()), "a master connection")
        hosts = ["a", *(f"{name}@b" for name in PROFILES)]
        _, error = finish(
            start(place, *PRODUCT, "--hosts", ",".join(hosts), "--nodes", 5, "--remote-node", "~/wrapper")
        )
        check_product(place)
        assert tunnelled(error) == set(hosts), error
        assert (LAB / "log2").read_text().count("Accepted publickey") == 1

        run = start(place, *SERVICE, "--hosts", "a")
        wait_for(run, "1/1 nodes joined")
        run.kill()
        wait_until(lambda: not processes("gradwire-node"), "the node ends", within=60)
        assert master.poll() is None


def noisy_script():
    """A script prints while its node runs, or after that has exited. Neither is the loss of a login."""
    firewall("ip saddr 192.0.2.3 meta l4proto udp drop", None)
    script = f"""#!/bin/sh
        [ "$3 $4" = "--name a" ] && (until [ -e {LAB}/speak ]; do sleep 0.1; done; echo a report) &
        {LAB}/gradwire-node "$@"; code=$?
        [ "$1" = --version ] || {{ echo finished; sleep 1; }}; exit $code"""
    wrapper = write(LAB / "noisy", script)
    wrapper.chmod(0o755)
    with Place(epochs=ENDLESS) as place:
        run = start(place, *TRAINING, "--hosts", "a,b", "--nodes", 2, "--remote-node", wrapper)
        more_steps(place, "out")
        (first,) = nodes_of("a")
        (LAB / "speak").touch()
        wait_for(run, "host a.* a different program writes")
        os.kill(int(nodes_of("b")[0].name), signal.SIGTERM)
        wait_for(run, "host b has failed")
        assert nodes_of("a") == [first]
        error = stop_and_compare(place, run, "out")
        assert tunnelled(error) == {"b"} and "logging in again" not in error, error
        wait_for_no_processes()


def login_scripts():
    """They redirect the outputs, delay the command, or never run it."""
    scripts = {
        "merged": "exec 2>&1; echo hello",
        "discarded": "exec 2>/dev/null",
        "closed": "exec 2>&-",
        "filed": "exec 2>>~/errors.log",
        "copied": "exec > >(tee -a ~/session.log) 2>&1",
        "slow": "sleep 5",
        "reading": "read -r -t 1 answer",
    }
    direct_only = {"mute": "exec >/dev/null", "swapped": "exec >&2"}
    broken = {"replaced": "exec zsh", "left": "exit 0"}
    for name, script in (scripts | direct_only | broken).items():
        with (LAB / "passwd").open("a") as users:
            users.write(f"{name}:*:0:0::{LAB}/{name}:/bin/bash\n")
        write(LAB / name / ".bashrc", script)
        install_node(LAB / name / ".local/bin/gradwire-node")

    def on_a(names):
        return "--hosts", ",".join(f"{name}@a" for name in names), "--nodes", len(names), "--threads", 1

    with Place() as place:
        write_inputs(place)
        for name in broken:
            _, error = finish(start(place, *SEARCH, *on_a([name])), 3)
            assert re.search(f"{name}@a has failed: the login did not run .* login script", error), error

        _, error = finish(start(place, *SEARCH, *on_a(scripts | direct_only)))
        check_search(place)
        assert "has failed" not in error and "different program" not in error, error

        firewall("meta l4proto udp drop", None)
        _, error = finish(start(place, *PRODUCT, *on_a(scripts)))
        check_product(place)
        assert tunnelled(error) == {f"{name}@a" for name in scripts}, error
        wait_for_no_processes()

        run = start(place, *SERVICE, *on_a(["merged", "discarded"]))
        wait_for(run, "2/2 nodes joined")
        os.kill(int(nodes_of("a")[0].name), signal.SIGTERM)
        wait_for(run, r"merged@a has failed: stopped by the user\n")
        os.kill(int(nodes_of("a-2")[0].name), signal.SIGKILL)
        wait_for(run, "discarded@a has failed: .*logging in again")
        run.kill()
        wait_for_no_processes()


def changing_paths():
    """A host takes the direct path whenever it has one, also if that is not the first address."""
    shell("ip address add 192.0.2.101/24 dev lan")
    firewall("ip saddr 192.0.2.2 meta l4proto udp drop; ip daddr 192.0.2.1 meta l4proto udp drop", None)
    with Place(epochs=ENDLESS) as place:
        run = start(place, *TRAINING, "--hosts", "a,b", "--nodes", 2)
        more_steps(place, "out")
        wait_for(run, "host a: .* tunnel through SSH")  # The coordinator reads its hosts' warnings only periodically.
        assert tunnelled(run.log.read_text()) == {"a"}, run.log.read_text()

        firewall("ip saddr 192.0.2.3 meta l4proto udp drop", None)
        wait_for(run, "host a: UDP now reaches")
        for name in "ab":
            wait_for_joins(place, name, 2)
        error = stop_and_compare(place, run, "out")
        assert tunnelled(error) == {"a", "b"} and "has failed" not in error and "refused" not in error, error

    with Place(epochs=ENDLESS) as place:  # The only node keeps its steps.
        run = start(place, *TRAINING, "--hosts", "b")
        more_steps(place, "out", 500)
        firewall("accept", None)
        wait_for_joins(place, "b", 2)
        assert "rewound" not in stop_and_compare(place, run, "out")


def different_job_at_the_address():
    """The coordinator's only address leads, on the host, to a job with a different key."""
    with Place() as place:
        write_inputs(place)
        finish(place.coordinator("keygen", "key"))
        words = ("--listen", "127.0.0.1:7171", "--token-file", "key")
        other = place.start("ip", "netns", "exec", A, COORDINATOR, *SERVICE, *words)
        wait_for(other, "listening at")
        _, error = finish(start(place, *SEARCH, "--hosts", "a", *words[:2]))
        check_search(place)
        assert tunnelled(error) == {"a"}, error


def second_login():
    """The server of b does not notice the loss, so its first node would go on."""
    firewall("ip saddr 192.0.2.2 meta l4proto udp drop", None)
    with Place(epochs=ENDLESS) as place:
        run = start(place, *TRAINING, "--hosts", "a,b", "--nodes", 2)
        more_steps(place, "out")
        (first,) = nodes_of("b")
        server = parent_of(first)
        os.kill(server, signal.SIGSTOP)
        for name in "ab":
            kill_ssh_to(name)
        for name in "ab":
            wait_for(run, f"host {name} has failed: .*logging in again")
            wait_for_joins(place, name, 2)
        assert len(nodes_of("a")) == len(nodes_of("b")) == 1 and first not in nodes_of("b")
        os.kill(server, signal.SIGKILL)

        os.kill(int(nodes_of("b")[0].name), signal.SIGTERM)  # The machine's owner does not want it.
        wait_for(run, r"host b has failed: stopped by the user\n")
        stop_and_compare(place, run, "out")
        wait_for_no_processes()

        run = start(place, "resume", "out", "--hosts", "a,b", "--nodes", 2)
        wait_for(run, "2/2 nodes joined")
        joins = {name: place.events("out").count(f" joined node={name} ") for name in "ab"}
        for name in "ab":
            kill_ssh_to(name)
        for name in "ab":
            wait_for_joins(place, name, joins[name] + 1)
        run.kill()
        wait_for_no_processes()


def silent_loss():
    """The connection hangs, its node is frozen, and the server turns away the first new login."""
    firewall("meta l4proto udp drop", None)
    with Place(epochs=ENDLESS) as place:
        run = start(place, *TRAINING, "--hosts", "a", "--set", "cluster.wait_s=150")
        more_steps(place, "out")
        (first,) = nodes_of("a")
        server = parent_of(first)
        for pid in (server, int(first.name)):
            os.kill(pid, signal.SIGSTOP)
        firewall("tcp flags == syn reject with tcp reset", A)
        wait_for(run, r"its tunnel has gone silent; logging in again in 1 s(?s:.*)refused; logging in again in 2 s")
        firewall("accept", A)
        wait_for_joins(place, "a", 2)
        assert len(nodes_of("a")) == 1 and first not in nodes_of("a")
        os.kill(server, signal.SIGKILL)
        stop_and_compare(place, run, "out")


def no_second_question():
    with Place() as place:
        terminal, device = pty.openpty()
        run = place.start("setsid", "--ctty", COORDINATOR, *SERVICE, "--hosts", "locked,b", stdin=device)
        read_question(terminal)
        os.write(terminal, b"sesame\n")
        wait_for(run, "2/2 nodes joined")
        wait_for(run, "measured node=locked")  # Its own report of the join comes later, through ssh.
        kill_ssh_to("locked")
        wait_for(run, r"Permission denied.* A second login must work without any question\n")
        finish(place.coordinator("stop", "service"))
        assert finish(run)[1].count("logging in again") == 1


if __name__ == "__main__":
    isolate()
    set_up_lab()
    cases = (every_job, shells_and_master, changing_paths, different_job_at_the_address)
    cases += (noisy_script, login_scripts, second_login, silent_loss, no_second_question)
    main({case.__name__: case for case in cases})
