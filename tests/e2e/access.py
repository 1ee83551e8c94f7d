#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Who can join a job under default settings.  A different user is a process with a home directory of its own."""

import contextlib
import os
import re
import shutil
import socket
import subprocess
import threading
from pathlib import Path

from gradwire import (
    COORDINATOR,
    ENDLESS,
    NODE,
    Place,
    check,
    finish,
    free_port,
    listen,
    main,
    more_steps,
    one_line,
    steps_done,
    wait_for,
    wait_until,
)
from matrix_jobs import PRODUCT, SEARCH, write_inputs
from reachability import ENV, Network, isolate

TICKET = r"gw1[a-z2-7]{40,}"


def as_user(place, name, **variables):
    return ["env", f"XDG_STATE_HOME={place.path / name}", *(f"{key}={value}" for key, value in variables.items())]


def ticket_of(run):
    return wait_for(run, f"(?:--join |GRADWIRE_JOIN=)({TICKET})[ \n]")[1]


def expect_refusal(process, *parts):
    error = finish(process, expect=3)[1]
    one_line(error, "refused by the coordinator", *parts)
    check("joined" not in error, error)


def stop(run):
    run.terminate()
    return finish(run, expect=4)[1]


def invited_and_uninvited():
    """The README's cluster, on machines that share nothing but the printed line."""
    isolate()
    with Network(64, 1) as net:
        wait_until(lambda: "state UP" in net.server.shell("ip link"), "the link")
        command = (COORDINATOR, "train", "run.json", "--nodes", 2, "--out", "a", "--set", "cluster.use_all_nodes=true")
        run = net.start(*net.server.enter, *command, is_private=True)
        line = wait_for(run, r"join with: (.*)\n")[1]
        outside = net.public(3)
        uninvited = (*as_user(net, "outsider"), NODE, "--join", f"{net.server.address}:7171")
        expect_refusal(outside.start(*uninvited), "different keys", "ticket")
        expect_refusal(outside.start(*uninvited, "--plain"), "this run has a key")

        first = net.public(1).start(*as_user(net, "first"), "sh", "-c", f"exec {line}")
        wait_for(first, "joined")
        check(not re.search(TICKET, Path(f"/proc/{first.pid}/cmdline").read_text()), "ps shows the ticket")
        second = net.public(2).start(*as_user(net, "second"), "sh", "-c", f"exec {line}")
        for process in (first, second, run):
            finish(process)
        check(not (net.path / "first").exists(), "a node with a ticket has stored something")
        net.train("alone", "--standalone", 0)
        check(net.hash("a") == net.hash("alone"), "different weights")


def readable_log():
    os.umask(0o022)
    with Place(64, 1) as place:
        run, port = listen(place, "a", 3)
        path = Path(wait_for(run, r"To show it, run: cat (.*)\n")[1])
        check(path.stat().st_mode & 0o777 == 0o600, "the ticket's file is not private")
        ticket = path.read_text().strip()
        (place.path / "ticket").touch(0o600)
        (place.path / "ticket").write_text(f"{ticket}\r\n")

        damaged = finish(place.start(NODE, "--join", ticket[:-3]), expect=2)[1]
        one_line(damaged, "the ticket is truncated")
        mistaken = finish(place.start(NODE, "--join", f"localhost:{port}", "--token-file", ticket), expect=2)[1]
        one_line(mistaken, "expected the path of a file")
        (place.path / "part").touch(0o600)
        (place.path / "part").write_text(ticket[:-3])
        one_line(finish(place.node(port, "--token-file", "part"), expect=2)[1], "part: the ticket is truncated")
        nodes = [
            place.start(*as_user(place, "friend", GRADWIRE_TICKET=ticket), NODE),
            place.start(*as_user(place, "friend"), NODE, "--threads", 1, ticket),
            place.start(*as_user(place, "friend"), NODE, "--join", f"localhost:{port}", "--token-file", "ticket"),
        ]
        logs = [damaged, mistaken, *(finish(process)[1] for process in (*nodes, run))]
        stored = [file.read_text(errors="replace") for file in (place.path / "a").iterdir()]
        check(not any(ticket[:40] in text for text in logs + stored), "the ticket is in a log")
        check(not path.exists(), "the ticket's file has outlived its job")


def listening_hosts(pid):
    """The hexadecimal addresses to which that process's UDP sockets are bound."""
    sockets = " ".join(os.readlink(link) for link in Path(f"/proc/{pid}/fd").iterdir() if link.is_symlink())
    rows = [line.split() for name in ("udp", "udp6") for line in Path("/proc/net", name).read_text().splitlines()]
    return {row[1].partition(":")[0] for row in rows if f"socket:[{row[9]}]" in sockets}


def standalone():
    """It needs no home directory, and admits not even its own user."""
    with Place(64, 1, epochs=ENDLESS) as place:
        run = place.start("env", "XDG_STATE_HOME=/dev/null", COORDINATOR, "train", "run.json", "--standalone", 2,
                          "--out", "a")  # fmt: skip
        steps_done(place, "a", 1)
        address = re.search(r"listening address=(\S+)", place.events("a"))[1]
        expect_refusal(place.start(NODE, "--join", address), "different keys")
        expect_refusal(place.start(NODE, "--join", address, "--plain"), "this run has a key")
        nodes = Path(f"/proc/{run.pid}/task/{run.pid}/children").read_text().split()
        for pid in (run.pid, *nodes):
            check(listening_hosts(pid) == {"0100007F"}, f"process {pid} listens beyond loopback")
            check("gw1" not in Path(f"/proc/{pid}/cmdline").read_text(), "ps shows the ticket")
        stop(run)


def resume():
    """The node holds the only state of the killed coordinator's run."""
    with Place(64, 1, epochs=ENDLESS) as place:
        finish(place.coordinator("keygen", "key"))
        run, port = listen(place, "a", 1, "--token-file", "key")
        place.node(port, "--token-file", "key")
        steps_done(place, "a", 5)
        run.kill()
        run.wait()
        again = ("resume", place.path / "a", "--listen", f"127.0.0.1:{port}", "--nodes", 1)
        run = place.start("env", "GRADWIRE_PLAIN=1", COORDINATOR, *again, cwd="/")
        wait_for(run, f"--token-file {place.path}/key\n")
        expect_refusal(place.node(port), "different keys")
        wait_for(run, "1/1 nodes joined")
        more_steps(place, "a")
        stop(run)

        (place.path / "key").unlink()
        one_line(finish(place.coordinator(*again), expect=2)[1], "key: No such file", "--token-file")
        finish(place.coordinator("keygen", "key"))
        one_line(finish(place.coordinator(*again), expect=2)[1], "holds a different key now", "--token-file")
        run = place.coordinator(*again, "--token-file", "key")
        wait_for(run, "this run had a different key before")


def one_run_each():
    """Every command that prints a ticket refuses those of all earlier runs, its own repetition included."""
    with Place(64, 1) as place:
        write_inputs(place)
        network = ("--listen", f"127.0.0.1:{free_port()}", "--nodes", 1)
        commands = (("train", "run.json", "--out", "a"), PRODUCT, SEARCH, ("serve",), ("group", "--out", "a"))
        tickets = []
        for command in commands * 2:
            run = place.coordinator(*command, *network, is_private=True)
            ticket = ticket_of(run)
            check(ticket not in tickets, f"{command} has the ticket of an earlier run")
            if tickets:
                colleague = place.start(*as_user(place, "colleague"), NODE, "--join", tickets[-1])
                expect_refusal(colleague, "different keys", "only the run that printed it")
            tickets.append(ticket)
            run.kill()
            run.wait()
            for folder in (place.path / "a", *place.path.glob("*.partial")):
                shutil.rmtree(folder, ignore_errors=True)


def restart_keeps_ticket():
    """A colleague's node outlasts a killed coordinator, but --stay does not get it into the next run."""
    with Place(64, 1, epochs=ENDLESS) as place:
        network = ("--listen", f"127.0.0.1:{free_port()}", "--nodes", 1)
        run = place.coordinator("train", "run.json", "--out", "a", *network, is_private=True)
        ticket = ticket_of(run)
        colleague = place.start(*as_user(place, "colleague"), NODE, "--join", ticket, "--stay", "--threads", 1)
        steps_done(place, "a", 1)
        run.kill()
        run.wait()
        run = place.coordinator("resume", "a", *network, is_private=True)
        check(ticket_of(run) == ticket, "resume has changed the ticket")
        wait_for(run, "1/1 nodes joined")
        stop(run)
        run = place.coordinator("train", "run.json", "--out", "b", *network)
        wait_for(colleague, "different keys.*retrying")
        check("1/1 nodes joined" not in stop(run), "the next run has admitted the colleague")

        tickets = []
        for options in ((), (), ("--run", "new")):
            run = place.coordinator("group", "--out", "group", *network, *options, is_private=True)
            tickets.append(ticket_of(run))
            stop(run)
        check(tickets[0] == tickets[1] != tickets[2], "only a restart keeps the ticket of a group")


def unfinished_product():
    """A directory in the place of the temporary output keeps the first command from finishing."""
    with Place(64, 1) as place:
        write_inputs(place)
        obstacle = place.path / "c.csv.partial/scratch"
        obstacle.mkdir(parents=True)
        obstacle.with_name("matmul.journal").touch()
        command = ("matmul", "a.npy", "a.npy", "--transpose-b", "-o", "c.csv", "--listen", f"127.0.0.1:{free_port()}")
        run = place.coordinator(*command, is_private=True)
        ticket = ticket_of(run)
        place.start(*as_user(place, "colleague"), NODE, "--join", ticket, "--stay", "--threads", 1)
        finish(run, expect=1)
        obstacle.rmdir()
        log = finish(place.coordinator(*command, is_private=True))[1]
        check("resuming" in log and ticket in log, f"the resumed product has a different ticket: {log}")
        check(ticket_of(place.coordinator(*command, is_private=True)) != ticket, "a repetition has the same ticket")


@contextlib.contextmanager
def forwarded(port):
    """Yields a different UDP port that leads one client to this one."""
    with socket.socket(type=socket.SOCK_DGRAM) as relay:
        relay.bind(("127.0.0.1", 0))
        server = ("127.0.0.1", port)

        def forward():
            client = None
            while True:
                datagram, sender = relay.recvfrom(65536)
                if sender == relay.getsockname():
                    return
                client = client if sender == server else sender
                relay.sendto(datagram, client if sender == server else server)

        thread = threading.Thread(target=forward)
        thread.start()
        try:
            yield relay.getsockname()[1]
        finally:
            relay.sendto(b"", relay.getsockname())
            thread.join()


def own_nodes():
    """They need only an address, even if they are older than the run, or if the address is not the run's own."""
    with Place(64, 1) as place:
        write_inputs(place)
        port = free_port()
        network = ("--listen", f"127.0.0.1:{port}", "--nodes", 1)
        node = place.node(port, "--stay")
        wait_for(node, "connecting")
        for command in (("train", "run.json"), PRODUCT):
            log = finish(place.coordinator(*command, *network))[1]
            check("refused" not in log, log)
        check("refused" not in stop(node), "the node has reported a wrong key")

        for name in ("first", "second"):
            wait_for(place.coordinator("serve", "--socket", name, "--listen", "127.0.0.1:0"), "To show it")
        run = place.coordinator(*SEARCH, *network)
        wait_for(run, "To show it")
        with forwarded(port) as entrance:
            finish(place.node(entrance))
            finish(run)


def same_port_twice():
    """Two runs at one port of different addresses each have their own ticket file, and admit the owner's nodes."""
    os.umask(0o022)
    with Place(64, 1) as place:
        port, runs, files = free_port(), {}, set()
        for address in (f"127.0.0.1:{port}", f"127.0.0.2:{port}"):
            runs[address] = place.coordinator("train", "run.json", "--listen", address, "--nodes", 1)
            files.add(wait_for(runs[address], "To show it, run: cat (.*)\n")[1])
        check(len(files) == 2, f"the first run names the ticket of the second: {files}")
        for address, run in runs.items():
            finish(place.start(NODE, "--join", address, "--threads", 1))
            finish(run)


def node_forgets_key():
    """The owner's staying node does not serve a colleague's job that has the ticket of an earlier run as its key."""
    with Place(64, 1) as place:
        port = free_port()
        train = (COORDINATOR, "train", "run.json", "--listen", f"127.0.0.1:{port}", "--nodes", 1)
        run = place.start(*train, "--out", "a", is_private=True)
        (place.path / "ticket").touch(0o600)
        (place.path / "ticket").write_text(ticket_of(run))
        node = place.node(port, "--stay")
        finish(run)
        run = place.start(*as_user(place, "colleague"), *train, "--out", "b", "--token-file", "ticket")
        outcome = wait_for(run, "different keys|1/1 nodes joined")[0]
        check(outcome == "different keys", "the node has kept the key of the earlier run")
        stop(run)
        finish(place.start(*train, "--out", "c"))
        stop(node)


def nowhere_for_a_ticket():
    """A run that can neither print nor store a ticket still admits its owner's nodes."""
    os.umask(0o022)
    with Place(64, 1) as place:
        (place.path / "state/gradwire").mkdir(parents=True)
        (place.path / "state/gradwire/tickets").touch()
        run, port = listen(place, "a", 1)
        wait_for(run, "only nodes with this home directory can join")
        expect_refusal(place.start(*as_user(place, "other"), NODE, "--join", f"127.0.0.1:{port}"), "different keys")
        finish(place.node(port))
        check("gw1" not in finish(run)[1], "the log has a ticket")


def federated():
    """A site's ticket opens only its run, and does so again after a restart."""
    with Place(64, 1) as place:
        port = free_port()
        network = ("--listen", f"127.0.0.1:{port}")
        offer = ("--offer", "train-images.gz,train-labels.gz", "--approve", "any")
        own_site = place.node(port, *offer, "--stay")
        wait_for(own_site, "connecting")
        study = ("train", "run.json", "--set", "train.strategy=federated", *network)
        run = place.coordinator(*study, "--out", "a", is_private=True)
        ticket = ticket_of(run)
        wait_for(own_site, "joined")
        for process in (own_site, run):
            process.kill()
            process.wait()
        run = place.coordinator("resume", "a", *network, is_private=True)
        check(ticket_of(run) == ticket, "resume has changed the ticket")
        run.kill()
        run.wait()
        tickets = set()
        for _ in range(2):  # It stops before its first step, and leaves nothing.
            run = place.coordinator(*study, "--out", "early", is_private=True)
            tickets.add(ticket_of(run))
            stop(run)
        check(len(tickets) == 1, "the same command has changed the ticket")
        shutil.rmtree(place.path / "a")
        for command in ((*study, "--out", "a"), ("train", "run.json", *network)):
            run = place.coordinator(*command, is_private=True)
            ticket_of(run)
            expect_refusal(place.start(NODE, "--join", ticket), "different keys")
            stop(run)


def launcher():
    with Place(64, 1) as place:
        job = {"WORLD_SIZE": 2, "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": free_port()}
        launch = (COORDINATOR, "launch", "run.json", "--threads", 1, "--out")
        first = place.start(*as_user(place, "one", RANK=0, **job), *launch, "a", is_private=True)
        expect_refusal(place.start(*as_user(place, "two", RANK=1, **job), *launch, "a"), "copy .*/launcher.key")
        finish(place.start(*as_user(place, "one", RANK=1, **job), *launch, "a"))
        log = finish(first)[1]
        check("gw1" not in log and "ticket" not in log, f"the key of all launched jobs is handed out: {log}")

        def under_mpirun(rank, home, job_key):
            ranks = {"OMPI_COMM_WORLD_RANK": rank, "OMPI_COMM_WORLD_SIZE": 2}
            variables = job | ranks | {"OMPI_MCA_orte_precondition_transports": job_key}
            return place.start(*as_user(place, home, **variables), *launch, "b")

        first = under_mpirun(0, "one", "0123456789abcdef-0123456789abcdef")
        expect_refusal(under_mpirun(1, "one", "fedcba9876543210-0123456789abcdef"), "different keys")
        finish(under_mpirun(1, "two", "0123456789abcdef-0123456789abcdef"))
        finish(first)


def variables():
    with Place(64, 1) as place:
        finish(place.coordinator("keygen", "key"))
        cases = (
            ({"GRADWIRE_KEY_FILE": "key", "GRADWIRE_PLAIN": 1}, "--token-file key", "different keys"),
            ({"GRADWIRE_PLAIN": 1}, "--plain", "this run has no key"),
        )
        for number, (chosen, option, refusal) in enumerate(cases):
            port = free_port()
            run = place.start(*as_user(place, "owner", **chosen), COORDINATOR, "train", "run.json", "--nodes", 1,
                              "--listen", f"127.0.0.1:{port}", "--out", number)  # fmt: skip
            wait_for(run, f"--join 127.0.0.1:{port} {option}\n")
            expect_refusal(place.node(port), refusal)
            finish(place.start(*as_user(place, "friend", **chosen), NODE, "--join", f"127.0.0.1:{port}"))
            finish(run)
        mistaken = place.start(*as_user(place, "owner", GRADWIRE_PLAIN="no"), NODE, "--join", "127.0.0.1:1")
        one_line(finish(mistaken, expect=2)[1], 'GRADWIRE_PLAIN is "no"')
        both = place.coordinator("train", "run.json", "--plain", "--token-file", "key")
        one_line(finish(both, expect=2)[1], "--plain cannot be used with --token-file")


def unwritable_home():
    """The ranks of one machine still agree, unless a different user could read their folder."""
    isolate()
    with Place(64, 1) as place:
        (place.path / "shm").mkdir()
        script = 'mount --bind shm /dev/shm && exec env -u XDG_STATE_HOME HOME=/proc "$@"'
        job = ("unshare", "-m", "sh", "-c", script, "sh", "WORLD_SIZE=2", "MASTER_ADDR=127.0.0.1")
        launch = (COORDINATOR, "launch", "run.json", "--threads", 1)
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True, env=ENV)
        for process in [place.start(*job, f"RANK={rank}", *launch) for rank in range(2)]:
            finish(process)
        (place.path / "shm/gradwire-keys-0").chmod(0o750)
        one_line(finish(place.start(*job, "RANK=1", *launch), expect=2)[1], "cannot use this user's secret")


def unusable_secret():
    """A secret that cannot be made, or that others can read, never leads to a job without a key."""
    with Place(64, 1) as place:
        (place.path / "file").touch()
        (place.path / "open/gradwire").mkdir(parents=True)
        secret = place.path / "open/gradwire/launcher.key"
        secret.write_text("0f" * 32)
        secret.chmod(0o644)
        for home, reason in (("file", "Not a directory"), ("open", "chmod 600")):
            for command in ((COORDINATOR, "train", "run.json", "--listen", "127.0.0.1:0"), (NODE, "--join", "[::1]:1")):
                error = finish(place.start(*as_user(place, home), *command), expect=2)[1]
                one_line(error, reason, "XDG_STATE_HOME", "GRADWIRE_KEY_FILE")


if __name__ == "__main__":
    cases = (invited_and_uninvited, readable_log, standalone, resume, one_run_each, restart_keeps_ticket, own_nodes)
    cases += (unfinished_product, nowhere_for_a_ticket, federated, launcher, variables)
    cases += (same_port_twice, node_forgets_key, unwritable_home, unusable_secret)
    main({case.__name__: case for case in cases})
