# SPDX-License-Identifier: MIT
"""usage: containers.py [--build | ROOT]

Runs the commands of examples/containers with the users, variables, mounts and host names that those files give.
A container is process 1 in its own namespaces, on an overlay of the image. By default the image is this machine's root
with the built programs. --build makes it from the Containerfile, and ROOT is one that was made earlier.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import container_image
import numpy as np
import yaml

sys.path.insert(0, str(container_image.ROOT / "tests/e2e"))
import gradwire as e2e
import manual

EXAMPLES = container_image.ROOT / "examples/containers"
SETTINGS = dict(container_image.instructions())
VECTORS = np.random.default_rng(1).normal(size=(3000, 16))


def run(*words):
    subprocess.run(list(map(str, words)), check=True)


class Engine:
    """All that it makes is in a tmpfs and in namespaces, which end with this process."""

    def __init__(self, place, image):
        self.place, self.image, self.count = place, image, 0
        run("mount", "-t", "tmpfs", "none", "/run")
        run(*"ip link add bridge0 up type bridge".split())
        self.hosts = self.folder() / "hosts"
        self.hosts.write_text("127.0.0.1 localhost\n")

    def folder(self, mode=0o755, user=0, group=0):
        path = Path(tempfile.mkdtemp(dir="/run"))
        os.chown(path, user, group)
        path.chmod(mode)
        return path

    def make_root(self, mounts, is_read_only):
        root = self.folder()
        layers = f"lowerdir={self.image or '/'},upperdir={self.folder()},workdir={self.folder()}"
        run("mount", "-t", "overlay", "-o", layers, "none", root)
        (root / "etc/nsswitch.conf").write_text("hosts: files\n")
        if not self.image:
            for program in (e2e.COORDINATOR, e2e.NODE):
                shutil.copy(program, root / "usr/local/bin")
            run("install", "-d", "-m", "1777", root / "work", root / "home/gradwire")
        for source, name, access in (*mounts, (self.hosts, "/etc/hosts", "ro"), (Path("/dev/null"), "/dev/null", "rw")):
            target = root / name.lstrip("/")
            (target if source.is_dir() else target.parent).mkdir(parents=True, exist_ok=True)
            target.touch()
            run("mount", "-o", f"bind,{access}", source, target)
        if is_read_only:
            run("mount", "-o", "remount,bind,ro", root)
        return root

    def make_network(self, dns_name):
        self.count += 1
        name, address = f"container{self.count}", f"10.78.0.{self.count}"
        for words in (
            f"netns add {name}",
            f"link add {name} up master bridge0 type veth peer name eth0 netns {name}",
            f"-n {name} address add {address}/24 dev eth0",
            f"-n {name} link set eth0 up",
            f"-n {name} link set lo up",
        ):
            run("ip", *words.split())
        others = [line for line in self.hosts.read_text().splitlines(True) if line.split()[1] != dns_name]
        self.hosts.write_text("".join(others) + f"{address} {dns_name}\n")
        return name

    def start(self, dns_name, command, user=SETTINGS["USER"], mounts=(), variables=None, is_read_only=False):
        root, name = self.make_root(mounts, is_read_only), self.make_network(dns_name)
        uid, gid = user.split(":")
        enter = (
            f"nsenter --net=/run/netns/{name} unshare --uts --pid --kill-child --mount-proc --root={root} "
            f"--wd={SETTINGS['WORKDIR']} sh -c 'hostname {name} && exec \"$@\"' sh "
            f"setpriv --reuid {uid} --regid {gid} --clear-groups --no-new-privs --bounding-set -all --pdeathsig keep"
        )
        environment = container_image.variables(SETTINGS["ENV"]) | (variables or {})
        return self.place.start(*shlex.split(enter), *command, env=environment)


def check_search(containers, work):
    for container in containers:
        errors = e2e.finish(container)[1]
        assert "chmod" not in errors and "without a key" not in errors, errors
    unit = VECTORS / np.linalg.norm(VECTORS, axis=1, keepdims=True)
    scores = unit @ unit.T
    np.fill_diagonal(scores, -2)
    np.testing.assert_array_equal(np.load(work / "neighbours.npz")["indices"], np.argsort(-scores)[:, :10])


def check_compose(engine):
    """The nodes start before the coordinator's name resolves."""
    compose, user = yaml.safe_load((EXAMPLES / "compose.yaml").read_text()), "1234:1234"
    project = engine.folder(0o755, 1234, 1234)
    e2e.finish(engine.start("keygen", ["gradwire-coordinator", "keygen", "key"], user, [(project, "/work", "rw")]))
    (project / "work").mkdir()
    np.save(project / "work/vectors.npy", VECTORS)
    run("chown", "-R", user, project)
    containers = []
    for name, service in reversed(compose["services"].items()):
        mounts = [
            (project / compose["secrets"][key]["file"], f"/run/secrets/{key}", "ro") for key in service["secrets"]
        ]
        for volume in service.get("volumes", ()):
            source, target = volume.split(":")
            mounts.append((project / source, target, "rw"))
        for _ in range(service.get("deploy", {}).get("replicas", 1)):
            containers.append(engine.start(name, shlex.split(service["command"]), user, mounts))
            e2e.wait_for(containers[-1], r"7171")
    check_search(containers[::-1], project / "work")


def check_job(engine):
    """The first pod starts late, is killed, and returns at a different address."""
    service, job = yaml.safe_load_all((EXAMPLES / "job.yaml").read_text())
    name, pod = job["metadata"]["name"], job["spec"]["template"]["spec"]
    (container,), security = pod["containers"], pod["securityContext"]
    variables = {entry["name"]: entry["value"] for entry in container["env"]}
    assert service["metadata"]["name"] == pod["subdomain"] and service["spec"]["selector"] == {"job-name": name}
    assert int(variables["WORLD_SIZE"]) == job["spec"]["completions"] == job["spec"]["parallelism"]
    secret, work = (engine.folder(0o2775, 0, security["fsGroup"]) for _ in range(2))
    (secret / "..data").mkdir()
    (secret / "key").symlink_to("..data/key")
    (secret / "key").write_text(os.urandom(32).hex())
    np.save(work / "vectors.npy", VECTORS)

    def start_pod(index):
        sources = {
            volume["name"]: secret if "secret" in volume else engine.folder(0o777) if "emptyDir" in volume else work
            for volume in pod["volumes"]
        }
        return engine.start(
            f"{name}-{index}.{pod['subdomain']}",
            container["command"] + container["args"],
            f"{security['runAsUser']}:{security['runAsGroup']}",
            [
                (sources[at["name"]], at["mountPath"], "ro" if at.get("readOnly") else "rw")
                for at in container["volumeMounts"]
            ],
            variables | {"JOB_COMPLETION_INDEX": str(index)},
            container["securityContext"]["readOnlyRootFilesystem"],
        )

    early = start_pod(1)
    e2e.wait_for(early, variables["MASTER_ADDR"])
    evicted = start_pod(0)
    e2e.wait_for(evicted, "node=rank1")
    evicted.kill()
    evicted.communicate()
    check_search([start_pod(0), early, *map(start_pod, range(2, job["spec"]["completions"]))], work)


def check_image(engine):
    build, search = manual.commands("launchers#containers")
    assert build[build.index("-f") + 1] == "packaging/Containerfile" and build[-1] == "."
    command = search[search.index(build[build.index("-t") + 1]) + 1 :]
    work = engine.folder(0o755, 1234, 1234)
    np.save(work / "vectors.npy", VECTORS)
    mount = work, search[search.index("-v") + 1].removeprefix("$PWD:"), "rw"
    check_search([engine.start("alone", command, "1234:1234", [mount])], work)
    script = """import gradwire, importlib.util
assert gradwire.matmul([1, 2], [3, 4]) == 11 and not importlib.util.find_spec("torch")"""
    assert "nearest" in e2e.finish(engine.start("help", json.loads(SETTINGS["CMD"])))[0]
    e2e.finish(engine.start("python", ["python", "-c", script], is_read_only=True))


def main():
    if os.geteuid() != 0 or subprocess.run(["unshare", "--mount", "--net", "true"]).returncode != 0:
        print("skipped: needs root and namespaces")
        return 77
    os.umask(0o022)
    if sys.argv[1:] == ["--build"]:
        (container_image.ROOT / "build").mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=container_image.ROOT / "build") as work:  # /tmp may forbid devices
            return subprocess.call([sys.executable, "-B", __file__, container_image.build(Path(work))])
    if "GRADWIRE_TEST_OWN_MOUNTS" not in os.environ:
        os.environ["GRADWIRE_TEST_OWN_MOUNTS"] = "1"
        os.execvp("unshare", ["unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc", *sys.orig_argv])
    with e2e.Place(1, 1) as place:
        engine = Engine(place, sys.argv[1] if sys.argv[1:] else None)
        if engine.image:
            check_image(engine)
        check_compose(engine)
        check_job(engine)
    return 0


if __name__ == "__main__":
    sys.exit(main())
