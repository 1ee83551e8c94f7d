# SPDX-License-Identifier: MIT
"""The cases of releases 0.7.0 to 0.9.0 on what stays between built-in jobs: a node's cache, and a pool."""

import hashlib
import json
import lzma
import sys
from subprocess import Popen
from typing import Any

import commands
import numpy as np
import products
import programs
import unfinished
from cases import free_address, free_port
from workspace import TIMEOUT_S, Workspace, finish

# A node would read a single .npy file from the coordinator's path, and not from its cache.
CACHED_JOBS = {
    "search": "nearest queries.npy corpus.fbin --id-b none --top 2 --metric dot -o search.npz",
    "product": "matmul shards weights.npy -o product.npy",
}
POOL = "state/gradwire/pools/lab"
POOL_JOB = "nearest queries.npy --top 2 --metric dot -o pool.npz --pool lab --threads 1"


def write_inputs(work: Workspace) -> None:
    """The large inputs have at least the 256 KiB from which a node caches one.  No two rows of the corpus are equal."""
    corpus = products.operand((300, 256), 7, "<f4")
    corpus[:, 0] = np.arange(len(corpus))
    (work.path / "corpus.fbin").write_bytes(np.array(corpus.shape, "<u4").tobytes() + corpus.tobytes())
    np.save(work.path / "queries.npy", products.operand((8, 256), 11, "f4"))
    np.save(work.path / "weights.npy", products.operand((256, 8), 11, "f4"))
    (work.path / "shards").mkdir()
    for index, shard in enumerate(np.split(products.operand((320, 256), 5, "f4"), 2)):
        np.save(work.path / f"shards/{index}.npy", shard)


def digest(work: Workspace, name: str) -> str:
    return hashlib.sha256((work.path / name).read_bytes()).hexdigest()


def start_caching_node(work: Workspace, address: str) -> Popen[str]:
    variables = {"GRADWIRE_CACHE": str(work.path / "cache"), "GRADWIRE_LOCAL_OPERANDS": "on"}
    command = (work.build / "bin/gradwire-node", "--join", address, "--threads", "1")
    return work.start(*command, env=work.environment | variables)


def run_with_cache(work: Workspace, name: str) -> dict[str, Any]:
    """The link is slow, because a node uses the network if that is faster than its disk."""
    address = free_address()
    job = work.coordinator(f"{CACHED_JOBS[name]} --listen {address} --nodes 1 --impair rate=8mbit --json")
    node = start_caching_node(work, address)
    summary = json.loads(finish(job)[0])
    finish(node)
    return {
        "bytes_from_node_disks": summary["bytes_from_node_disks"],
        "sha256": digest(work, CACHED_JOBS[name].split()[-1]),
    }


def serve_with_cache(work: Workspace) -> dict[str, Any]:
    address = free_address()
    service = work.coordinator(f"serve --socket service.sock --listen {address} --nodes 1 --impair rate=8mbit")
    node = start_caching_node(work, address)
    assert any(line.startswith("ready ") for line in service.stdout), "the service did not announce that it is ready"
    seen = programs.run_python(work, sys.executable, "cached_operand.py", "service.sock")
    service.terminate()
    for process in (service, node):
        commands.exit_code(process)
    return seen


def node_cache(work: Workspace, release: str = "0.7.0") -> dict[str, Any]:
    write_inputs(work)
    panels = work.path / "cache/panels"
    panels.mkdir(mode=0o700, parents=True)
    for packed in (work.path / release / "panels").iterdir():
        (panels / packed.stem).write_bytes(lzma.decompress(packed.read_bytes()))
    seen = {name: run_with_cache(work, name) for name in CACHED_JOBS}
    assert all(job["bytes_from_node_disks"] > 0 for job in seen.values()), f"the cache was not used: {seen}"
    return seen


def cache_of_service(work: Workspace, release: str) -> dict[str, Any]:
    node_cache(work, release)
    seen = serve_with_cache(work)
    assert not seen["was_sent"], "the service's node did not use its cache"
    return seen


def builtin_pool(work: Workspace) -> dict[str, Any]:
    """A machine with the release's ticket takes part in the pool's next job, whose command does not name the port."""
    write_inputs(work)
    unfinished.restore(work, "0.7.0/builtin_pool", work.path / "state")
    ticket = unfinished.move_pool_to_port(work.path / POOL, free_port())
    host = commands.gradwire(work, f"{POOL_JOB} --nodes 2 --wait {TIMEOUT_S}")
    assert commands.printed_ticket(host).split()[-1] == ticket, "the pool has a different ticket"
    joiner = commands.gradwire(work, f"join --stay --threads 1 {ticket}")
    log = finish(host)[1]
    assert "2/2 nodes joined" in log, log
    joiner.terminate()
    return {"sha256": digest(work, "pool.npz"), "exit_code_of_join": commands.exit_code(joiner)}


def pool_machines(work: Workspace, release: str = "0.8.0") -> dict[str, Any]:
    """The pool's last job missed its one machine, which then joins the next with the ticket from the pool's file."""
    write_inputs(work)
    for folder in ("state", "cache"):
        unfinished.restore(work, f"{release}/pool_machines/{folder}", work.path / folder)
    port, ticket_file = free_port(), work.path / POOL / "ticket"
    unfinished.move_pool_to_port(work.path / POOL, port)
    ticket = unfinished.with_port(ticket_file.read_text().strip(), port)
    ticket_file.write_text(f"{ticket}\n")
    identity = work.text("cache/identity")
    missing = json.loads(finish(commands.gradwire(work, "status --json"))[0])["missing_machines"]
    assert missing, "the pool has forgotten its machine"

    run_pool_job(work, ticket)
    assert ticket_file.read_text().strip() == ticket, "the pool has a different ticket"
    assert work.text("cache/identity") == identity, "the machine has a different identity"
    return {"missing_machines": missing}


def run_pool_job(work: Workspace, ticket: str) -> None:
    host = commands.gradwire(work, f"{POOL_JOB} --nodes 2 --wait {TIMEOUT_S}")
    joiner = commands.gradwire(work, f"join --stay --threads 1 {ticket}")
    log = finish(host)[1]
    assert "2/2 nodes joined" in log, log
    joiner.terminate()
    commands.exit_code(joiner)
