#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Runs that are stopped or killed, and go on: with another number of nodes, to the same weights."""
from gradwire import *  # noqa: F403
import shlex
import shutil

ADAM = {"name": "adam", "lr": 0.003, "schedule": "linear"}


def begin(place, out, steps, *words):
    """A run that has made so many steps and is still running."""
    run = place.coordinator("train", "run.json", "--out", out, *words, paced=True)
    steps_done(place, out, steps)
    return run


def stop(run, number=signal.SIGTERM):
    """Unless it is killed, returns the command that it says goes on."""
    os.kill(run.pid, number)
    if number == signal.SIGKILL:
        return run.wait()
    out, error = finish(run, expect=4)
    one_line(error, "stopped")
    return says_how_to_go_on(run, out)


def says_how_to_go_on(run, out):
    """The last line of a run that can be resumed names the newest checkpoint, and the command: the
    same program at the same place."""
    path = run.args[run.args.index("--out") + 1] if "--out" in run.args else run.args[2]
    newest = sorted((run.log.parent / path).glob("ckpt-*"))[-1].name
    words = [COORDINATOR, "resume", f"./{path}" if path.startswith("-") else path]
    for option in ("--standalone", "--listen", "--nodes", "--token-file", "--threads", "--impair"):
        if option in run.args:
            words += [option, run.args[run.args.index(option) + 1]]
    if run.args[1] == "resume":
        words += [word for pair in zip(run.args, run.args[1:]) if pair[0] == "--set" for word in pair]
    command = shlex.join(words)
    check(out.endswith(f"\ncheckpoint {path}/{newest}; resume with: {command}\n"), out)
    return command


def resume(place, out, *words, expect=0):
    return finish(place.coordinator("resume", out, *words), expect)


def checkpoints(place, out):
    return sorted(path.name for path in (place.path / out).glob("ckpt-*"))


def check_whole(place, out, reference):
    """It came to the weights of the undisturbed run, and tells the same story."""
    keys = ("step", "epoch", "loss", "samples", "weights_xxh3")
    story = [[step[key] for key in keys] for step in place.steps(out)]
    check(story == [[step[key] for key in keys] for step in place.steps(reference)],
          f"{out}: another way than {reference}")
    check(place.hash(out) == place.hash(reference), f"{out}: other weights")
    mine, other = place.summary(out), place.summary(reference)
    for key in ("outcome", "steps", "final_loss", "test_accuracy", "test_loss", "weights_xxh3"):
        check(mine[key] == other[key], f"{out}: {key} is {mine[key]}, not {other[key]}")
    verified = finish(place.coordinator("verify", out, reference))[0]
    check(verified.startswith("same weights"), verified)


def b11_resume_other_n():
    """Stopped in mid-epoch with one number of nodes, resumed with another."""
    momentum = {"name": "momentum", "lr": 0.1}
    rounds = {"strategy": "local", "workers": 3, "sync_every": 1, "inner_state": "reset", "outer": {"momentum": 0.5}}
    for nodes, keys in (((2, 0, 3), {"optimizer": ADAM}),
                        ((0, 2), {"optimizer": momentum, **rounds})):
        with Place(epochs=60, **keys) as place:
            place.train("whole", "--standalone", 0)
            run = begin(place, "parts", 5, "--standalone", nodes[0])
            for count in nodes[1:]:
                stop(run)
                steps = len(place.steps("parts"))
                check(checkpoints(place, "parts")[-1] == f"ckpt-{steps:06}",
                      f"{steps} steps: {checkpoints(place, 'parts')}")
                state = json.loads((place.path / "parts" / f"ckpt-{steps:06}/state.json").read_text())
                check(state["step"] == steps and state["epoch"] == steps // 10 and
                      state["cursor"] == steps % 10 * 64, str(state))
                run = place.coordinator("resume", "parts", "--standalone", count, paced=True)
                steps_done(place, "parts", steps + 5)
            error = finish(run)[1]
            check(f"resumed step={steps} " in error, error)
            check_whole(place, "parts", "whole")


def b03_resumed():
    """Best weights, their epoch and the patience that is left are part of a checkpoint."""
    with Place(epochs=90, stop={"metric": "test_loss", "patience": 50, "min_delta": 1000}) as place:
        place.train("whole", "--standalone", 0)
        stop(begin(place, "parts", 25, "--standalone", 0))
        newest = place.path / "parts" / checkpoints(place, "parts")[-1]
        check((newest / "best.safetensors").exists(), "best.safetensors")
        resume(place, "parts", "--standalone", 2)
        check_whole(place, "parts", "whole")
        summary = place.summary("parts")
        check(summary["steps"] == 510 and summary["best_step"] == 10, str(summary))


def stopped_says_where():
    """With --json a key of the result, whatever characters the path has."""
    with Place(epochs=ENDLESS) as place:
        out = 'a "b" \\c'
        run = place.coordinator("train", "run.json", "--out", out, "--standalone", 0, "--json")
        steps_done(place, out, 3)
        os.kill(run.pid, signal.SIGTERM)
        result = json.loads(finish(run, expect=4)[0])
        check((place.path / result["checkpoint"] / "MANIFEST").exists(), str(result))
        check("checkpoint" not in place.summary(out), "summary.json")


def resumed_with_a_token():
    with Place(epochs=60) as place:
        secret = place.path / "secret"
        secret.write_text("a secret of our cluster")
        secret.chmod(0o600)
        place.train("whole", "--standalone", 0)
        told = stop(begin(place, "-two parts", 5, "--standalone", 2, "--token-file", "secret"))
        again = place.coordinator("train", "run.json", "--out", "-two parts", "--standalone", 2,
                                  "--token-file", "secret")
        one_line(finish(again, expect=2)[1], re.escape(f"resume with: {told}"))
        finish(place.start("sh", "-c", told))
        check_whole(place, "./-two parts", "whole")


def done_is_not_resumed():
    """--out of a run that is done, with checkpoints or without: there is nothing to go on with."""
    with Place() as place:
        for out, every in (("plain", 0), ("kept", 8)):
            words = ("--standalone", 0, "--set", f"train.checkpoint_every={every}")
            place.train(out, *words)
            check(bool(checkpoints(place, out)) == bool(every), f"{out}: {checkpoints(place, out)}")
            error = place.train(out, *words, expect=2)[1]
            one_line(error, f"{out}: this run finished after 20 steps", f"{out}/model.safetensors",
                     "a different --out", "train.init")
            check("resume with" not in error, error)


def b12_killed_at_any_time():
    """kill -9 again and again while checkpoints are written at every step."""
    with Place(epochs=40) as place:
        place.train("whole", "--standalone", 0)
        run = begin(place, "parts", 3, "--standalone", 0, "--set", "train.checkpoint_every=1")
        rng = random.Random(12)
        for _ in range(6):
            time.sleep(rng.random() * 0.01)  # varies the point of the kill; any delay is valid
            check(run.poll() is None, run.log.read_text())
            stop(run, signal.SIGKILL)
            # The last line may be cut in two, and steps after the checkpoint are made again.
            before = (place.path / "parts/run.jsonl").read_text().count("\n")
            run = place.coordinator("resume", "parts", "--standalone", 0, paced=True)
            wait_for(run, "resumed step=")
            steps_done(place, "parts", before + 1)
        stop(run)
        left = checkpoints(place, "parts")
        check(len(left) == 2 and not [name for name in left if "tmp" in name], str(left))
        resume(place, "parts", "--standalone", 0, "--set", "train.checkpoint_every=0")
        check_whole(place, "parts", "whole")


def b09_scale():
    """2 -> 3 -> 1 nodes within an epoch, live and by stopping and resuming."""
    with Place(train=4000, batch=8, leaf=2, epochs=ENDLESS) as place:
        port = free_port()
        run = place.coordinator("train", "run.json", "--out", "live", "--nodes", 2, "--listen",
                                f"127.0.0.1:{port}", *ALL_NODES)
        nodes = [place.node(port, "--name", name) for name in ("one", "two")]
        steps_done(place, "live", 20)
        nodes.append(place.node(port, "--name", "three"))
        wait_until(lambda: "three" in shares(place, "live"), "the third")
        more_steps(place, "live")
        for node in nodes[:2]:
            node.terminate()
        wait_until(lambda: place.events("live").count(" left node=") == 2, "two that leave")
        steps_done(place, "live", 500)
        stop_and_compare(place, run, "live")
        finish(nodes[2])
        counts = [step["nodes"] for step in place.steps("live")]
        check({2, 3, 1} <= set(counts) and counts[-1] == 1, f"nodes: {sorted(set(counts))}")

        run = begin(place, "parts", 20, "--standalone", 2)
        for count in (3, 1):
            stop(run)
            steps = len(place.steps("parts"))
            run = place.coordinator("resume", "parts", "--standalone", count)
            steps_done(place, "parts", steps + 20)
        steps_done(place, "parts", 500)
        stop_and_compare(place, run, "parts")
        for out in ("live", "parts"):
            epoch = sum(step["samples"] for step in place.steps(out) if step["epoch"] == 0)
            check(epoch == 4000, f"{out}: {epoch} samples in an epoch")


def killed_coordinator():
    """kill -9 of the coordinator: its nodes find the one that resumes by themselves."""
    with Place(epochs=40, checkpoint_every=10) as place:
        place.train("whole", "--standalone", 0)
        port = free_port()
        run = begin(place, "parts", 0, "--nodes", 2, "--listen", f"127.0.0.1:{port}", *ALL_NODES)
        nodes = [place.node(port, "--name", name) for name in ("one", "two")]
        steps_done(place, "parts", 30)
        wait_until(lambda: " checkpoint step=20\n" in place.events("parts"), "the second checkpoint")
        stop(run, signal.SIGKILL)
        run = place.coordinator("resume", "parts", "--listen", f"127.0.0.1:{port}", "--set",
                                "train.checkpoint_every=0")
        for process in (run, *nodes):
            finish(process)
        events = place.events("parts")
        check(events.count(" joined node=one ") >= 2, events)
        step = int(re.search(r" resumed step=(\d+) ", events)[1])
        check(step >= 20 and step % 10 == 0, f"resumed at {step}")
        check_whole(place, "parts", "whole")


def exit_6_is_resumed():
    """The last node dies: the checkpoint that exit code 6 leaves is where the run goes on."""
    with Place(epochs=100) as place:
        place.train("whole", "--standalone", 0)
        # The first evaluation, after 10 steps, leaves a snapshot.
        run = begin(place, "parts", 11, "--standalone", 1, "--set", "cluster.wait_s=5")
        rows = [row.split(",") for row in (place.path / "parts/nodes.csv").read_text().splitlines()]
        os.kill(int(rows[1][rows[0].index("pid")]), signal.SIGKILL)
        says_how_to_go_on(run, finish(run, expect=6)[0])
        steps = len(place.steps("parts"))
        check(checkpoints(place, "parts") == [f"ckpt-{steps:06}"], "no checkpoint")
        resume(place, "parts", "--standalone", 2)
        check_whole(place, "parts", "whole")


def damage(path):
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


def damaged():
    """A damaged checkpoint is named and passed over; when all are, nothing is touched."""
    with Place(epochs=100, checkpoint_every=20) as place:
        place.train("whole", "--standalone", 0, "--set", "train.checkpoint_every=0")
        run = begin(place, "parts", 50, "--standalone", 0)
        # It may die before it has removed a third, or half of it, or while it writes the next.
        written = lambda: [name for name in checkpoints(place, "parts") if not name.endswith(".tmp")]
        wait_until(lambda: len(written()) >= 2, "two checkpoints")
        stop(run, signal.SIGKILL)
        whole = written()
        older, newer = whole[-2:]
        log = (place.path / "parts/run.jsonl").read_text()
        for name in ("weights.safetensors", "optimizer.safetensors", "state.json", "MANIFEST"):
            shutil.copytree(place.path / "parts", place.path / name, ignore=shutil.ignore_patterns("*.sock"))
            damage(place.path / name / newer / name)
            error = resume(place, name, "--standalone", 0, "--set", "train.checkpoint_every=0")[1]
            check(f"passed-over={newer}" in error and name in error, error)
            check(f"resumed step={int(older[5:])} " in error, error)
            check_whole(place, name, "whole")
        for name in whole:
            (place.path / "parts" / name / "weights.safetensors").unlink(missing_ok=True)
        one_line(resume(place, "parts", "--standalone", 0, expect=2)[1], "parts", "no valid checkpoint")
        check((place.path / "parts/run.jsonl").read_text() == log, "run.jsonl was cut")


def short_log():
    """Lines of run.jsonl are lost: the checkpoints behind its end are named and passed over."""
    with Place(epochs=20, checkpoint_every=20, checkpoint_keep=9) as place:
        place.train("whole", "--standalone", 0)
        shutil.copytree(place.path / "whole", place.path / "parts")
        (place.path / "parts/summary.json").unlink()
        log = place.path / "parts/run.jsonl"
        log.write_text("".join(log.read_text().splitlines(True)[:130]))
        error = resume(place, "parts", "--standalone", 0)[1]
        for step in (180, 160, 140):
            check(re.search(rf"passed-over=ckpt-000{step} .*run.jsonl:131: ", error), error)
        check("resumed step=120 " in error, error)
        check_whole(place, "parts", "whole")


def in_the_way():
    """What bears a checkpoint's name and cannot be removed is moved aside; what is unfinished goes."""
    with Place(epochs=10, checkpoint_every=20) as place:
        place.train("whole", "--standalone", 0, "--set", "train.checkpoint_every=0")
        place.train("parts", "--standalone", 0, "--set", "train.checkpoint_keep=9")
        parts = place.path / "parts"
        (parts / "summary.json").unlink()
        for name in ("ckpt-000040", "ckpt-000060", "ckpt-000080"):
            shutil.rmtree(parts / name)
        (parts / "ckpt-000040").write_text("a file")
        (parts / "ckpt-000060").symlink_to(place.path)
        (parts / "ckpt-000080/deeper/still").mkdir(parents=True)
        os.mkfifo(parts / "ckpt-000080/MANIFEST")
        (parts / "ckpt-000080.tmp").write_text("a file")
        (parts / "ckpt-000077.tmp").mkdir()
        (parts / "ckpt-000077.tmp/weights.safetensors").write_text("half")
        error = resume(place, "parts", "--standalone", 0, "--set", "train.checkpoint_keep=9")[1]
        check("resumed step=20 " in error, error)
        check_whole(place, "parts", "whole")
        left = [name.split("-")[1] for name in checkpoints(place, "parts") if ".bad-" in name]
        check(left == ["000040.bad", "000060.bad", "000080.bad", "000080.tmp.bad"], str(left))
        check(not (parts / "ckpt-000077.tmp").exists(), "an unfinished one is still there")
        check((place.path / "run.json").exists(), "a link was followed")


def resume_refuses():
    """Nothing to do, nothing to go on from, somebody else at it, or another run: one line each."""
    with Place(epochs=200) as place:
        one_line(resume(place, "none", expect=2)[1], "none", "not a run directory")
        one_line(finish(place.coordinator("resume"), 2)[1], "needs DIR")
        one_line(resume(place, "x", "--out", "y", expect=2)[1], "--out")
        run = begin(place, "a", 5, "--standalone", 0)
        one_line(resume(place, "a", "--standalone", 0, expect=3)[1], "another process")
        stop(run, signal.SIGKILL)
        one_line(resume(place, "a", "--standalone", 0, expect=2)[1], "a: no checkpoint")

        stop(begin(place, "b", 5, "--standalone", 0))
        for key in ("train.batch=8", "train.epochs=2", "model.loss=mse", "data.train_limit=9"):
            one_line(resume(place, "b", "--standalone", 0, "--set", key, expect=2)[1],
                     "--set", re.escape(key), r"cluster\.\*")
        right = (place.path / "train-labels.gz").read_bytes()
        other = bytearray(gzip.decompress(right))
        other[-1] = (other[-1] + 1) % CLASSES
        (place.path / "train-labels.gz").write_bytes(gzip.compress(bytes(other)))
        one_line(resume(place, "b", "--standalone", 0, expect=2)[1], "the data has changed")
        (place.path / "train-labels.gz").write_bytes(right)
        config = (place.path / "b/config.json").read_text()
        (place.path / "b/config.json").write_text(config.replace('"epochs": 200', '"epochs": 201'))
        one_line(resume(place, "b", "--standalone", 0, expect=2)[1], "config.json was changed")
        (place.path / "b/config.json").write_text(config)
        error = resume(place, "b", "--standalone", 2, "--set", "cluster.dead_ms=2000")[1]
        check("resumed step=" in error, error)
        summary = (place.path / "b/summary.json").read_text()
        out, _ = resume(place, "b")
        check(out.startswith("nothing to do") and "2000 steps" in out, out)
        for words, parts in ((("train.epochs=3",), ("--set train.epochs=3: ", "cannot be changed on resume")),
                             (("cluster.dead_ms=x",), ("--set cluster.dead_ms=x: ",)),
                             (("cluster.dead_ms=2000", "cluster.dead_ms=y"),
                              ("--set cluster.dead_ms=y: ",))):
            words = [word for key in words for word in ("--set", key)]
            one_line(resume(place, "b", *words, expect=2)[1], *parts)
        # A summary.json of another run does not count, and a FIFO is not waited for.
        stop(begin(place, "c", 5, "--standalone", 0, "--set", "train.seed=6"))
        (place.path / "c/summary.json").write_text(summary)
        shutil.copytree(place.path / "c", place.path / "d")
        check("resumed step=" in resume(place, "c", "--standalone", 0)[1], "c")
        (place.path / "d/summary.json").unlink()
        os.mkfifo(place.path / "d/summary.json")
        check("resumed step=" in resume(place, "d", "--standalone", 0)[1], "d")
        (place.path / "d/events.log").unlink()
        (place.path / "d/summary.json").unlink()
        os.mkfifo(place.path / "d/events.log")
        one_line(resume(place, "d", "--standalone", 0, expect=2)[1], "d/events.log: not a regular")


if __name__ == "__main__":
    main({function.__name__: function for function in (
        b03_resumed, b11_resume_other_n, stopped_says_where, resumed_with_a_token,
        done_is_not_resumed, b12_killed_at_any_time, b09_scale, killed_coordinator,
        exit_6_is_resumed, damaged, short_log, in_the_way, resume_refuses)})
