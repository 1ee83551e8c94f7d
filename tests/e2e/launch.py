#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""`gradwire-coordinator launch` with ranks given by plain environment variables."""
import os

from gradwire import (
    ALL_NODES,
    ENDLESS,
    Place,
    check,
    finish,
    free_port,
    main,
    more_steps,
    one_line,
    stop_and_compare,
    wait_for,
)

LAUNCHER_VARIABLES = ("SLURM_", "OMPI_", "PMIX_", "PMI_", "TORCHELASTIC_", "MASTER_", "RANK", "WORLD_SIZE",
                      "LOCAL_WORLD_SIZE", "JOB_COMPLETION_INDEX")


def environment(**variables):
    """Without the variables of a job that the tests themselves may run in."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(LAUNCHER_VARIABLES)}
    return inherited | {name: str(value) for name, value in variables.items()}


def launch(place, size, *words):
    job = {"WORLD_SIZE": size, "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": free_port()}
    return [place.coordinator("launch", "run.json", "--threads", 1, *ALL_NODES, *words,
                              env=environment(RANK=rank, **job)) for rank in range(size)]


def finish_all(ranks, expect=0):
    result = finish(ranks[0], expect)
    for rank in ranks[1:]:
        finish(rank)
    return result


def runs_once():
    with Place() as place:
        (place.path / "token").touch(0o600)
        (place.path / "token").write_text("a secret of enough bytes")
        place.train("start", "--standalone", 0)
        init = ("--set", "train.init=./start/model.safetensors")
        place.train("reference", "--standalone", 0, *init)
        words = (*init, "--set", "data.test.images=test-images.gz", "--token-file", "token")
        finish_all(launch(place, 2, *words))
        check("joined node=rank1" in place.events("runs/run"), place.events("runs/run"))
        out, _ = finish_all(launch(place, 3, *words))
        check("nothing to do" in out, out)
        _, error = finish_all(launch(place, 2, *words, "--set", "train.epochs=3"), expect=2)
        check('runs/run: holds a run with a different configuration ("epochs": 2, now "epochs": 3)' in error, error)
        check(place.hash("runs/run") == place.hash("reference"), "the weights differ")


def resumes():
    """After SIGKILL without a checkpoint, then after SIGTERM, with changing sizes."""
    with Place() as place:
        words = ("--out", "out", "--set", f"train.epochs={ENDLESS}")
        killed, = launch(place, 1, *words)
        more_steps(place, "out")
        killed.kill()
        finish(killed, expect=-9)

        ranks = launch(place, 3, *words)
        wait_for(ranks[0], "rewound")
        more_steps(place, "out")
        ranks[0].terminate()
        finish_all(ranks, expect=4)

        ranks = launch(place, 2, *words, "--set", "train.checkpoint_keep=5")
        wait_for(ranks[0], f"resumed step={place.summary('out')['steps']} .* checkpoint=ckpt-")
        stop_and_compare(place, ranks[0], "out")
        finish(ranks[1])


def mistakes():
    with Place() as place:
        batch_script = environment(SLURM_PROCID=0, SLURM_NTASKS=2)
        one_line(finish(place.coordinator("launch", "run.json", env=batch_script), 2)[1], "no rank", "srun")
        one_line(finish(place.coordinator("launch", "run.json", "--nodes", 2), 2)[1], "not an option of launch")
        _, error = finish_all(launch(place, 2, "--set", "train.batch=0"), expect=2)
        check("train.batch" in error, error)
        check(not (place.path / "runs").exists(), "a run directory was left")


if __name__ == "__main__":
    main({case.__name__: case for case in (runs_once, resumes, mistakes)})
