# SPDX-License-Identifier: MIT
"""usage: formats.py BUILD_DIR [CASE...]

The format numbers of run directories, saved models and groups' directories.  Older ones open without loss on any
disk, and newer ones are refused untouched.
"""

import ctypes
import json
import os
import pathlib
import pickle
import resource
import shutil
import signal
import sys
import warnings

import groups
import numpy as np
import stopped
import unfinished
from cases import free_address, json_lines, moved_data
from workspace import FIXTURES, Workspace, finish

SOURCE = FIXTURES.parents[2]
PR_CAPBSET_DROP, CAP_DAC_OVERRIDE = 24, 1
HERE = "--standalone 0 --threads 1"
NEWER = "has format 6, and this release reads up to 5"
ADDED_SINCE_0_1_0 = {
    "model": {"math": "standard"},
    "data": {
        "validation": 0,
        "standardize": False,
        "impute": True,
        "check_values": True,
        "columns": {"encoding": "basic"},
        "csv": {
            "header": "auto",
            "separator": "auto",
            "decimal": "auto",
            "skip_lines": 0,
            "errors_missing": False,
            "check": False,
            "layout": "basic",
        },
        "image": {
            "skip_bad": False,
            "check": False,
            "scale_jpeg": False,
            "black": 0,
            "white": 0,
            "background": "white",
        },
    },
    "train": {
        "codec": "f32",
        "new_head": False,
        "checkpoint_every_s": 0,
        "inner_state": "reset",
        "overlap": False,
        "outer": {"lr": 1, "nesterov": False},
    },
    "cluster": {"use_all_nodes": False},
}
ID_WITHOUT_PROTOCOL = "0.4.0/groups/killed"
UNNEEDED_RELEASES = ("0.5.0", "0.6.0", "0.7.0", "0.9.0", "0.10.0")


def contents(directory):
    return {path.relative_to(directory): path.is_file() and path.read_bytes() for path in directory.rglob("*")}


def obey_modes():
    if os.getuid() == 0:
        assert ctypes.CDLL(None).prctl(PR_CAPBSET_DROP, CAP_DAC_OVERRIDE, 0, 0, 0) == 0


def fill_disk():
    signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, 0))


def start(work, arguments, limit):
    return work.start(work.build / "bin/gradwire-coordinator", *arguments.split(), preexec_fn=limit)


def read_until(process, text):
    seen = ""
    while text not in seen:
        line = process.stderr.readline()
        assert line, f"it ended without {text!r}: {seen}"
        seen += line


def kill(process):
    process.kill()
    process.communicate()


def restore_run(work, name):
    unfinished.restore(work, f"0.8.0/runs/{name}", work.path / name)
    unfinished.reseal_run(work.path / name)
    return work.path / name


def assert_refused_untouched(work, directory, commands, refusal=NEWER):
    before = contents(directory)
    for command in commands:
        error = finish(work.coordinator(command), 2)[1]
        assert refusal in error, (command, error)
        assert contents(directory) == before, command


def flattened(section, prefix=""):
    values = {}
    for key, value in section.items():
        values |= flattened(value, f"{prefix}{key}.") if isinstance(value, dict) else {prefix + key: value}
    return values


def every_value_is_stated(work):
    """A run of 0.1.0 gets what 0.8.0 gave it.  This fails if a default changes without a step in the migration."""
    stored = flattened(json.loads(work.text("stopped/local/config.json")))
    del stored["cluster.kernel"]
    upgraded = flattened(work.result("plan stopped/local/config.json")["configuration"])
    assert upgraded == stored | flattened(ADDED_SINCE_0_1_0) | {"format": 5}, upgraded
    assert work.result("plan ed2dce32/configs/fast.json")["configuration"]["model"]["math"] == "fast"
    # `init` wrote such files for images.
    config = json.loads(work.text("ed2dce32/configs/pixels.json"))
    for reads_all, suffixes in ((True, None), (False, [".jpg", ".jpeg", ".png"])):
        config["data"]["image"] = {"all_formats": reads_all}
        (work.path / "own.json").write_text(json.dumps(config))
        assert work.result("plan own.json")["configuration"]["data"]["image"].get("suffixes") == suffixes


def same_command_continues(work):
    """The user's file has not changed, though it would give a new run more images, and no encoding."""
    for name in ("mixed_images", "windows_1252"):
        stored_log = (restore_run(work, name) / "run.jsonl").read_text()
        command = stopped.RUNS[name].replace("WORKSPACE", str(work.path))
        work.run(f"train {command} --out {name} --resume {HERE}")
        assert stopped.completed(work, name, stored_log)["outcome"] == "done"


def switch_without_codec(work):
    run = "stopped/adam_clip"
    stored_log = work.text(f"{run}/run.jsonl")
    assert "codec" not in work.text(f"{run}/config.json")
    work.run(f"resume {run} {HERE} --set train.strategy=auto {moved_data(work, run)}")
    assert stopped.completed(work, run, stored_log)["outcome"] == "done"
    assert work.result(f"plan {run}/config.json")["configuration"]["train"]["codec"] == "auto"


def run_on_bad_disks(work):
    run = restore_run(work, "mixed_images")
    before, stored_log = contents(run), (run / "run.jsonl").read_text()
    predict = f"predict {run} 0.8.0/data/images"
    predictions = work.run(predict)
    run.chmod(0o555)
    for limit in (obey_modes, fill_disk):
        assert finish(start(work, predict, limit))[0] == predictions
        finish(start(work, f"status {run}", limit))
    run.chmod(0o755)
    process = start(work, f"resume {run} {HERE}", fill_disk)
    read_until(process, "paused")
    kill(process)
    after = contents(run)
    assert all(after[name] == content for name, content in before.items())

    # Killed once it has checkpoints of both formats.
    slowly = "--standalone 1 --impair delay=20ms --set train.checkpoint_every=1 --set train.checkpoint_keep=100"
    process = work.coordinator(f"resume {run} {slowly}")
    work.wait_for_steps(process, run.name, len(json_lines(stored_log)) + 3)
    kill(process)
    assert {json.loads(path.read_text()).get("format") for path in run.glob("ckpt-*[0-9]/state.json")} == {None, 5}
    work.run(f"resume {run} {HERE}")
    assert stopped.completed(work, run.name, stored_log)["outcome"] == "done"
    assert (run / "config.json").read_bytes() == before[pathlib.Path("config.json")]
    stopped.assert_like_uninterrupted(work, run.name)


def same_command_after_the_end(work):
    """A new run would merge the two spellings, and so would not fit the model."""
    (work.path / "t.csv").write_text("color,y\n" + "red,a\nRed,b\nblue,a\n" * 8)
    config = {
        "model": {"input": [3], "layers": [{"dense": 2}], "loss": "cross_entropy"},
        "data": {"train": {"table": "t.csv"}, "columns": {"categorical": ["color"]}},
        "train": {"epochs": 1, "batch": 8, "leaf": 8},
    }
    (work.path / "old.json").write_text(json.dumps({"format": 1} | config))
    work.run(f"train old.json {HERE} --out done")
    stored = work.path / "done/config.json"
    stored.write_text(stored.read_text().replace('"format": 5', '"format": 1'))
    (work.path / "old.json").write_text(json.dumps(config))
    for out, text in (("new", "set model.input to [2]"), ("done", "done: this run finished after 3 steps")):
        error = finish(work.coordinator(f"train old.json {HERE} --out {out}"), 2)[1]
        assert text in error, error


def replaced_rules(work):
    """The stored logs get the numbers that 0.8.0 wrote for the two rules."""
    for run, old, new, rule in (
        ("0.8.0/auto", '"rule":1', '"rule":2', "rounds after a switch to auto of the releases up to 0.8.0"),
        ("0.4.0/servers/async", '"servers":1', '"servers":1,"rule":1', "gradients of the releases up to 0.9.0"),
    ):
        log = work.path / run / "run.jsonl"
        log.write_text(log.read_text().replace(old, new))
        command = f"train {run}/config.json {HERE} --replay {run} --out refused {moved_data(work, run)}"
        error = finish(work.coordinator(command), 2)[1]
        assert f"{rule}, which no longer exists" in error, error


def newer_run(work):
    train = f"train configs/sgd.json {HERE} --set train.checkpoint_every=2"
    work.run(f"{train} --out new")
    shutil.copytree(work.path / "new", work.path / "continued")
    config, state = work.path / "new/config.json", max(work.path.glob("continued/ckpt-*/state.json"))
    for path in (config, state):
        assert '"format": 5' in path.read_text()
        path.write_text(path.read_text().replace('"format": 5', '"format": 6'))
    for run in ("new", "continued"):
        commands = [f"resume {run} {HERE}", f"{train} --out {run} --resume", f"{train} --out other --replay {run}"]
        commands += [f"status {run}", f"explain {run}", f"verify {run} {run}"]
        assert_refused_untouched(work, work.path / run, commands)
    assert_refused_untouched(work, work.path / "new", ["predict new data/test-u8.npy", "eval new new/config.json"])


def import_gradwire(work):
    os.environ["GRADWIRE_BIN"] = str(work.build / "bin")
    sys.path.insert(0, str(SOURCE / "python"))
    import gradwire

    return gradwire


def same_fit_continues(work):
    """A script that asks for fast math, and one that leaves it open, continue their crashed runs of an older format."""
    gradwire = import_gradwire(work)
    warnings.filterwarnings("ignore", ".*continuing the unfinished run")
    x = np.random.default_rng(1).normal(size=(64, 4)).astype(np.float32)

    def fit(out, **options):
        model = gradwire.Model(4, [{"dense": 8}, "tanh", {"dense": 4}], **options)
        return model.fit(x, x.argmax(1), out=out, epochs=3, checkpoint_every=2)["weights_xxh3"]

    for math, options in (("fast", {"math": "fast"}), ("standard", {})):
        run = work.path / math
        expected, config = fit(run, math=math), run / "config.json"
        older = config.read_text().replace('"format": 5', '"format": 2')
        config.write_text(older.replace('"scale_jpeg": true', '"scale_jpeg": false'))
        unfinished.reseal_run(run)
        for name in ("model.safetensors", "summary.json"):
            (run / name).unlink()
        assert fit(run, **options) == expected


def saved_models(work):
    gradwire = import_gradwire(work)
    warnings.filterwarnings("ignore", ".*imputed 1 missing value")

    def refusal(load):
        try:
            load()
        except gradwire.InputError as error:
            return str(error)
        raise AssertionError("it was accepted")

    old, saved = work.path / "0.2.0/finished/classes", work.path / "saved.safetensors"
    table, before = work.path / "0.2.0/tables/new.csv", contents(old)
    model = gradwire.Model.load(old)
    model.save(saved)
    expected = model.predict_proba(table).tolist()
    for copy in (gradwire.Model.load(saved), pickle.loads(pickle.dumps(model))):
        assert copy.predict_proba(table).tolist() == expected
    assert contents(old) == before

    assert saved.read_bytes().count(b'\\"format\\": 5') == 1
    saved.write_bytes(saved.read_bytes().replace(b'\\"format\\": 5', b'\\"format\\": 6'))
    (old / "config.json").write_text(json.dumps(json.loads(before[pathlib.Path("config.json")]) | {"format": 6}))
    for path in (saved, old):
        error = refusal(lambda path=path: gradwire.Model.load(path))
        assert NEWER in error and str(path) in error, error
    assert NEWER in refusal(lambda: model.__setstate__(model.__getstate__() | {"format": 6}))


def open_group(work, limit=None, text="listening"):
    process = start(work, f"group --listen {free_address()} --out run --token-file {work.private(stopped.KEY)}", limit)
    read_until(process, text)
    kill(process)


def group_on_bad_disks(work):
    run = work.path / "run"
    shutil.copytree(work.path / ID_WITHOUT_PROTOCOL, run)
    old = {name: (run / name).read_text() for name in ("is-group", "group.id", "group.step")}
    assert old["is-group"] == "" and len(old["group.id"].split()) == 7

    for limit, mode in ((fill_disk, 0o755), (obey_modes, 0o555)):
        run.chmod(mode)
        open_group(work, limit, "cannot record the group")
        assert {name: (run / name).read_text() for name in old} == old
    run.chmod(0o755)

    open_group(work)
    upgraded = {name: (run / name).read_text() for name in old}
    was, now = old["group.id"].split(), upgraded["group.id"].split()
    assert upgraded["is-group"] == "2\n" and upgraded["group.step"] == old["group.step"]
    assert now[:2] + now[3:7] + now[8:] == was[:2] + was[3:], "only the model's hash may be forgotten"

    # What a kill leaves during the first of the upgrade's two writes, and during the second.
    for written, unfinished_name in ((old, "group.id"), (upgraded, "is-group")):
        (run / "is-group").write_text("")
        (run / "group.id").write_text(written["group.id"])
        (run / f"{unfinished_name}.tmp").write_text("0")
        open_group(work)
        assert {name: (run / name).read_text() for name in old} == upgraded

    (run / "key.id").unlink()  # The member has the default key, which a full disk could not have stored.
    coordinator, address = groups.start_group(work, "run")
    member = groups.member_program(work)
    resumed = member("sync", address, "resume", "0.4.0/progress/sync-of-group")
    finish(coordinator)
    assert resumed["weights"] == member("sync", "-")["weights"]


def newer_group(work):
    shutil.copytree(work.path / "0.8.0/groups/killed", work.path / "run")
    (work.path / "run/is-group").write_text("3\n")
    commands = [f"group --listen {free_address()} --out run", "group --show-stored --out run"]
    commands += ["status run", "explain run"]
    assert_refused_untouched(work, work.path / "run", commands, "has format 3, and this release reads up to 2")


CASES = (
    every_value_is_stated,
    same_command_continues,
    switch_without_codec,
    run_on_bad_disks,
    same_command_after_the_end,
    same_fit_continues,
    replaced_rules,
    newer_run,
    saved_models,
    group_on_bad_disks,
    newer_group,
)


def main():
    cases = {case.__name__: case for case in CASES}
    for name in sys.argv[2:] or cases:
        with Workspace(SOURCE, pathlib.Path(sys.argv[1]).resolve(), UNNEEDED_RELEASES) as work:
            cases[name](work)
        print(f"{name}: ok", flush=True)


if __name__ == "__main__":
    main()
