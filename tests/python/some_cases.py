# SPDX-License-Identifier: MIT
"""usage: some_cases.py [--part I/N] FILE [SELECTION...] [--except SELECTION...]

Runs some cases of a file that calls unittest.main(), so that several tests can divide them without repeating one.
A SELECTION is what unittest takes: the names of classes and methods, and -k PATTERN.
With --part, only every Nth of the remaining cases runs, from the Ith on. It fails if that leaves none.
"""

import os
import runpy
import sys
import unittest
from unittest import mock


def flattened(suite):
    for test in suite:
        yield from flattened(test) if isinstance(test, unittest.TestSuite) else [test]


class Listing(unittest.TestProgram):
    def runTests(self):
        self.ids = {case.id() for case in flattened(self.test)}


def ids_of(selection):
    if not selection:
        return set()
    loader = unittest.TestLoader()
    listing = Listing(argv=[sys.argv[0], *selection], testLoader=loader)
    if loader.errors or not listing.ids:
        sys.exit(f"some_cases.py: {' '.join(selection)} names cases that {sys.argv[0]} does not have")
    return listing.ids


def main(*words):
    number, count = 1, 1
    if words[0] == "--part":
        number, count = map(int, words[1].split("/"))
        words = words[2:]
    end = words.index("--except") if "--except" in words else len(words)

    class Program(unittest.TestProgram):
        def runTests(self):
            left_out = ids_of(words[end + 1 :])
            cases = [case for case in flattened(self.test) if case.id() not in left_out][number - 1 :: count]
            if not cases:
                sys.exit(f"some_cases.py: no case of {sys.argv[0]} is left for part {number} of {count}")
            self.test = unittest.TestSuite(cases)
            super().runTests()

    sys.argv = [os.path.abspath(words[0]), *words[1:end]]
    sys.path.insert(0, os.path.dirname(sys.argv[0]))
    with mock.patch.object(unittest, "main", Program):
        runpy.run_path(sys.argv[0], run_name="__main__")


if __name__ == "__main__":
    main(*sys.argv[1:])
