# SPDX-License-Identifier: MIT
"""gradwire.sklearn.KNeighborsTransformer against scikit-learn's checks, and against its class of that name."""

import contextlib
import copy
import itertools
import multiprocessing
import pickle
import subprocess
import tempfile
import unittest
import warnings
import weakref
from unittest import mock

import gradwire
import numpy as np
import pandas as pd
import torch
from gradwire import _default_cluster, _native
from gradwire.sklearn import KNeighborsTransformer
from numpy.testing import assert_allclose, assert_array_equal
from sklearn import neighbors
from sklearn.base import clone
from sklearn.cluster import DBSCAN, SpectralClustering
from sklearn.manifold import TSNE, Isomap, trustworthiness
from sklearn.model_selection import GridSearchCV
from sklearn.pipeline import Pipeline
from sklearn.utils.estimator_checks import check_estimator

Y = np.arange(90) % 3
X = np.random.default_rng(0).normal(size=(90, 5)) + Y[:, None]
BOTH = (KNeighborsTransformer, neighbors.KNeighborsTransformer)


def pipelines(last):
    return [Pipeline([("graph", kind(n_neighbors=20)), ("last", clone(last))]) for kind in BOTH]


class TransformerTest(unittest.TestCase):
    def test_check_estimator(self):
        results = check_estimator(KNeighborsTransformer(), on_skip=None)
        self.assertGreater(len(results), 40)
        others = {result["check_name"] for result in results if result["status"] != "passed"}
        self.assertLessEqual(others, {"check_array_api_input"})

    def test_graphs_are_those_of_scikit_learn(self):
        for metric, mode in itertools.product(("minkowski", "cosine", "sqeuclidean"), ("distance", "connectivity")):
            models = [kind(metric=metric, mode=mode).fit(X[:60]) for kind in BOTH]
            for queries in (X, None):
                own, expected = (model.transform(queries) for model in models)
                self.assertIs(type(own), type(expected))
                assert_array_equal(own.indices, expected.indices)
                assert_array_equal(own.indptr, expected.indptr)
                assert_allclose(own.data, expected.data, atol=1e-12)

    def test_pipelines(self):
        for last in (
            DBSCAN(1.3, metric="precomputed"),
            SpectralClustering(3, affinity="precomputed_nearest_neighbors", random_state=0),
            neighbors.LocalOutlierFactor(metric="precomputed"),
        ):
            assert_array_equal(*(pipeline.fit_predict(X) for pipeline in pipelines(last)))
        assert_allclose(*(pipeline.fit_transform(X) for pipeline in pipelines(Isomap(metric="precomputed"))), atol=1e-9)
        tsne = pipelines(TSNE(perplexity=6, metric="precomputed", init="random", random_state=0))[0]
        self.assertGreater(trustworthiness(X, tsne.fit_transform(X)), 0.9)

    def test_grid_search_in_worker_processes(self):
        grid = {"graph__metric": ["cosine", "euclidean"], "last__n_neighbors": [1, 7]}
        own, expected = (
            GridSearchCV(pipeline, grid, cv=3, n_jobs=2).fit(X, Y)
            for pipeline in pipelines(neighbors.KNeighborsClassifier(metric="precomputed"))
        )
        assert_array_equal(own.cv_results_["mean_test_score"], expected.cv_results_["mean_test_score"])
        assert_array_equal(pickle.loads(pickle.dumps(own)).predict(X), expected.predict(X))

    def test_a_clone_shares_the_cluster_and_a_pickle_outlives_it(self):
        with gradwire.Cluster.start(threads=1) as cluster:
            model = clone(KNeighborsTransformer(cluster=cluster)).fit(X)
            stored = pickle.dumps(model)
            expected = model.kneighbors()
            self.assertIsNotNone(cluster.last_report)
        assert_array_equal(pickle.loads(stored).kneighbors(), expected)

    def test_tensors_and_columns_of_lists(self):
        expected = neighbors.KNeighborsTransformer().fit_transform(X).indices
        for rows in (torch.tensor(X), pd.Series(X.tolist()), pd.DataFrame({"e": list(X)})):
            assert_array_equal(KNeighborsTransformer().fit_transform(rows).indices, expected)

    def test_what_it_cannot_compute_is_refused(self):
        for name, value in (("p", 1), ("metric", "l1"), ("metric_params", {"w": 1}), ("n_neighbors", 90), ("mode", "")):
            with self.subTest(name), self.assertRaisesRegex(ValueError, name):
                KNeighborsTransformer(**{name: value}).fit_transform(X)


def spy(name):
    return mock.patch.object(gradwire.Cluster, name, autospec=True, side_effect=getattr(gradwire.Cluster, name))


@contextlib.contextmanager
def shared_service(socket):
    command = [_native.program("coordinator"), "serve", "--socket", socket, "--standalone", "0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            assert any("ready" in line for line in process.stdout)
            yield
        finally:
            process.kill()


class CacheTest(unittest.TestCase):
    expected = neighbors.NearestNeighbors().fit(X).kneighbors(X + 0.1, return_distance=False)

    def check(self, model):
        assert_array_equal(model.kneighbors(X + 0.1, return_distance=False), self.expected)

    def test_fit_transform_searches_once_for_the_same_graph(self):
        tied = np.random.default_rng(1).integers(-1, 2, (120, 4))
        tied[::9], tied[1::7] = 0, tied[2]
        tiny = tied * np.resize([1e-160, 1e-150, 1, 1e140], (120, 1))
        inputs = (X, X[:6], tied.astype("i1"), tied.astype("f4"), tied > 0, tiny)
        cases = itertools.product(inputs, ("l2", "cosine", "sqeuclidean"), (("distance", 4), ("connectivity", 1)))
        for rows, metric, (mode, count) in cases:
            model = KNeighborsTransformer(metric=metric, mode=mode, n_neighbors=count)
            with warnings.catch_warnings(action="ignore"):
                with spy("nearest") as nearest:
                    own = model.fit_transform(rows)
                expected = model.transform(rows)
            self.assertEqual([call.args[2] for call in nearest.call_args_list], [None])
            for name in ("data", "indices", "indptr"):
                self.assertEqual(getattr(own, name).tobytes(), getattr(expected, name).tobytes())

    def test_the_rows_are_cached_at_fit_and_released_with_the_estimator(self):
        def handle_of(model):
            with spy("cache") as cache, spy("nearest") as nearest:
                self.check(model)
            cache.assert_not_called()
            handle = weakref.ref(nearest.call_args.args[2]._handle)
            nearest.reset_mock()
            return handle

        model = KNeighborsTransformer().fit(X)
        first = handle_of(model)
        second = handle_of(model.fit(X[::-1]).fit(X))
        self.assertIsNone(first())
        self.assertIsNotNone(second())
        del model
        self.assertIsNone(second())

    def test_rows_that_the_service_cannot_keep_are_sent_with_each_search(self):
        with mock.patch.object(gradwire.Cluster, "cache", side_effect=gradwire.Error("full")) as cache:
            self.check(KNeighborsTransformer().fit(X))
        cache.assert_called_once()

    def test_copies_and_forked_children_have_caches_of_their_own(self):
        model = KNeighborsTransformer().fit(X)
        self.assertNotIn(b"_cache", pickle.dumps(model))  # as in the pickles of 0.7.0
        for other in (pickle.loads(pickle.dumps(model)), copy.deepcopy(model), copy.copy(model)):
            self.check(other)
        child = multiprocessing.get_context("fork").Process(target=self.check, args=[model])
        child.start()
        child.join()
        self.assertEqual(child.exitcode, 0)
        self.check(model)

    def test_the_cache_follows_the_service(self):
        model = KNeighborsTransformer().fit(X)
        process = _default_cluster._default.cluster()._service._process
        process.kill()
        process.wait()
        self.check(model)
        with gradwire.Cluster.start(threads=1) as cluster:
            self.check(model.set_params(cluster=cluster))
            self.assertIsNotNone(cluster.last_report)
        model.fit(X)  # Its cluster is closed.
        self.check(model.set_params(cluster=None))

    def test_the_rows_are_cached_again_after_a_shared_service_has_restarted(self):
        socket = self.enterContext(tempfile.TemporaryDirectory(dir="/tmp")) + "/s"
        with shared_service(socket):
            cluster = self.enterContext(gradwire.Cluster(socket))
            before = KNeighborsTransformer(cluster=cluster).fit(X)
        meanwhile = KNeighborsTransformer(cluster=cluster).fit(X)
        self.assertRaisesRegex(gradwire.PeerError, "cannot connect", self.check, before)
        with shared_service(socket), warnings.catch_warnings(action="error"), spy("cache") as cache:
            for model in (before, meanwhile, before, meanwhile):
                self.check(model)
        self.assertEqual(cache.call_count, 2)


if __name__ == "__main__":
    unittest.main()
