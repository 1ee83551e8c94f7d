# SPDX-License-Identifier: MIT
"""A network of namespaces: made, found again, looked at, taken down.

Everything there is hangs on one process, the holder (linkemu): namespaces, devices and qdiscs are in
its descriptors and go with it, even when it is killed.  A second process (watcher.py) then ends
the programs that were started in the network.

    DIR/lock                 held while anything is made, changed or taken down
    DIR/NAME.net/state.json  the network; written last
    DIR/NAME.net/control     the holder's socket
    DIR/NAME.net/exec-PID    the start time of a program that runs in it
"""
import contextlib
import fcntl
import json
import os
import pathlib
import re
import shutil
import socket
import struct
import subprocess
import sys
import uuid
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import interruption
import kernel
from links import Failure, Link, join, new_seed, split, with_absolute_paths, with_seed
from processes import PATIENCE, Members, Process, started
from trace_copies import with_readable_traces
from zones import Zone, arguments

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent.parent
INSTALLED = (HERE / "linkemu").exists()
NET = "gradwire-net" if INSTALLED else "tools/netem/net"
NODES_MAX = 64
SUFFIX = ".net"  # of what is ours in the directory
REFUSED = 77
STATE = {"name": str, "engine": str, "pid": int, "start": int, "user": str, "nodes": list,
         "hub": str, "links": list}  # what state.json has


def version(program: str) -> str:
    """The line that --version prints."""
    text = (HERE / "version" if INSTALLED else ROOT / "CMakeLists.txt").read_text()
    return program + " " + re.findall(r"gradwire VERSION ([0-9.]+)", text)[0]


def directory():
    """Where the networks of this user are noted."""
    own = os.environ.get("GRADWIRE_NET_DIR")
    if not own and os.geteuid() == 0:
        own = "/run/gradwire-net"
    if not own:
        own = os.path.join(os.environ.get("XDG_RUNTIME_DIR") or f"/tmp/gradwire-{os.getuid()}",
                           "gradwire-net")
    path = pathlib.Path(own)
    path.mkdir(mode=0o700, parents=True, exist_ok=True)
    if path.stat().st_uid != os.geteuid():
        raise Failure(f"{path} is owned by a different user", 3)
    return path


def build_directory():
    return pathlib.Path(os.environ.get("GRADWIRE_BUILD") or ROOT / "build").resolve()


def program(name, folder="bin"):
    """One of our programs: installed beside this file, or in that folder of the build."""
    path = HERE / name if INSTALLED else build_directory() / folder / name
    if not path.exists():
        raise Failure(f"{path} is missing: " + ("reinstall Gradwire" if INSTALLED else
                      "cmake --preset release && cmake --build --preset release "
                      "(or set GRADWIRE_BUILD)"), 3)
    return str(path)


def emulator():
    return program("linkemu", "bin-tools")


def for_emulator(text: str) -> str:
    return with_readable_traces(text, emulator())


def link_options(texts: Sequence[str], zones: Sequence[Zone]) -> list[str]:
    options = arguments([Zone(zone.nodes, for_emulator(zone.link)) for zone in zones])
    for text in texts:
        options += ["--link", for_emulator(text)]
    return options


# ---------- one network ----------


def is_state(found):
    return (isinstance(found, dict)
            and all(isinstance(found.get(key), kind) for key, kind in STATE.items())
            and all(isinstance(word, str) for word in found["nodes"] + found["links"]))


def with_outage(text: str, schedule: str) -> str:
    settings = {**split(text), "outage": schedule}
    if schedule == "none":
        del settings["outage"]
    return join(settings)


def seed_of(text: str) -> dict[str, int]:
    """The entry that a link's counters have for its seed, if it has one."""
    settings = split(text)
    return {"seed": int(settings["seed"])} if "seed" in settings else {}


class Network:
    def __init__(self, name):
        if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,31}", name):
            raise Failure(f"invalid name '{name}': use up to 32 letters, digits, '_', '.' or '-'", 2)
        self.name = name
        self.path = directory() / f"{name}{SUFFIX}"
        self.state = None
        self.is_damaged = False  # there is a state.json, but not one that we wrote

    def load(self):
        """False: it is not up (any more), or nobody can say."""
        self.state = None
        self.is_damaged = False
        try:
            state = json.loads((self.path / "state.json").read_bytes())
        except OSError:
            return False
        except ValueError:
            state = None
        if not is_state(state):
            self.is_damaged = True
            return False
        self.state = state
        return started(state["pid"]) == state["start"]

    def save(self) -> None:
        (self.path / "new").write_text(json.dumps(self.state, indent=1))
        (self.path / "new").rename(self.path / "state.json")

    def damage(self):
        return f"{self.path / 'state.json'} is damaged"

    def died(self):
        """After a load that failed, with a state."""
        return f"{self.name}: holder process {self.state['pid']} has died"

    def need(self):
        if not self.load():
            if self.is_damaged:
                raise Failure(f"{self.damage()}; run {NET} down {self.name}")
            if self.state:
                raise Failure(f"{self.died()}; run {NET} down {self.name}", 2)
            up = " ".join(network.name for network in networks() if network.load())
            raise Failure(f"no network '{self.name}' is up{' (available: ' + up + ')' if up else ''}", 2)
        return self

    def address(self, i):
        return f"10.77.0.{i + 1}"

    def enter(self, namespace):
        """The command that runs another one in there."""
        words = ["nsenter", f"--net={namespace}"]
        if self.state["user"]:
            words += ["--preserve-credentials", f"--user={self.state['user']}"]
        return [*words, "--"]

    def node(self, i):
        count = len(self.state["nodes"])
        if not 0 <= i < count:
            raise Failure(f"node {i}: {self.name} has nodes 0 to {count - 1}", 2)
        return self.enter(self.state["nodes"][i])

    def note(self, pid):
        """Remembers a program that runs in it, for `down`."""
        (self.path / f"exec-{pid}").write_text(str(started(pid)))

    def forget(self, pid):
        (self.path / f"exec-{pid}").unlink(missing_ok=True)

    def ask(self, command):
        answer = b""
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as door:
            door.settimeout(PATIENCE)
            try:
                # A relative name: the whole path may be longer than a socket's name can be.
                with chdir(self.path):
                    door.connect("control")
                door.sendall(os.fsencode(command))
                while piece := door.recv(65536):
                    answer += piece
            except OSError as error:
                raise Failure(f"{self.name}: holder process {self.state['pid']} does not "
                              f"respond: {error}") from error
        return os.fsdecode(answer)

    def listener(self):
        """The process at the other end of `control`, which is the holder; 0: there is none."""
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as door:
            door.settimeout(PATIENCE)
            try:
                with chdir(self.path):
                    door.connect("control")
            except OSError:
                return 0
            peer = door.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
        return struct.unpack("3i", peer)[0]

    def counters(self):
        if self.state["engine"] == "kernel":
            return kernel.counters(self.enter, self.state["hub"], len(self.state["nodes"]))
        rows = kernel.parse_counters(self.ask("counters"))
        return [{**row, **seed_of(link)} for row, link in zip(rows, self.state["links"])]

    def seeded(self, text: str) -> str:
        """Gives the network's seed to a link without one.  The kernel engine has none."""
        return with_seed(text, self.state["seed"]) if "seed" in self.state else text

    def zones(self) -> list[dict[str, Any]]:
        """The "nodes" and the "link" of each zone."""
        return self.state.get("zones", [])

    def zone(self, i: int) -> dict[str, Any]:
        if not 0 <= i < len(self.zones()):
            known = f"zones 0 to {len(self.zones()) - 1}" if self.zones() else "no zones"
            raise Failure(f"zone{i}: {self.name} has {known}", 2)
        return self.zones()[i]

    def zone_counters(self) -> list[dict[str, Any]]:
        """The zones, each with its counters."""
        rows = kernel.parse_counters(self.ask("counters"), "zone") if self.zones() else []
        return [{**zone, **row, **seed_of(zone["link"])} for zone, row in zip(self.zones(), rows, strict=True)]

    def command(self, text: str) -> None:
        """Has the holder change a setting."""
        self.ask("counters")  # a stopped holder must fail here, or it would apply the change when it continues
        if (answer := self.ask(text).strip()) != "ok":
            raise Failure(answer, 2)

    def history(self) -> str:
        """The lines of history.h, from a network that was created with `history`."""
        self.command("history")
        return (self.path / "history").read_text()

    @contextlib.contextmanager
    def changing(self) -> Iterator[None]:
        """Loads the state and saves it afterwards.  Signals wait, so that it always describes the links."""
        with locked():
            self.need()
            with interruption.postponed():
                try:
                    yield
                finally:
                    self.save()

    def outage(self, i: int, schedule: str) -> None:
        """Replaces a node's outages, counted from now."""
        with self.changing():
            self.node(i)
            if self.state["engine"] == "kernel":
                raise Failure(f"{self.name} uses the kernel engine, which has no outages; use --engine ours", 3)
            self.command(f"outage {i} {schedule}")
            self.state["links"][i] = with_outage(self.state["links"][i], schedule)

    def zone_outage(self, i: int, schedule: str) -> None:
        """Replaces a zone's outages, counted from now."""
        with self.changing():
            zone = self.zone(i)
            self.command(f"outage zone{i} {schedule}")
            zone["link"] = with_outage(zone["link"], schedule)

    def set_zone_link(self, i: int, text: str) -> None:
        """Replaces the settings of a zone's link."""
        check_texts([], [Zone([0], text)])
        text = with_absolute_paths(text)
        with self.changing():
            zone, text = self.zone(i), self.seeded(text)
            self.command(f"set zone{i} {for_emulator(text)}")
            zone["link"] = text

    def with_mtu(self, i: int, text: str) -> str:
        """Adds the MTU of a node's device to new settings, which must not ask for a different one."""
        self.node(i)
        mtu = Link(self.state["links"][i]).mtu
        settings = split(text)
        if "mtu" in settings and Link(text).mtu != mtu:
            raise Failure(f"mtu={settings['mtu']}: the MTU of node {i} cannot change while it is up; use mtu={mtu}", 2)
        return join({**settings, "mtu": mtu}) if Link(self.state["links"][i]).has_mtu else text

    def set_qdiscs(self, i: int, text: str) -> None:
        old, new = Link(self.state["links"][i]), Link(text)
        hub, switched = self.enter(self.state["hub"]), len(self.state["nodes"]) > 2
        try:
            kernel.change(hub, i, old, new, switched)
        except Failure:
            kernel.change(hub, i, new, old, switched)  # tc may have accepted some of the stages
            raise
        if new.has_mtu and not old.has_mtu:
            kernel.drop_fragments(hub, i)

    def set_links(self, nodes: Iterable[int], text: str) -> None:
        """Replaces the settings of these nodes' links.  All are checked before the first one changes."""
        check_texts([text])
        text = with_absolute_paths(text)
        with self.changing():
            text = self.seeded(text)
            new_texts = {i: self.with_mtu(i, text) for i in nodes}
            engine = choose(self.state["engine"], [Link(text)])
            if engine == "kernel" and not self.state.get("all_stages"):
                raise Failure(f"{self.name}: the kernel engine can only change a network that {NET} up created "
                              "with netem; use --engine ours", 3)
            for i, new_text in new_texts.items():
                if engine == "kernel":
                    self.set_qdiscs(i, new_text)
                else:
                    self.command(f"set {i} {for_emulator(text)}")
                self.state["links"][i] = new_text

    def environment(self, i: int) -> dict[str, str]:
        """The environment of a command on a node."""
        mark = {self.state["variable"]: "1"} if "variable" in self.state else {}
        return {**os.environ, **mark, "NET_NODE": str(i), "NET_ADDRESS": self.address(i)}

    @contextlib.contextmanager
    def namespaces(self) -> Iterator[list[int]]:
        """Opens the nodes' namespaces through the holder, or else the watcher.  There are none if both have died."""
        with contextlib.ExitStack() as stack:
            for owner in filter(None, (self.state, self.state and self.state.get("watcher"))):
                process = Process(owner["pid"], owner["start"])
                if not process.is_running():
                    continue
                try:
                    files = [stack.enter_context(open(path, "rb", buffering=0)) for path in owner["nodes"]]
                except OSError:
                    continue
                if process.is_running():  # so the paths were still its own
                    yield [file.fileno() for file in files]
                    return
            yield []

    def start_watcher(self, is_temporary: bool) -> None:
        """The record of a network that should stay is kept, so that `show` can report the holder's death."""
        with self.namespaces() as descriptors:
            request = {key: self.state[key] for key in ("pid", "start", "variable")}
            request.update(namespaces=descriptors, remove=str(self.path.resolve()) if is_temporary else "")
            with open(self.path / "log", "ab") as log:
                pid = subprocess.Popen([sys.executable, "-BES", HERE / "watcher.py", json.dumps(request)], cwd="/",
                                       stdin=subprocess.DEVNULL, stdout=log, stderr=log, pass_fds=descriptors,
                                       start_new_session=True).pid
        self.state["watcher"] = {"pid": pid, "start": started(pid),
                                 "nodes": [f"/proc/{pid}/fd/{descriptor}" for descriptor in descriptors]}

    def end_processes(self) -> dict[int, str]:
        """Ends all that was started in it, and returns the names by process ID."""
        noted, state = {}, self.state or {}
        for note in self.path.glob("exec-*"):
            with contextlib.suppress(ValueError, OSError):
                noted[int(note.name[5:])] = int(note.read_text())
        with self.namespaces() as descriptors:
            return Members(descriptors, state.get("variable", ""), noted, spared=state.get("pid", 0)).end()

    def down(self):
        """Ends what was started in it, then the holder, and with it all the rest."""
        self.load()
        self.end_processes()
        if self.state:
            if watcher := self.state.get("watcher"):
                Process(watcher["pid"], watcher["start"]).end()
            Process(self.state["pid"], self.state["start"]).end()
        if self.is_damaged:
            pid = self.listener()
            print(f"net: {self.damage()}; "
                  + (f"stopping holder process {pid}" if pid else "its holder has exited"),
                  file=sys.stderr)
            Process(pid, started(pid)).end()
        shutil.rmtree(self.path, ignore_errors=True)


@contextlib.contextmanager
def chdir(path):
    before = os.open(".", os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.chdir(path)
        yield
    finally:
        os.fchdir(before)
        os.close(before)


@contextlib.contextmanager
def locked():
    with open(directory() / "lock", "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def networks():
    return [Network(path.name.removesuffix(SUFFIX)) for path in sorted(directory().glob(f"*{SUFFIX}")) if path.is_dir()]


def sweep():
    """Removes what networks left behind whose holder is gone."""
    for network in networks():
        if not network.load():
            network.down()


# ---------- making one ----------


def choose(engine, links, zones=()):
    if zones and engine == "kernel":
        raise Failure("--zone: the kernel engine does not support it; use --engine ours", 3)
    if zones or engine == "ours":
        return "ours"
    netem = kernel.has_netem()
    if engine == "auto":
        usable = netem and all(map(kernel.has_tool, kernel.TOOLS))
        # Only ours has a seed that repeats a random link.
        return "kernel" if usable and not any(link.needs_linkemu or link.is_random for link in links) else "ours"
    for link in links:
        if link.needs_linkemu and not link.ecn:  # qdiscs.py explains that one
            raise Failure(f"{link.needs_linkemu[0]}: the kernel engine does not support it; use --engine ours", 3)
    kernel.need_tools()
    if not netem and not all(link.is_perfect() for link in links):
        raise Failure("this kernel has no netem (sch_netem, sch_tbf); use --engine ours", 3)
    return "kernel"


def holder_options(texts: Sequence[str], zones: Sequence[Zone], engine: str, batching: bool, history: bool) -> list[str]:
    options = link_options(texts, zones)
    if engine == "kernel":
        options.append("--hold")
    if not batching:  # linkemu then moves UDP one packet at a time, as it does TCP
        options.append("--single")
    if history:
        options += ["--history", "history"]
    return options


def start_holder(network, count, options, pcap_fd):
    """Returns the process and what it said: {'0': path, ... 'hub': path}."""
    command = [emulator(), "--nodes", str(count), "--control", "control", *options]
    inherited = [] if pcap_fd is None else [pcap_fd]
    command += [f"--pcap={descriptor}" for descriptor in inherited]
    with open(network.path / "log", "wb") as log:
        holder = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, pass_fds=inherited,
                                  stderr=log, text=True, start_new_session=True, cwd=network.path)
    ready = holder.stdout.readline()
    if not ready.startswith("READY"):
        code = holder.wait()
        lines = (network.path / "log").read_text().strip().splitlines()
        said = [line for line in lines if not line.startswith("linkemu: warning: ")]
        reason = said[0].removeprefix("linkemu: ") if said else f"linkemu exited with status {code}"
        raise Failure(reason, {2: 2, REFUSED: 3}.get(code, 1))
    return holder, dict(re.findall(r"(\w+)=(\S+)", ready))


def check_count(count):
    if not 2 <= count <= NODES_MAX:
        raise Failure(f"--nodes {count}: expected 2 to {NODES_MAX}", 2)


def up(name, count, texts, engine="auto", stay=True, batching=True, history=False, zones=(), pcap_fd=None):
    """Makes a network.  Without `stay` it ends with this process.  Links without seed= share a new seed."""
    check_count(count)
    if len(texts) > count:
        raise Failure(f"{len(texts)} links for {count} nodes", 2)
    network = Network(name)
    with locked():
        sweep()
        if network.path.exists():
            raise Failure(f"'{name}' is already up; run {NET} down {name}", 3)
        network.path.mkdir(mode=0o700)
        holder = None
        try:
            check_texts(texts, zones)
            links = [Link(texts[min(i, len(texts) - 1)]) for i in range(count)]
            engine = choose(engine, links, zones)
            texts = [with_absolute_paths(text) for text in texts]
            seed = new_seed()
            if engine == "ours":
                texts = [with_seed(text, seed) for text in texts]
                zones = [Zone(zone.nodes, with_seed(zone.link, seed)) for zone in zones]
            holder, places = start_holder(network, count, holder_options(texts, zones, engine, batching, history),
                                          pcap_fd)
            network.state = {
                "name": name, "engine": engine, "pid": holder.pid, "start": started(holder.pid),
                "user": f"/proc/{holder.pid}/ns/user" if os.geteuid() else "",
                "nodes": [places[str(i)] for i in range(count)], "hub": places.get("hub", ""),
                "links": [texts[min(i, len(texts) - 1)] for i in range(count)],
                "variable": f"NET_ID_{uuid.uuid4().hex}",
                "zones": [{"nodes": zone.nodes, "link": with_absolute_paths(zone.link)} for zone in zones],
            }
            if engine == "kernel":
                all_stages = network.state["all_stages"] = stay and kernel.has_netem()
                kernel.Builder(network.enter, network.state["nodes"], places["hub"], links, all_stages).build()
            else:
                network.state["seed"] = seed
            network.start_watcher(is_temporary=not stay)
            network.save()
            if stay and network.ask("stay") != "ok\n":
                raise Failure("the holder process does not respond")
        except BaseException:
            if holder:
                holder.kill()
                holder.wait()
            shutil.rmtree(network.path, ignore_errors=True)
            raise
    return network


def check_texts(texts, zones=()):
    """rdt's own parser says what is wrong with a link, before anything is made of it."""
    command = [emulator(), "--check", "--nodes", str(NODES_MAX), *link_options(texts, zones)]
    done = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)
    lines = [line.removeprefix("linkemu: ") for line in done.stderr.splitlines()]
    if done.returncode != 0:
        raise Failure(" ".join(line for line in lines if not line.startswith("warning: ")), done.returncode)
    for warning in dict.fromkeys(lines):
        print(f"net: {warning}", file=sys.stderr)
