#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""rdt-cat, librdt's examples and gradwire.rdt between two machines: with a key, or in clear text on request."""

import contextlib
import sys
from pathlib import Path

from gradwire import BIN, check, finish, main, wait_for
from lan import Lan, Machine, isolate

CAT, EXAMPLES, ADDRESS = BIN / "rdt-cat", BIN.with_name("bin-examples"), "10.9.0.1:700"
COMMAND = r"RDT_KEY=([0-9a-f]{64}) rdt-cat .*"
SERVER = """
import sys
from gradwire import rdt
with rdt.Listener(":700", plain=len(sys.argv) > 1) as listener:
    print("listening", file=sys.stderr)
    with listener.accept() as peer:
        print(b"".join(peer).decode())
"""
CLIENT = f"""
import sys
from gradwire import rdt
with rdt.Endpoint.connect("{ADDRESS}", 60, plain=len(sys.argv) > 1) as peer:
    peer.send(b"text")
"""


@contextlib.contextmanager
def two_machines():
    with Lan() as lan:
        machines = Machine(lan, "server", ""), Machine(lan, "client", "")
        for number, machine in enumerate(machines, 1):
            machine.plug("eth0", f"10.9.0.{number}/24", "switch")
        yield machines


def listen(server, log_mode, *options, address=":700"):
    log = server.place.path / "log"
    log.unlink(missing_ok=True)
    log.touch()
    log.chmod(log_mode)
    process = server.start("sh", "-c", 'exec "$@" 2>>log', "sh", CAT, "--listen", address, *options)
    process.log = log
    return process


def refused(process, code, reason):
    error = finish(process, code)[1]
    check(reason in error, error)


def send(client, listener, command):
    finish(client.start("sh", "-c", f"echo text | {command}", PATH=f"{BIN}:/usr/bin:/bin"))
    check(finish(listener)[0] == "text\n", "the copy differs")


def cat():
    with two_machines() as (server, client):
        listener = listen(server, 0o600, "--quiet")
        first = wait_for(listener, f"on the other side, run: ({COMMAND})\n")
        refused(client.start(CAT, ADDRESS), 2, "run the command that the listener printed")
        refused(client.start(CAT, ADDRESS, "--plain"), 3, "requires a key")
        refused(client.start(CAT, ADDRESS, RDT_KEY="1" * 64), 3, "different keys")
        refused(client.start(CAT, ADDRESS, RDT_KEY=""), 2, "RDT_KEY has 0 bytes")
        send(client, listener, first[1])

        listener = listen(server, 0o640, "--tcp")
        command = Path(wait_for(listener, r"run here: cat (\S+)\n")[1]).read_text()
        check(command.endswith(f" rdt-cat --tcp {ADDRESS}\n") and first[2] not in command, command)
        send(client, listener, command)
        check("RDT_KEY" not in listener.log.read_text(), "the key is in a log that others can read")

        listener = listen(server, 0o600, "--plain")
        refused(client.start(CAT, ADDRESS, RDT_KEY=first[2]), 3, "listening side has none")
        send(client, listener, f"rdt-cat --plain {ADDRESS}")

        loopback = "127.0.0.1:700"
        listener = listen(server, 0o600, address=loopback)
        command = wait_for(listener, f"on the other side, run: ({COMMAND})\n")[1]
        refused(server.start(CAT, loopback), 2, "run the command that the listener printed")
        refused(server.start(CAT, loopback, "--plain"), 3, "requires a key")
        send(server, listener, command)


def blocking_calls():
    with two_machines() as (server, client):
        refused(server.start(EXAMPLES / "threaded_echo", ":700"), 2, "needs a key")
        refused(client.start(EXAMPLES / "request", ADDRESS, "text"), 1, "needs a key")
        finish(server.start(CAT, "--keygen", "key"))
        echo = server.start(EXAMPLES / "threaded_echo", ":700", "key")
        check(finish(client.start(EXAMPLES / "request", ADDRESS, "text", "key"))[0] == "text\n", "the reply differs")
        echo.terminate()
        finish(echo)


def package():
    with two_machines() as (server, client):
        for machine, program in (server, SERVER), (client, CLIENT):
            refused(machine.start(sys.executable, "-Pc", program, GRADWIRE_PLAIN=0), 1, "so it needs a key")
        # The argument overrides a key file from the environment.
        listener = server.start(sys.executable, "-Pc", SERVER, "plain", GRADWIRE_KEY_FILE="missing")
        wait_for(listener, "listening")
        finish(client.start(sys.executable, "-Pc", CLIENT, GRADWIRE_PLAIN=1))
        check(finish(listener)[0] == "text\n", "the message differs")


if __name__ == "__main__":
    isolate()
    main({case.__name__: case for case in (cat, blocking_calls, package)})
