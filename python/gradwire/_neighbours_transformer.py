# SPDX-License-Identifier: MIT
"""`gradwire.sklearn.KNeighborsTransformer`. Import it from there, which first checks for scikit-learn."""

import contextlib
import numbers
from collections.abc import Callable
from typing import Any, Self, TypeVar

import numpy as np
import scipy.sparse
from numpy.typing import NDArray
from sklearn import get_config
from sklearn.base import BaseEstimator, ClassNamePrefixFeaturesOutMixin, TransformerMixin
from sklearn.utils.validation import check_is_fitted, validate_data

from ._default_cluster import _compute
from ._fitted_rows import RowsCache
from ._matrices._nearest import Neighbours
from ._matrices._values import is_model_output, join_batches, real_array
from .cluster import Cluster
from .errors import Error, InputError

_METRICS = ("minkowski", "euclidean", "l2", "sqeuclidean", "cosine")
_VALUE_MIN = 1e-150  # Under the cosine, a row without a value of this magnitude is a zero row.

_Result = TypeVar("_Result")


def _check_count(count: object) -> None:
    if not isinstance(count, numbers.Integral) or isinstance(count, bool) or int(count) < 1:
        raise InputError(f"n_neighbors is {count!r}; expected an integer of at least 1")


def _check_mode(mode: str) -> None:
    if mode not in ("distance", "connectivity"):
        raise InputError(f"mode is {mode!r}; expected 'distance' or 'connectivity'")


def _own_cosines(rows: NDArray[Any]) -> NDArray[np.float64]:
    """The similarity of each row with itself, which the search gives as exactly 1, or as 0 for a zero row."""
    magnitudes = np.maximum(rows.max(axis=1).astype(np.float64), -rows.min(axis=1).astype(np.float64))
    return (magnitudes >= _VALUE_MIN).astype(np.float64)


def _with_own_rows(others: Neighbours, own_scores: NDArray[np.float64], count: int, *, is_cosine: bool) -> Neighbours:
    """Puts each row among its best other rows, where a search of all rows would rank it, and keeps `count`."""
    own_indices, own_column = np.arange(len(own_scores)), own_scores[:, None]
    is_better = others.scores > own_column if is_cosine else others.scores < own_column
    wins_tie = (others.scores == own_column) & (others.indices < own_indices[:, None])
    width = others.indices.shape[1]
    flat_places = own_indices * width + (is_better | wins_tie).sum(axis=1)
    indices = np.insert(others.indices, flat_places, own_indices).reshape(-1, width + 1)
    scores = np.insert(others.scores, flat_places, own_scores).reshape(-1, width + 1)
    return Neighbours(indices[:, :count], scores[:, :count])


class KNeighborsTransformer(ClassNamePrefixFeaturesOutMixin, TransformerMixin, BaseEstimator):
    """Turns rows into the sparse graph of their exact nearest neighbours, like scikit-learn's class of this name.

    `metric` is "minkowski" with `p=2`, "euclidean", "l2", "sqeuclidean" or "cosine". `algorithm`, `leaf_size` and
    `n_jobs` have no effect. The search runs on `cluster`, or else on a service that the process starts. A clone shares
    the cluster. A pickle cannot hold a connection, so its `cluster` is None.

    `fit` caches the rows in that service, if it has space for them. An estimator that comes to a different service, as
    after pickling or a fork, caches them there at its first search.
    """

    __module__ = "gradwire.sklearn"  # Pickles store this name.

    def __init__(
        self,
        *,
        mode: str = "distance",
        n_neighbors: int = 5,
        algorithm: str = "auto",
        leaf_size: int = 30,
        metric: str = "minkowski",
        p: float = 2,
        metric_params: dict[str, Any] | None = None,
        n_jobs: int | None = None,
        cluster: Cluster | None = None,
    ) -> None:
        self.mode = mode
        self.n_neighbors = n_neighbors
        self.algorithm = algorithm
        self.leaf_size = leaf_size
        self.metric = metric
        self.p = p
        self.metric_params = metric_params
        self.n_jobs = n_jobs
        self.cluster = cluster

    def __sklearn_clone__(self) -> Self:
        return type(self)(**self.get_params(deep=False))

    def __getstate__(self) -> dict[str, Any]:
        state = {**super().__getstate__(), "cluster": None}
        state.pop("_cache", None)
        return state

    def __setstate__(self, state: dict[str, Any]) -> None:
        super().__setstate__(state)
        self._cache = RowsCache()

    def _on_cluster(self, request: Callable[[Cluster], _Result]) -> _Result:
        return request(self.cluster) if self.cluster else _compute(request)

    def _rows(self, x: Any, *, reset: bool) -> NDArray[Any]:
        return validate_data(self, real_array(join_batches(x)) if is_model_output(x) else x, reset=reset)

    def fit(self, X: Any, y: object = None) -> Self:
        """Caches the rows in which later calls search, and keeps a reference to them. Do not change them afterwards."""
        _check_mode(self.mode)
        _check_count(self.n_neighbors)
        if self.metric not in _METRICS:
            raise InputError(f"metric is {self.metric!r}; expected one of {', '.join(_METRICS)}")
        if self.metric == "minkowski" and self.p != 2:
            raise InputError(f"p is {self.p!r}; expected 2, which gives the Euclidean distance")
        if self.metric_params:
            raise InputError(f"metric_params is {self.metric_params!r}; expected None")
        if not isinstance(self.cluster, Cluster | None):
            raise InputError(f"cluster is {self.cluster!r}; expected a gradwire.Cluster or None")
        self._fitted_rows = self._rows(X, reset=True)
        self.effective_metric_ = "euclidean" if self.metric == "minkowski" else self.metric
        self.effective_metric_params_: dict[str, Any] = {}
        self.n_samples_fit_ = self._n_features_out = len(self._fitted_rows)
        self._cache = RowsCache()
        with contextlib.suppress(Error, OSError):  # Only a search needs the service.
            self._on_cluster(lambda cluster: self._cache.operand(cluster, self._fitted_rows))
        return self

    def _search(self, queries: NDArray[Any] | None, count: int) -> Neighbours:
        metric = "cosine" if self.effective_metric_ == "cosine" else "euclidean"

        def request(cluster: Cluster) -> Any:
            fitted = self._cache.operand(cluster, self._fitted_rows)
            a, b = (fitted, None) if queries is None else (queries, fitted)
            return cluster.nearest(a, b, top=count, metric=metric, check_ids=False)

        return Neighbours(*self._on_cluster(request))

    def _distances(self, scores: NDArray[np.float64]) -> NDArray[np.float64]:
        if self.effective_metric_ == "cosine":
            return np.clip(1 - scores, 0, 2)
        return scores**2 if self.effective_metric_ == "sqeuclidean" else scores

    def _graph(self, distances: NDArray[np.float64], indices: NDArray[np.int64], mode: str) -> Any:
        rows, count = indices.shape
        values = distances.ravel() if mode == "distance" else np.ones(indices.size)
        wants_array = get_config().get("sparse_interface") == "sparray"
        graph_type = scipy.sparse.csr_array if wants_array else scipy.sparse.csr_matrix
        graph = scipy.sparse.csr_matrix(
            (values, indices.ravel(), np.arange(rows + 1) * count), shape=(rows, self.n_samples_fit_)
        )
        return graph_type(graph)  # Only the matrix narrows its indices to the 32 bits that scikit-learn needs.

    def kneighbors(self, X: Any = None, n_neighbors: int | None = None, return_distance: bool = True) -> Any:
        """Returns the distances and the indices, nearest first. Without `X`, each fitted row searches the others."""
        check_is_fitted(self, "n_samples_fit_")
        count = self.n_neighbors if n_neighbors is None else n_neighbors
        _check_count(count)
        queries = None if X is None else self._rows(X, reset=False)
        candidates = self.n_samples_fit_ - (X is None)
        if count > candidates:
            raise InputError(
                f"each row needs {count} neighbours, but n_samples_fit = {self.n_samples_fit_} "
                f"allows at most {candidates}; lower n_neighbors"
            )
        indices, scores = self._search(queries, count)
        return (self._distances(scores), indices) if return_distance else indices

    def kneighbors_graph(self, X: Any = None, n_neighbors: int | None = None, mode: str = "connectivity") -> Any:
        """Returns `kneighbors` as a CSR matrix. Each row is sorted by distance, and stores distances of 0."""
        _check_mode(mode)
        distances, indices = self.kneighbors(X, n_neighbors)
        return self._graph(distances, indices, mode)

    def transform(self, X: Any) -> Any:
        """Returns the graph. With distances it has one more neighbour, because a fitted row also finds itself."""
        return self.kneighbors_graph(X, self.n_neighbors + (self.mode == "distance"), self.mode)

    def fit_transform(self, X: Any, y: object = None, **fit_params: Any) -> Any:
        """Returns the graph of `fit(X).transform(X)`, but computes each pair of rows only once."""
        if type(self) is not KNeighborsTransformer:  # A subclass may have changed what `transform` does.
            return super().fit_transform(X, y, **fit_params)
        self.fit(X, y, **fit_params)
        count = self.n_neighbors + (self.mode == "distance")
        if count >= self.n_samples_fit_:
            return self.transform(X)
        # A row that ties with earlier ones may not be among its own neighbours, so it needs `count` others.
        others = self._search(None, count)
        is_cosine = self.effective_metric_ == "cosine"
        own_scores = _own_cosines(self._fitted_rows) if is_cosine else np.zeros(self.n_samples_fit_)
        indices, scores = _with_own_rows(others, own_scores, count, is_cosine=is_cosine)
        return self._graph(self._distances(scores), indices, self.mode)
