# SPDX-License-Identifier: MIT
"""GRADWIRE_ZONE for the commands that start members."""

import os
import unittest
from unittest import mock

from gradwire import cli
from gradwire._hosting.local._processes import inherited_environment


class ZoneVariable(unittest.TestCase):
    def test_an_invalid_name_ends_the_command_with_one_error(self):
        for words in (["join", "no-ticket"], ["run", "no-script.py"]):
            with mock.patch.dict(os.environ, GRADWIRE_ZONE="first floor"), mock.patch.object(cli, "log") as log:
                self.assertEqual(cli.main(words), 2)
            log.assert_called_once_with(
                'error: GRADWIRE_ZONE is "first floor" (allowed: up to 63 letters, digits, dots, hyphens and '
                "underscores)"
            )

    def test_members_inherit_the_name(self):
        with mock.patch.dict(os.environ, GRADWIRE_ZONE="annex"):
            self.assertEqual(inherited_environment()["GRADWIRE_ZONE"], "annex")


if __name__ == "__main__":
    unittest.main()
