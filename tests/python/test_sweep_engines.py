# SPDX-License-Identifier: MIT
"""The estimators under joblib, Optuna and Dask, against the same fits one after the other."""

import contextlib
import os
import signal
import sys
import textwrap
import unittest

from sweep_case import LIMIT_S, TESTS, SweepCase, parent_of, proc_file, wait_until

sys.path.append(str(TESTS / "e2e"))
import manual  # noqa: E402

(GRID_SEARCH,) = manual.blocks("python#a-grid-search-on-several-machines", "python")
(OPTUNA_STUDY,) = manual.blocks("python#joblib-and-optuna", "python")
ON_LOOPBACK = {
    "host": "127.0.0.1",
    "protocol": "tcp",
    "scheduler_port": 0,
    "scheduler_kwargs": {"dashboard": False, "dashboard_address": "127.0.0.1:0"},
}
ENDLESS_SEARCH = """
import joblib
from gradwire.sklearn import Classifier
from sklearn.model_selection import cross_val_score
endless = Classifier(epochs=1000000, settings={"train.stop.patience": 1000000})
with joblib.parallel_config(BACKEND):
    cross_val_score(endless, x, y, cv=2, n_jobs=2, error_score="raise")
"""


def freeze(pid):
    """Suspends a process, and returns False if it has ended first."""
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGSTOP)
    while proc_file(pid, "cmdline"):
        if "State:\tT" in proc_file(pid, "status"):
            return True
    return False


class Quick(SweepCase):
    def test_every_backend_of_joblib_gives_the_same_weights(self):
        self.run_script(
            """
            import joblib

            def fit(seed):
                model = small()
                model.fit(x, y, epochs=2, seed=seed)
                return model

            expected = [fit(seed).weights_xxh3 for seed in (1, 2)]
            assert expected[0] != expected[1]
            for backend in ("threading", "multiprocessing", "loky"):
                models = joblib.Parallel(2, backend=backend)(joblib.delayed(fit)(seed) for seed in (1, 2))
                assert [model.weights_xxh3 for model in models] == expected, backend
            """
        )

    def test_threadpoolctl_limits_fits_and_the_service_while_it_is_in_effect(self):
        if len(os.sched_getaffinity(0)) < 2:
            self.skipTest("one CPU cannot be limited further")
        self.run_script(
            """
            import threadpoolctl
            from gradwire._default_cluster import _default

            def is_limited(out):
                small().fit(x, y, epochs=1, out=out)
                service = Path(f"/proc/{_default.cluster()._service._process.pid}/cmdline").read_text().split("\\0")
                return not threads_of(out), "--threads" in service and service[service.index("--threads") + 1] == "1"

            assert is_limited("before") == (False, False)
            with threadpoolctl.threadpool_limits(1):
                assert is_limited("within") == (True, True)
            assert is_limited("after") == (False, False)
            """
        )


class Joblib(SweepCase):
    def test_searches_give_the_serial_scores(self):
        self.run_script(
            """
            import joblib
            from gradwire.sklearn import Classifier, KNeighborsTransformer, Regressor
            from sklearn.model_selection import cross_validate
            from sklearn.neighbors import KNeighborsClassifier
            from sklearn.pipeline import make_pipeline

            neighbours = make_pipeline(KNeighborsTransformer(), KNeighborsClassifier(metric="precomputed"))
            for estimator, answers in ((Classifier(epochs=3), y), (Regressor(epochs=3), x.sum(1)), (neighbours, y)):
                def search(jobs):
                    result = cross_validate(estimator, x, answers, cv=3, n_jobs=jobs, return_estimator=True)
                    return result["test_score"].tolist(), [fitted.predict(x).tolist() for fitted in result["estimator"]]

                expected = search(1)
                for backend in ("threading", "multiprocessing", "loky"):
                    with joblib.parallel_config(backend):
                        assert search(3) == expected, (estimator, backend)
            """
        )

    def test_the_workers_of_loky_have_their_part_of_the_cores(self):
        self.show_cpus(256)
        self.run_script(
            """
            import joblib

            def fit(out):
                small().fit(x, y, epochs=1, out=out)

            with joblib.parallel_config("loky", inner_max_num_threads=24):
                joblib.Parallel(2)(joblib.delayed(fit)(out) for out in "ab")
            assert threads_of("a") == threads_of("b") == [(1, 24)], threads_of("a")
            """
        )

    def test_ctrl_c_leaves_nothing(self):
        for backend in ("threading", "multiprocessing", "loky"):
            with self.subTest(backend):
                script = self.start(ENDLESS_SEARCH.replace("BACKEND", repr(backend)))
                self.wait_for_trainings(script, 2)
                os.killpg(script.pid, signal.SIGINT)
                self.assertNotEqual(script.wait(LIMIT_S), 0, self.log())
                self.assert_nothing_is_left()

    def test_a_killed_worker_leaves_nothing(self):
        """loky then kills the other worker, together with its descendants."""
        script = self.start(ENDLESS_SEARCH.replace("BACKEND", "'loky'"))
        self.wait_for_trainings(script, 2)
        os.kill(parent_of(self.trainings()[0]), signal.SIGKILL)
        self.assertEqual(script.wait(LIMIT_S), 1, self.log())
        self.assertIn("TerminatedWorkerError", self.log())
        self.assert_nothing_is_left()


class Optuna(SweepCase):
    def test_the_guide_prunes_trials_in_threads(self):
        self.run_script(
            "x_test, y_test = x, y\n"
            + OPTUNA_STUDY
            + textwrap.dedent(
                """
                states = [trial.state.name for trial in study.trials]
                assert set(states) == {"COMPLETE", "PRUNED"}, states
                again = objective(optuna.trial.FixedTrial(study.best_params))
                assert again == study.best_value, (again, study.best_value)
                import gc
                gc.collect()
                assert not os.listdir(tempfile.gettempdir())
                """
            )
        )

    def test_processes_share_a_study_until_its_time_is_over(self):
        self.run_script(
            """
            import multiprocessing, optuna
            from gradwire.sklearn import Regressor

            def objective(trial):
                model = Regressor(epochs=3, lr=trial.suggest_float("lr", 0.001, 0.01))
                return model.fit(x, x.sum(1)).score(x, x.sum(1))

            def open_study():
                storage = optuna.storages.JournalStorage(optuna.storages.journal.JournalFileBackend("journal"))
                return optuna.create_study(study_name="shared", storage=storage, load_if_exists=True)

            def work(_):
                open_study().optimize(objective, timeout=1)

            if __name__ == "__main__":
                open_study()
                with multiprocessing.get_context("spawn").Pool(2) as pool:
                    pool.map(work, range(2))
                trials = open_study().trials
                assert len(trials) >= 2
                for trial in trials[:4]:
                    assert trial.value == objective(optuna.trial.FixedTrial(trial.params)), trial
            """
        )


class Dask(SweepCase):
    def guide_on(self, cluster):
        """Returns a script that runs the guide's search on that cluster, and then alone."""
        body = f"""
from distributed import LocalCluster
from sklearn.datasets import make_classification
x, y = make_classification(300, 8, n_informative=5, random_state=1)
with LocalCluster({cluster}, **{ON_LOOPBACK}) as cluster:
{textwrap.indent(GRID_SEARCH.replace('"tcp://head:8786"', "cluster.scheduler_address"), "    ")}
serial = GridSearchCV(Classifier(), search.param_grid, cv=folds).fit(x, y)
for fold in range(len(folds)):
    scores, expected = (done.cv_results_[f"split{{fold}}_test_score"] for done in (search, serial))
    assert scores.tolist() == expected.tolist(), (scores, expected)
assert np.array_equal(search.predict_proba(x), serial.predict_proba(x))
"""
        return f"if __name__ == '__main__':{textwrap.indent(body, '    ')}"

    def freeze_a_fit(self, script):
        """Returns a coordinator that is stopped in its training, so that its worker cannot finish that fit."""

        def stop_one():
            self.assertIsNone(script.poll(), self.log())
            for pid in self.trainings():
                if freeze(pid):
                    return pid
            return None

        return wait_until(stop_one, self.log)

    def test_the_guide_survives_a_killed_worker(self):
        script = self.start(self.guide_on("n_workers=2, threads_per_worker=1"))
        coordinator = self.freeze_a_fit(script)
        worker = parent_of(coordinator)
        self.assertNotEqual(worker, script.pid)
        self.assertIn("GRADWIRE_CPU_SHARE=1\0", proc_file(coordinator, "environ"))
        os.kill(worker, signal.SIGKILL)
        os.kill(coordinator, signal.SIGCONT)
        self.finish(script)

    def test_the_guide_on_threads(self):
        self.run_script(self.guide_on("n_workers=1, threads_per_worker=3, processes=False"))

    def test_a_worker_that_its_nanny_ends_leaves_nothing(self):
        self.run_script(
            f"""
            from distributed import Client

            if __name__ == "__main__":
                scratch = Path(tempfile.gettempdir())
                with Client(n_workers=1, threads_per_worker=2, **{ON_LOOPBACK}) as client:
                    fits = client.map(lambda seed: small().fit(x, y, seed=seed, **ENDLESS), [1, 2])
                    while len(list(scratch.glob("**/run.jsonl"))) < 2:
                        time.sleep(0.01)
                while list(scratch.glob("gradwire*")):
                    time.sleep(0.01)
            """
        )


if __name__ == "__main__":
    unittest.main()
