# SPDX-License-Identifier: MIT
"""Model and the matrix service keep to their caller's cores, and leave nothing behind however it ends."""

import json
import os
import pickle
import signal
import unittest

from sweep_case import LIMIT_S, SweepCase


class Cores(SweepCase):
    def test_a_limit_is_divided_among_the_nodes(self):
        self.show_cpus(256)
        self.run_script(
            """
            hashes = {small().fit(x, y, epochs=1, out="free")["weights_xxh3"]}
            assert threads_of("free") == [(1, 256)], threads_of("free")
            os.environ["OMP_NUM_THREADS"] = "6,2"
            for number, (nodes, expected) in enumerate([(0, [6]), (2, [3, 3]), (gradwire.Nodes(threads=9), [9])]):
                hashes.add(small().fit(x, y, epochs=1, nodes=nodes, out=str(number))["weights_xxh3"])
                assert [had for _, had in threads_of(str(number))] == expected, threads_of(str(number))
            assert len(hashes) == 1
            """
        )

    def test_a_fit_gets_its_part_or_what_the_others_leave(self):
        """Its one step is worth all threads, and gives the tuner no time to change that."""
        self.show_cpus(16)
        self.run_script(
            """
            def fit_large():
                model, out = gradwire.Model(256, [dense(1024), relu(), dense(3)]), tempfile.mkdtemp(dir=".")
                summary = model.fit(np.tile(x, 64), y, epochs=1, batch=256, out=out)
                return threads_of(out)[0][0], summary["weights_xxh3"]

            results = [fit_large()]
            for threads in (1, 8):
                with three_other_fits(threads):
                    results.append(fit_large())
            results.append(fit_large())
            used, hashes = zip(*results)
            assert used == (16, 13, 4, 16) and len(set(hashes)) == 1, results
            """
        )

    def test_the_service_takes_its_part(self):
        """It starts a thread for each tile that it computes at one time."""
        self.show_cpus(16)
        self.run_script(
            """
            a = np.random.default_rng(3).integers(-9, 9, (4096, 128)).astype("f4")
            b = a.T.copy()
            expected = a @ b

            def threads_for_a_product():
                with gradwire.Cluster.start() as cluster:
                    assert np.array_equal(cluster.matmul_async(a, b).result(), expected)
                    return len(os.listdir(f"/proc/{cluster._service._process.pid}/task"))

            alone = threads_for_a_product()
            with three_other_fits(8):
                shared = threads_for_a_product()
            assert alone - shared == 16 - 4, (alone, shared)
            """
        )


class Endings(SweepCase):
    def test_a_killed_process_leaves_nothing(self):
        for nodes in (0, 2):
            script = self.start(f"cluster = gradwire.Cluster.start(); small().fit(x, y, nodes={nodes}, **ENDLESS)")
            self.wait_for_trainings(script, 1)
            script.kill()
            self.assert_nothing_is_left()

    def test_a_signal_to_the_group_leaves_nothing(self):
        for number in (signal.SIGTERM, signal.SIGKILL):
            script = self.start("small().fit(x, y, **ENDLESS)")
            self.wait_for_trainings(script, 1)
            os.killpg(script.pid, number)
            self.assert_nothing_is_left()

    def test_a_run_with_a_directory_stops_with_a_checkpoint(self):
        script = self.start(
            """
            wait_for_step(small().start(x, y, out="run", **ENDLESS))
            os.kill(os.getpid(), signal.SIGKILL)
            """
        )
        self.assertEqual(script.wait(LIMIT_S), -signal.SIGKILL, self.log())
        self.assert_nothing_is_left()
        self.assertEqual(json.loads((self.dir / "run/summary.json").read_text())["outcome"], "stopped")
        self.assertTrue(list(self.dir.glob("run/ckpt-*")))

    def test_a_run_outlives_its_thread_but_not_its_process(self):
        script = self.start(
            """
            runs = []
            def begin():
                runs.append(small().start(x, y, **ENDLESS))
                wait_for_step(runs[0])
            thread = threading.Thread(target=begin)
            thread.start()
            thread.join()
            while os.path.exists(f"/proc/self/task/{thread.native_id}"):
                time.sleep(0.001)
            runs[0]._coordinator.new_events()
            for _ in range(20):
                wait_for_step(runs[0])
            os.kill(os.getpid(), signal.SIGKILL)
            """
        )
        self.assertEqual(script.wait(LIMIT_S), -signal.SIGKILL, self.log())
        self.assert_nothing_is_left()

    def test_a_forked_worker_cleans_up_for_itself(self):
        self.run_script(
            """
            def directories():
                return list(Path(tempfile.gettempdir()).iterdir())

            with small().start(x, y, **ENDLESS) as run:
                wait_for_step(run)
                own = directories()
                if os.fork() == 0:
                    wait_for_step(small().start(x, y, **ENDLESS))
                    os.kill(os.getpid(), signal.SIGKILL)
                assert os.wait()[1] == signal.SIGKILL
                while directories() != own:
                    time.sleep(0.01)
                assert not run.done()
            """
        )

    def test_a_stopped_fit_lasts_as_long_as_its_model(self):
        self.run_script(
            """
            model = small()
            with model.start(x, y, **ENDLESS) as run:
                wait_for_step(run)
            assert list(Path(tempfile.gettempdir()).glob("*/ckpt-*"))
            del model, run
            assert not os.listdir(tempfile.gettempdir())
            """
        )

    def test_the_checkpoint_that_a_summary_or_a_pickle_names_outlives_the_process(self):
        script = self.start(
            """
            import pickle
            run = small().start(x, y, **ENDLESS)
            wait_for_step(run)
            checkpoint = run.stop()["checkpoint"]
            model = small()
            with model.start(x, y, **ENDLESS) as run:
                wait_for_step(run)
            Path("saved").write_bytes(pickle.dumps((checkpoint, model)))
            """
        )
        self.assertEqual(script.wait(LIMIT_S), 0, self.log())
        self.wait_for_no_process()
        checkpoint, model = pickle.loads((self.dir / "saved").read_bytes())
        self.assertTrue(os.path.exists(checkpoint))

        def interrupt(event):
            if "test_loss" in event:
                raise InterruptedError

        self.assertRaises(InterruptedError, model.resume, progress=interrupt)

    def test_the_checkpoint_that_ctrl_c_names_outlives_the_process(self):
        script = self.start(
            """
            def interrupt(event):
                if "test_loss" in event:
                    os.killpg(0, signal.SIGINT)
            small().start(x, y, **ENDLESS).wait(interrupt)  # Only the run refers to the model.
            """
        )
        self.assertEqual(script.wait(LIMIT_S), -signal.SIGINT, self.log())
        self.wait_for_no_process()
        (directory,) = self.scratch.iterdir()
        self.assertIn(f"model.resume({str(directory)!r})", self.log())
        self.assertTrue(list(directory.glob("ckpt-*")))


if __name__ == "__main__":
    unittest.main()
