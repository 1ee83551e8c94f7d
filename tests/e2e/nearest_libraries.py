# SPDX-License-Identifier: MIT
"""`nearest` against scikit-learn and faiss, and its guide on real sentences, for which a model is downloaded."""

import contextlib
import itertools
import re
import sys
from pydoc_data.topics import topics

import faiss
import manual
import numpy as np
import pandas as pd
from brute_force import BruteForce, unit_rows
from nearest import METRICS, ROWS, Search, normal
from scipy.sparse import load_npz
from sklearn.cluster import DBSCAN
from sklearn.neighbors import NearestNeighbors

from gradwire import ROOT, finish, main

TOP = 10


def scikit_learn():
    with Search() as place:
        rows, queries = normal(ROWS, 8, dtype="f8"), normal(200, 8, dtype="f8")
        place.save(rows=rows, queries=queries)
        searches = ((["rows.npy"], None), (["queries.npy", "rows.npy"], queries))
        for (metric, radius), (inputs, asked) in itertools.product((("cosine", 0.125), ("euclidean", 1.5)), searches):
            peer = NearestNeighbors(n_neighbors=TOP, radius=radius, metric=metric).fit(rows)
            to_score = (lambda distance: 1 - distance) if metric == "cosine" else (lambda distance: distance)

            best = place.search(*inputs, "--metric", metric, "--top", TOP, nodes=2)
            distances, indices = peer.kneighbors(asked)
            np.testing.assert_array_equal(best["indices"], indices)
            np.testing.assert_allclose(best["scores"], to_score(distances), rtol=1e-12)

            place.search(*inputs, "--metric", metric, "--within", to_score(radius), nodes=2)
            found = load_npz(place.path / "out.npz")
            expected = peer.radius_neighbors_graph(asked, mode="distance").sorted_indices()
            assert found.shape == expected.shape and found.nnz > 0
            np.testing.assert_array_equal(found.indptr, expected.indptr)
            np.testing.assert_array_equal(found.indices, expected.indices)
            np.testing.assert_allclose(found.data, to_score(expected.data), rtol=1e-12)


def flat_faiss():
    """faiss scores in float32, so it may order close matches differently, or lose one at the threshold."""
    with Search() as place:
        queries, rows = normal(500, 96), normal(2 * ROWS, 96)
        place.save(queries=queries, rows=rows)
        for metric in METRICS:
            prepare = unit_rows if metric == "cosine" else np.asarray
            index, power = (faiss.IndexFlatL2(96), 2) if metric == "euclidean" else (faiss.IndexFlatIP(96), 1)
            index.add(prepare(rows))
            words = ("queries.npy", "rows.npy", "--metric", metric)

            best = place.search(*words, "--top", TOP, nodes=2)
            scores, indices = index.search(prepare(queries), TOP)
            np.testing.assert_allclose(best["scores"] ** power, scores, rtol=1e-5)
            assert np.mean(best["indices"] == indices) > 0.998

            threshold = float(best["scores"].mean())
            place.search(*words, "--within", threshold, nodes=2)
            found = set(zip(*load_npz(place.path / "out.npz").nonzero(), strict=True))
            starts, _, indices = index.range_search(prepare(queries), threshold**power)
            expected = set(zip(np.repeat(range(len(queries)), np.diff(starts).astype(int)), indices, strict=True))
            assert len(found ^ expected) < 0.002 * len(expected)


def real_sentences():
    """Those of Python's language reference, which repeats many, and of this project's documentation."""
    texts = [*topics.values(), *(path.read_text() for path in sorted(ROOT.glob("docs/**/*.md")))]
    sentences = re.split(r"(?<=\.) (?=[A-Z])", " ".join(" ".join(texts).split()))
    return [sentence for sentence in sentences if 20 < len(sentence) < 160]


def sentences():
    lines = real_sentences()
    assert len(lines) > 2000, len(lines)
    command = f"env PYTHONPATH={ROOT}/python {sys.executable} -m gradwire"
    paths = {"^python": sys.executable, "examples/": f"{ROOT}/examples/", "^gradwire": command}
    with Search() as place:
        (place.path / "sentences.txt").write_text("\n".join(lines) + "\n")
        for words in manual.commands("nearest#remove-near-duplicates", "", paths):
            finish(place.start(*words))
        embeddings = np.stack(pd.read_parquet(place.path / "sentences.parquet")["embedding"])
        place.save(sentences=embeddings)
        oracle = BruteForce("cosine", embeddings)
        oracle.check_within(place.search("sentences.npy", "--within", 0.95), 0.95)
        best = pd.read_csv(place.path / "best.csv", converters={"score": float})
        indices, scores = best[["index"]].to_numpy(), best[["score"]].to_numpy()
        oracle.check_top({"indices": indices.astype(np.int64), "scores": scores}, 1, has_near_ties=True)

        labels = DBSCAN(eps=0.05, min_samples=2, metric="cosine").fit_predict(embeddings.astype("f8"))
        groups = [np.flatnonzero(labels == label) for label in range(labels.max() + 1)]
        later = {idx for group in groups for idx in group[1:]}
        variables = {}
        with contextlib.chdir(place.path):
            exec(manual.blocks("nearest#remove-near-duplicates", "python")[0], variables)
        assert list(variables["kept"]) == [line for idx, line in enumerate(lines) if idx not in later]
        assert all(set(variables["groups"]["group_id"][group]) == {lines[group[0]]} for group in groups)
        assert any(len({lines[idx] for idx in group}) > 1 for group in groups), "no group has different sentences"

        # The embeddings of equal sentences differ in their last bits.
        oracle.check_top(place.search_and_kill_a_node("sentences.npy", "--top", TOP), TOP, has_near_ties=True)
        print(f"{len(lines)} sentences, {len(groups)} groups: {place.report}")


if __name__ == "__main__":
    main({case.__name__: case for case in (scikit_learn, flat_faiss, sentences)})
