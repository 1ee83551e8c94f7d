# SPDX-License-Identifier: MIT
"""The contenders of all_reduce.py and their settings."""
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Side:
    library: str  # gradwire (the PyTorch backend), libgradwire, gloo, mpi or udp
    tcp: str = ""  # options of ip route
    variables: dict[str, str] = field(default_factory=dict)
    is_pinned: bool = True  # in the sweep
    is_ordinary_user: bool = False
    is_batch: bool = False  # SCHED_BATCH
    uses_hook: bool = False  # DDP's lossy bfloat16 hook
    calls_per_vector: int = 1  # in hosts and links; they are in flight together


CUBIC = "congctl cubic"
TCP = {"cubic": CUBIC, "bbr": "congctl bbr", "tuned": "congctl bbr rto_min 5ms quickack 1"}
PACKED = {"GRADWIRE_PACK": "auto"}  # the default, which all other contenders turn off
PLAIN = {"GRADWIRE_PLAIN": "1"}
SEGMENTED_RING = {"OMPI_MCA_coll_tuned_use_dynamic_rules": "1", "OMPI_MCA_coll_tuned_allreduce_algorithm": "5",
                  "OMPI_MCA_coll_tuned_allreduce_algorithm_segmentsize": str(1 << 20)}

SUITES = {
    "sweep": {
        "gradwire": Side("gradwire"),
        "gloo": Side("gloo", CUBIC),
        "gradwire-batch": Side("gradwire", is_batch=True),
        "gloo-batch": Side("gloo", CUBIC, is_batch=True),
        "mpi": Side("mpi", CUBIC),
        "mpi-ring": Side("mpi", CUBIC, SEGMENTED_RING),
        "udp": Side("udp"),
        "gradwire-plain": Side("gradwire", variables=PLAIN),
        "gradwire-threads": Side("gradwire", variables={"GRADWIRE_IO_THREADS": "2"}, is_pinned=False),
        "gloo-unpinned": Side("gloo", CUBIC, is_pinned=False),
        "gradwire-user": Side("gradwire", is_ordinary_user=True),
        "gloo-user": Side("gloo", CUBIC, is_ordinary_user=True),
        "gloo-user-batch": Side("gloo", CUBIC, is_ordinary_user=True, is_batch=True),
        "udp-user": Side("udp", is_ordinary_user=True)},
    "local": {
        "gradwire": Side("libgradwire"),
        "mpi": Side("mpi"),
        "mpi-ring": Side("mpi", variables=SEGMENTED_RING),
        "gradwire-torch": Side("gradwire"),
        "gloo": Side("gloo"),
        "gloo-batch": Side("gloo", is_batch=True),
        "gradwire-udp": Side("libgradwire", variables={"GRADWIRE_SHARED_MEMORY": "off"})},
    "wired": {
        "gloo": Side("gloo", CUBIC),
        "gloo-batch": Side("gloo", CUBIC, is_batch=True),
        "gradwire-unpacked": Side("gradwire"),
        "gradwire-packed": Side("gradwire", variables=PACKED),
        "gradwire-plain": Side("gradwire", variables=PLAIN),
        "gloo-user": Side("gloo", CUBIC, is_ordinary_user=True),
        "gradwire-user-unpacked": Side("gradwire", is_ordinary_user=True),
        "gradwire-user-packed": Side("gradwire", variables=PACKED, is_ordinary_user=True)},
    "ddp": {
        "gloo": Side("gloo", CUBIC),
        "gloo-bf16-hook": Side("gloo", CUBIC, uses_hook=True),
        "gradwire-unpacked": Side("gradwire"),
        "gradwire-packed": Side("gradwire", variables=PACKED)},
    "hosts": {
        "gradwire": Side("gradwire"),
        "gloo": Side("gloo", CUBIC),
        "gloo-batch": Side("gloo", CUBIC, is_batch=True),
        "mpi": Side("mpi", CUBIC),
        "mpi-ring": Side("mpi", CUBIC, SEGMENTED_RING)},
    "links": {
        "gradwire": Side("gradwire"),
        "gloo": Side("gloo", CUBIC, calls_per_vector=2),
        "gloo-batch": Side("gloo", CUBIC, is_batch=True, calls_per_vector=2)},
    "loss": {
        "gradwire": Side("libgradwire"),
        **{f"{library}-{name}": Side(library, tcp) for library in ("gloo", "mpi") for name, tcp in TCP.items()}}}
