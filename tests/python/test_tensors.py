# SPDX-License-Identifier: MIT
"""`nearest` and `matmul` take embeddings as models return them. Small integers are exact in every type."""

import importlib.util
import unittest

import gradwire
import numpy as np
import pandas as pd
import pyarrow as pa
import standin
import torch

X = np.random.default_rng(0).integers(-8, 8, (20, 6)).astype("f4")
BEST = np.argsort(-X @ X.T, axis=1, kind="stable")[:, :3]


def output(dtype=torch.bfloat16, device="cpu"):
    return torch.tensor(X).to(dtype).to(device)


class Tensors(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(gradwire.Cluster.start(threads=1))

    def check_search(self, rows):
        np.testing.assert_array_equal(self.cluster.nearest(rows, rows, top=3, metric="dot").indices, BEST)

    def test_every_form_gives_the_results_of_the_array(self):
        forms = {
            **{str(dtype): output(dtype) for dtype in (torch.float32, torch.bfloat16, torch.half, torch.float8_e4m3fn)},
            "on a GPU": output(device=standin.DEVICE),
            "a frozen parameter": torch.nn.Parameter(torch.tensor(X), requires_grad=False),
            "the first token": torch.stack([output(), -output()], 1)[:, 0],
            "a list": list(output(device=standin.DEVICE)),
            "a column of lists": pd.Series(X.tolist(), index=range(40, 20, -1)),
            "a column of tensors": pd.Series(list(output().float())),
            "a frame with that column": pd.DataFrame({"embedding": list(X)}),
            "its values": pd.Series(list(X)).to_numpy(),
            "Arrow": pa.chunked_array([X[:5].tolist(), X[5:].tolist()]),
            "Arrow in pandas": pd.Series(X.tolist(), dtype=pd.ArrowDtype(pa.list_(pa.float32()))),
        }
        if importlib.util.find_spec("ml_dtypes"):
            import ml_dtypes

            forms |= {name: X.astype(getattr(ml_dtypes, name)) for name in ("bfloat16", "float8_e5m2")}
        for name, rows in forms.items():
            with self.subTest(name):
                self.check_search(rows)
                np.testing.assert_array_equal(self.cluster.matmul(rows, X.T), X @ X.T)
                np.testing.assert_array_equal(self.cluster.cache(rows) @ X[0], X @ X[0])

    def test_a_search_joins_batches_and_a_product_stacks_them(self):
        for size in (1, 5, 8):
            self.check_search(output().split(size))
        self.check_search(pd.Series(list(X[:, None])))
        np.testing.assert_array_equal(self.cluster.matmul(output().split(5), X.T), X.reshape(4, 5, 6) @ X.T)

    def test_a_tensor_that_requires_a_gradient_is_refused_unless_none_is_recorded(self):
        weight, cluster = torch.nn.Parameter(torch.tensor(X)), self.cluster
        calls = {
            "matmul": lambda: cluster.matmul(X.T, weight),
            "async": lambda: cluster.matmul_async(X.T, weight).result(),
            "add": lambda: cluster.add(X, weight),
            "average": lambda: cluster.average(weight),
            "its weights": lambda: cluster.average([X, X], weight[0, :2].abs() + 1),
            "cache": lambda: cluster.cache(weight),
            "a cached factor": lambda: cluster.cache(X.T) @ weight,
            "rows": lambda: cluster.matmul(list(weight), X.T),
            "scalars": lambda: cluster.matmul(X, list(weight[0])),
            "nearest": lambda: cluster.nearest(weight, top=1),
            "batches": lambda: cluster.nearest(weight.split(8), top=1),
        }
        for name, call in calls.items():
            with self.subTest(name):
                self.assertRaisesRegex(gradwire.InputError, r"requires a gradient.*detach\(\)", call)
                with torch.no_grad():
                    call()

    def test_an_integer_tensor_that_a_mean_would_change_is_refused(self):
        def averages(seed):
            model = {"seed": torch.tensor([1, seed]), "none": torch.empty(0, dtype=torch.int64)}
            yield lambda: gradwire.average([model, model])
            yield lambda: self.cluster.average_async([model, model]).result()
            with gradwire.Group() as group:
                yield lambda: group.average(model)

        for seed in (2**53 + 1, -(2**60) - 1, 2**63 - 1):
            for average in averages(seed):
                self.assertRaisesRegex(gradwire.InputError, rf"entry \['seed'\].* integer {seed},", average)
        for average in averages(2**53 - 1):
            self.assertEqual(average()["seed"].tolist(), [1, 2**53 - 1])

    def test_a_refusal_names_the_row(self):
        for rows, text in (
            (pd.Series([None, *X]), "row 0 is None"),
            (pd.Series([*X, np.nan]), "row 20 is nan"),
            (pd.Series([[1, 2], [1, None]]), "row 1: .*None"),
            ([*output(), torch.ones(5)], r"row 20 has the shape \(5,\); expected \(6,\)"),
            (output().split([3, 9, 8]), "item 1 .* Pool the tokens"),
            (pd.Series(list(X.reshape(4, 5, 6))), "item 0 .* Pool the tokens"),
            ({"pooler_output": output()}, "pooler_output"),
            (output(device="meta"), "no values"),
        ):
            with self.subTest(text), self.assertRaisesRegex(gradwire.InputError, text):
                self.cluster.nearest(rows, top=1)


if __name__ == "__main__":
    unittest.main()
