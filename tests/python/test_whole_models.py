# SPDX-License-Identifier: MIT
"""Taking models apart and putting them together again."""

import collections
import unittest

import numpy as np

from gradwire import InputError
from gradwire._whole_models import check_same_shapes, put_together, take_apart

Layer = collections.namedtuple("Layer", "weight bias")


def shapes_of(entries):
    return {name: np.shape(entry) for name, entry in entries.items()}


def compare(*models):
    check_same_shapes([shapes_of(take_apart(model)) for model in models], "model")


class WholeModels(unittest.TestCase):
    def test_a_nested_model_keeps_its_form_and_types(self):
        layer = Layer(np.ones((2, 3), "f2"), np.float32(2))
        model = collections.OrderedDict(layers=[layer], step=3, counts=np.arange(2), empty=[])
        entries = take_apart(model)
        self.assertEqual(list(entries), ["['layers'][0][0]", "['layers'][0][1]", "['step']", "['counts']"])

        half = put_together(model, {name: np.asarray(entry, "f8") / 2 for name, entry in entries.items()})

        self.assertIs(type(half), collections.OrderedDict)
        self.assertEqual((half["step"], half["counts"].tolist(), half["empty"]), (1.5, [0, 0.5], []))
        weight, bias = half["layers"][0].weight, half["layers"][0].bias
        self.assertEqual((weight.dtype, weight.tolist()), (np.float16, [[0.5] * 3] * 2))
        self.assertEqual((type(bias), bias), (np.float32, 1))
        self.assertIs(model["layers"][0], layer)

    def test_even_lists_of_numbers_are_one_entry(self):
        self.assertEqual(shapes_of(take_apart([[1, 2.0], [3, 4]])), {"": (2, 2)})
        self.assertEqual(shapes_of(take_apart([[1, 2], [3]])), {"[0]": (2,), "[1]": (1,)})

    def test_named_tuples_of_numbers_keep_their_fields(self):
        model = [Layer(1.0, 2.0), Layer(3.0, 4.0)]
        same = put_together(model, take_apart(model))
        self.assertEqual([(layer.weight, layer.bias) for layer in same], [(1, 2), (3, 4)])

    def test_copies_may_differ_in_order_but_not_in_keys_or_shapes(self):
        first = {"w": np.ones(3), "b": np.ones(10)}
        compare(first, {"b": np.ones(10), np.str_("w"): np.ones(3)})
        for other, message in (
            (
                {**first, "b": np.ones((10, 1))},
                r"\['b'\] has the shape \(10, 1\) in model 2, but .* \(10,\) in model 0",
            ),
            ({"w": np.ones(3)}, r"\['b'\] is missing in model 2"),
            ({**first, "x": 1}, r"\['x'\] has the shape \(\) in model 2, but is missing in model 0"),
        ):
            with self.assertRaisesRegex(InputError, message):
                compare(first, first, other)


if __name__ == "__main__":
    unittest.main()
