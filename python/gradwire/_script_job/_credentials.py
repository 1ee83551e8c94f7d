# SPDX-License-Identifier: MIT
"""Recognizes the files of a project that are likely to be secret."""
import re
import stat
from pathlib import Path

_NAME = re.compile(r"""
    id_(rsa|dsa|ecdsa|ed25519)(_sk)? | .*\.(pem|key|p12|pfx|ppk|jks|keystore|kdbx|env|tfstate)
    | kaggle\.json | _?netrc | kubeconfig | rclone\.conf | (client_secret|service[-_]account).*\.json
    | ((.*[-_.])?(credentials?|secrets?|api[-_]?keys?) | ((hf|access|auth|api|github|wandb)[-_])?token)
      (\.(json|ya?ml|toml|ini|cfg|conf|txt|csv))?
""", re.VERBOSE | re.IGNORECASE)
# These are a private key in PEM, also inside JSON, an entry of AWS, a token of Hugging Face or GitHub, a ticket,
# and a key for a language model's API.
_CONTENT = re.compile(rb"""
    -----BEGIN\ [A-Z ]{0,20}PRIVATE\ KEY | aws_secret_access_key\ *=\ *[\w/+]{40}
    | \b(hf|ghp)_[A-Za-z0-9]{34} | \bgw1[a-z2-7]{80} | \bsk-[\w-]{40}
""", re.VERBOSE)
_SEARCHED_MAX = 64 << 10  # a larger file is data, which may quote such things


def _holds_credential(file: Path) -> bool:
    return file.stat().st_size <= _SEARCHED_MAX and bool(_CONTENT.search(file.read_bytes()))


def is_credential(file: Path) -> bool:
    return bool(_NAME.fullmatch(file.name) or _NAME.fullmatch(file.resolve().name)) or _holds_credential(file)


def is_owner_only(path: Path) -> bool:
    return not path.stat().st_mode & (stat.S_IRGRP | stat.S_IROTH)
