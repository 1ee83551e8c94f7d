#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""tools/uv_install.py passes pip's settings on to uv. `.ci/full install` runs both programs."""

import os
import sys
import unittest
from pathlib import Path
from unittest import mock

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))
import uv_install  # noqa: E402

LISTING = r""":env:.default-timeout='7.5'
:env:.find-links='/ /no/such/folder file:///no/such/folder'
download.index-url='https://localhost/download'
global.cert='/etc/own.pem'
global.extra-index-url='\nhttps://localhost/a\nhttps://localhost/b?c=d'
global.index-url='https://localhost/global'
global.timeout='60'
install.index-url='https://localhost/install'
"""


def environment(**variables):
    with (
        mock.patch.dict(os.environ, variables, clear=True),
        mock.patch("subprocess.check_output", return_value=LISTING),
    ):
        return uv_install.uv_environment(uv_install.pip_settings())


class Settings(unittest.TestCase):
    def test_they_keep_the_precedence_of_pip(self):
        found = environment(SSL_CERT_FILE="/etc/general.pem")
        self.assertEqual(found["UV_INDEX_URL"], "https://localhost/install")
        self.assertEqual(found["UV_EXTRA_INDEX_URL"], "https://localhost/a https://localhost/b?c=d")
        self.assertEqual(found["UV_HTTP_TIMEOUT"], "8")
        self.assertEqual(found["SSL_CERT_FILE"], "/etc/own.pem")
        self.assertNotIn("UV_INSECURE_HOST", found)

    def test_missing_folders_are_skipped(self):
        self.assertEqual(environment()["UV_FIND_LINKS"], "/")

    def test_a_variable_of_uv_wins(self):
        self.assertEqual(environment(UV_INDEX_URL="https://localhost/uv")["UV_INDEX_URL"], "https://localhost/uv")


if __name__ == "__main__":
    unittest.main()
