# SPDX-License-Identifier: MIT
"""Unchanged programs work through rdt-cat's tunnel, between two emulated machines at 5 % loss.

    tunnel_programs.py BUILD [CASE...]

The servers listen only on the loopback of their machine. Needs root and TUN; exits with 77 without.
"""

import filecmp
import hashlib
import pathlib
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
POSTGRES_USER = "setpriv --reuid nobody --regid nogroup --clear-groups"
PSQL = "psql -XAtq -v ON_ERROR_STOP=1 -h 127.0.0.1 -p 5433 -U ada postgres"
# On one connection, it prints the hash of the file that each line names.
HTTP_CLIENT = """
import hashlib, http.client, sys
connection = http.client.HTTPConnection("127.0.0.1", 8081)
connection.connect()
connection.auto_open = False
for name in sys.stdin:
    connection.request("GET", "/" + name.strip())
    print(hashlib.md5(connection.getresponse().read()).hexdigest(), flush=True)
"""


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

    def start(self, node, command, stdin=subprocess.DEVNULL):
        return self.yard.start("exec", "lab", node, "--", "sh", "-c", command, cwd=self.path, stdin=stdin)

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

    def move(self, node, old, new):
        finish(self.start(node, f"ip address del {old}/24 dev link0 && ip address add {new}/24 dev link0"))

    def check_loss(self):
        counters = self.yard.show("lab")["counters"]
        check(all(node["lost"] > node["put"] / 40 for node in counters), f"too little was lost: {counters}")

    def check_copy(self, name):
        check(filecmp.cmp(self.path / "site/large", self.path / name, shallow=False), f"{name} differs")


def start_servers(machines, web_node=SERVER):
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
    web = f"{sys.executable} -u -m http.server -p HTTP/1.1 -b 127.0.0.1 -d site 8080"
    machines.serve(web_node, "web", web, "Serving")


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
        machines.check_loss()


def start_postgres(machines):
    """It refuses to run as root, so its files are in a private /run that a different user can reach."""
    programs = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin"))
    (machines.path / "postgres.sh").write_text(
        "mount -t tmpfs -o mode=777 none /run && cd /run &&\n"
        f"{POSTGRES_USER} {programs}/initdb --no-sync --no-locale -A trust -U ada data &&\n"
        f"exec {POSTGRES_USER} {programs}/postgres -D data -k /run -h 127.0.0.1 -p 5432\n"
    )
    machines.serve(SERVER, "postgres", "unshare -m sh postgres.sh", "ready to accept")


def text_of(name):
    return random.Random(name).randbytes(15_000).hex()


class Sessions:
    """One connection to each service.  None of these programs connects a second time."""

    def __init__(self, machines):
        self.path = machines.path
        self.database = machines.start(CLIENT, PSQL, subprocess.PIPE)
        self.shell = machines.start(CLIENT, f"{SSH} 127.0.0.1 sh", subprocess.PIPE)
        self.web = machines.start(SERVER, f"{sys.executable} fetch.py", subprocess.PIPE)

    def request(self, name):
        """Stores a text in a table and in a file on the server, and fetches a file from the client."""
        self.text = text_of(name)
        self.digest = hashlib.md5((self.path / "site" / name).read_bytes()).hexdigest()
        for process, line in (
            (self.database, f"insert into notes values ('{name}', '{self.text}') returning body;"),
            (self.shell, f"echo {self.text} | tee {self.path}/note-{name}"),
            (self.web, name),
        ):
            print(line, file=process.stdin, flush=True)

    def check_replies(self):
        for process, expected in (self.database, self.text), (self.shell, self.text), (self.web, self.digest):
            reply = process.stdout.readline() or finish(process)
            check(reply == expected + "\n", f"wrong reply to {process.args}: {reply[:80]}")

    def ask(self, name):
        self.request(name)
        self.check_replies()

    def close(self):
        for process in self.database, self.shell, self.web:
            check(finish(process) == "", f"too much output: {process.args}")


def moves():
    """PostgreSQL and ssh go to the server and HTTP to the client, while first the server moves and then the client."""
    with networks.Yard() as yard:
        machines = Machines(yard)
        path = machines.path
        (path / "fetch.py").write_text(HTTP_CLIENT)
        start_servers(machines, web_node=CLIENT)
        start_postgres(machines)
        machines.run("rdt-cat --keygen tunnel.key")
        listener = "rdt-cat --listen :7800 --to db=5432 --to ssh=22 --from web=8081"
        client = "rdt-cat 10.77.0.2:7800 --from db=5433 --from ssh=8022 --to web=8080"
        machines.serve(SERVER, "listener", f"{listener} --key-file tunnel.key", "for web")
        machines.serve(CLIENT, "client", f"{client} --key-file tunnel.key", "connected to")
        machines.run(f"{PSQL} -c 'create table notes (name text, body text)'")
        kept = Sessions(machines)
        kept.ask("0")
        for node, old, new in (SERVER, "10.77.0.2", "10.77.0.102"), (CLIENT, "10.77.0.1", "10.77.0.101"):
            download = machines.start(SERVER, f"curl -fsS -o during-{node} 127.0.0.1:8081/large")
            wait_until((path / f"during-{node}").exists, "the download begins")
            kept.request(f"1{node}")
            machines.move(node, old, new)
            kept.check_replies()
            kept.ask(f"2{node}")
            finish(download)
            machines.check_copy(f"during-{node}")
            fresh = Sessions(machines)
            fresh.ask(f"3{node}")
            fresh.close()
        kept.close()

        texts = {name: text_of(name) for name in ("0", "10", "11", "20", "21", "30", "31")}
        rows = machines.run(f"{PSQL} -c 'select * from notes order by name'")
        check(rows.split() == [f"{name}|{text}" for name, text in texts.items()], "the table differs")
        check(all((path / f"note-{name}").read_text() == text + "\n" for name, text in texts.items()), "a note differs")
        addresses = re.findall(r"10\.77\.0\.\d+(?=/)", machines.run(f"{SSH} 127.0.0.1 ip -4 address"))
        check(addresses == ["10.77.0.102"], f"the server has {addresses}")
        for side in "listener", "client":
            log = (path / f"{side}.log").read_text()
            check(log.count("connected to") == 1, f"the {side} has connected again:\n{log}")
        machines.check_loss()


if __name__ == "__main__":
    networks.skip_without_tun()
    main({"programs": programs, "moves": moves})
