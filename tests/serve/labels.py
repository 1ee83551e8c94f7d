# SPDX-License-Identifier: MIT
"""Labelled operands of gradwire.Cluster, against pandas and xarray."""

import itertools
import operator
import unittest
import warnings

import numpy as np
import pandas as pd
from service import Service, e2e, main

# isort: split
import gradwire

rng = np.random.default_rng(1)
raises = unittest.TestCase().assertRaisesRegex
warnings.filterwarnings("ignore", ".*sort", RuntimeWarning)  # pandas warns of labels with mixed types
PAIRS = [("x", 2), ("y", 1), ("x", 1)]
INDEXES = [
    *map(list, ("abc", "cab", "bca", "abd", "aab", "aba", "a")),
    range(3),
    range(2, -1, -1),
    [1, "a", 2.5],
    ["a", 2.5, 1],
    pd.MultiIndex.from_tuples(PAIRS),
    pd.MultiIndex.from_tuples(PAIRS[::-1]),
]


def labelled(*axes):
    values = rng.integers(-99, 99, [len(axis) for axis in axes]).astype("f8")
    return pd.Series(values, *axes) if len(axes) == 1 else pd.DataFrame(values, *axes)


def compare(cluster, name, a, b):
    """Returns whether the library gives a result without NaN, and no sum that is larger than its terms."""
    try:
        want = np.asarray(getattr(operator, name)(a, b))
    except (ValueError, TypeError, NotImplementedError):
        want = np.nan
    is_defined = not np.isnan(want).any() and (name == "matmul" or np.size(want) <= max(a.size, b.size))
    for operands in itertools.product((a, cluster.cache(a)), (b, cluster.cache(b))):
        if is_defined:
            have = getattr(cluster, name)(*operands)
            assert type(have) is np.ndarray and np.array_equal(have, want), (name, a, b, have, want)
        else:
            raises(gradwire.InputError, "not aligned|cannot multiply", getattr(cluster, name), *operands)
    return is_defined


def ambiguous_sums(cluster):
    frame = labelled(list("ba"), list("yx"))
    for terms in itertools.permutations((frame, frame.to_numpy(), frame.iloc[::-1, ::-1])):
        raises(gradwire.InputError, "one has no labels", cluster.average, terms)
    assert np.array_equal(cluster.average([frame, frame.to_numpy(), frame], [1, 1, 2]), frame)
    assert np.array_equal(cluster.average([frame, 0 * frame, frame[::-1]], [1, 2, 1]), (frame + frame[::-1]) / 4)
    raises(gradwire.InputError, "has the shape", cluster.average, [frame, frame.iloc[0]])
    raises(gradwire.InputError, "labels repeat", cluster.add, labelled([0, 1] * 9), labelled([1, 0] * 9))
    nested, other = (pd.MultiIndex.from_tuples(PAIRS, names=names) for names in (["p", "q"], ["p", "r"]))
    for labels in (other[::-1], pd.Index(list("xxy"), name="p")):
        raises(gradwire.InputError, "level", cluster.add, labelled(nested), labelled(labels))


def exact_bits(cluster):
    frame = pd.DataFrame(rng.standard_normal((301, 133)))
    shuffled = frame.iloc[:9, rng.permutation(133)] + 1
    for a, b in ((frame, shuffled), (shuffled, frame)):
        want = cluster.nearest(a[b.columns].to_numpy(), b.to_numpy(), top=3)
        for operands in itertools.product((a, cluster.cache(a)), (b, cluster.cache(b))):
            assert np.array_equal(cluster.nearest(*operands, top=3).scores, want.scores)
    mixed = frame.astype({0: "i8", 1: "f4"})
    for left, right in ((mixed.T, mixed), (mixed, mixed.T)):
        result = cluster.matmul(left, right)
        assert np.array_equal(result, result.T) and np.allclose(result, left @ right)
    changed = mixed.copy()
    changed.iloc[-1, -1] += 1
    assert np.allclose(cluster.matmul(changed.T, mixed), changed.T @ mixed)


def like_pandas():
    with e2e.Place(1, 1) as place:
        service = Service(place, "--standalone", 0)
        cluster, other, outcomes = gradwire.Cluster(service.socket), list("zy"), set()
        for first, second in itertools.product(INDEXES, repeat=2):
            for name, left, right in (
                ("matmul", (other, first), (second, other)),
                ("matmul", (first,), (second,)),
                ("add", (first, other), (second, other[::-1])),
                ("sub", (first,), (second,)),
                ("sub", (other, first), (second,)),
                ("sub", (first,), (other, second)),
            ):
                outcomes.add(compare(cluster, name, labelled(*left), labelled(*right)))
        assert outcomes == {False, True}
        ambiguous_sums(cluster)
        exact_bits(cluster)
        a, b, c = (labelled(INDEXES[i], INDEXES[j]) for i, j in ((1, 2), (1, 0), (2, 1)))
        assert np.array_equal(cluster.average([a, b, c], [1, 1, 2]), (a + b + 2 * c) / 4)
        assert np.array_equal(cluster.cache(a).T.dot(c), a.T @ c)
        assert np.array_equal(cluster.matmul(a, b.to_numpy()), a @ b.to_numpy())
        assert np.array_equal(
            cluster.nearest(a, cluster.cache(b), top=1, metric="dot").scores[:, 0], (a @ b.T).max(axis=1)
        )
        raises(gradwire.InputError, "only one has the label 'c'.*to_numpy", cluster.add, a, labelled(list("abd")))
        service.stop()


def like_xarray():
    import xarray

    def named(**labels):
        values = rng.integers(-99, 99, [len(each) for each in labels.values()]).astype("f8")
        return xarray.DataArray(values, [(name, list(each)) for name, each in labels.items()])

    with e2e.Place(1, 1) as place:
        service = Service(place, "--standalone", 0)
        cluster, a = gradwire.Cluster(service.socket), named(x="cab", y="fde")
        for b in (a.T, named(x="abc", y="def"), named(x="bca"), named(y="efd", z="gh", x="abc"), a.T.drop_vars("x")):
            assert compare(cluster, "sub", a, b) and compare(cluster, "sub", b, a)
        assert compare(cluster, "matmul", a, named(y="def", z="hg")) and compare(cluster, "matmul", named(x="abc"), a)
        assert np.array_equal(cluster.matmul(a.T, a), a.values.T @ a.values)
        square = a.drop_vars(["x", "y"])
        raises(gradwire.InputError, "dimensions", cluster.nearest, square, square.T, top=1, metric="dot")
        raises(gradwire.InputError, "one has no labels", cluster.average, [a, a.values, a.T])
        assert np.array_equal(cluster.average([a[:2], 3 * a[:2].T]), 2 * a[:2])
        column = pd.DataFrame(np.ones((3, 1)))
        for terms in ([a, a[0]], [square[0], column], [square[:1], pd.DataFrame(a.values)]):
            raises(gradwire.InputError, "has the shape", gradwire.average, terms)
        unnamed = xarray.DataArray(a.values)
        assert np.array_equal(cluster.matmul(unnamed, unnamed[:, 0]), a.values @ a.values[:, 0])
        raises(gradwire.InputError, "dimensions", cluster.matmul, a, named(z="fde", y="fde"))
        raises(gradwire.InputError, "dimensions", cluster.add, a, named(z="fde"))
        raises(gradwire.InputError, "not aligned", cluster.add, a, named(x="abd"))
        raises(gradwire.InputError, "not aligned", cluster.add, a, labelled(list("def")))
        service.stop()


def check_arrow_tables(cluster):
    import pyarrow

    frame, weights = labelled(range(9), list("xyz")), labelled(list("zxy"))
    table = pyarrow.table(frame)
    moved = table.select(["z", "x", "y"])
    assert np.array_equal(cluster.matmul(table, weights), frame @ weights)
    assert np.array_equal(cluster.matmul(cluster.cache(table), weights), frame @ weights)
    for corpus in (table, frame):
        assert not cluster.nearest(moved, corpus, top=1, metric="euclidean").scores.any()
        assert np.array_equal(cluster.add(corpus, table), 2 * frame)
        raises(gradwire.InputError, "not aligned", cluster.average, [corpus, moved])
    raises(gradwire.InputError, "has the shape", cluster.average, [table, table.slice(0, 1)])
    raises(gradwire.InputError, "label 'z'", cluster.nearest, table.rename_columns(list("xyw")), table, top=1)


def column_types():
    with e2e.Place(1, 1) as place:
        service = Service(place, "--standalone", 0)
        cluster = gradwire.Cluster(service.socket)
        dummies = pd.get_dummies(pd.DataFrame({"a": [0.5, 2, 3], "n": [1, 2, 3], "b": list("xyx")}))
        want = dummies.to_numpy(float)
        for frame in (dummies, dummies.convert_dtypes(), dummies.astype(object)):
            assert np.array_equal(cluster.matmul(frame.T, frame), want.T @ want)
            assert np.array_equal(cluster.matmul(cluster.cache(frame), frame.iloc[0][::-1]), want @ want[0])
        embeddings = pd.Series(list(want))
        for operand, text in (
            (dummies.assign(c=list("xyz")), "column 'c' holds 'x'.*drop"),
            (dummies.assign(c=list("123")), "column 'c' holds '1'"),
            (dummies.assign(c=pd.Timestamp(0)), "column 'c' is datetime"),
            (dummies.assign(c=pd.array([1, None, 3])), "column 'c' has missing values.*fillna"),
            (dummies.assign(c=embeddings), r"pass frame\['c'\] alone"),
            (dummies.to_numpy(), "astype"),
        ):
            raises(gradwire.InputError, text, cluster.add, operand, 1)
        check_arrow_tables(cluster)
        service.stop()


main(like_pandas, like_xarray, column_types)
