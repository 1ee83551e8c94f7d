# SPDX-License-Identifier: MIT
"""Key files on real mounts, laid out as Kubernetes, systemd and Compose provide them to an unprivileged user."""

import contextlib
import os
import struct
import subprocess
import sys
import tempfile
import unittest
import warnings
from pathlib import Path

import gradwire
from gradwire import _native, rdt

USER, GROUP = 61000, 62000
SECRET = os.urandom(32).hex()


def acl_for(user):
    """user::r, user:USER:r, group::-, mask::r, other::-, which LoadCredential sets."""
    entries = (0x01, 4, -1), (0x02, 4, user), (0x04, 0, -1), (0x10, 4, -1), (0x20, 0, -1)
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


@contextlib.contextmanager
def acting_as(user):
    os.setegid(GROUP)
    os.seteuid(user)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(0)


class MountedKeyTest(unittest.TestCase):
    def mount(self, target, *arguments):
        subprocess.run(["mount", *arguments, target], check=True)
        self.addCleanup(subprocess.run, ["umount", target], check=True)

    def volume(self, mode, *, owner=(0, 0), kind="tmpfs", acl=None, access="ro"):
        """Returns the path of the key, which leads through the two links of a Kubernetes volume."""
        source, target = (Path(self.enterContext(tempfile.TemporaryDirectory(dir="/tmp"))) for _ in range(2))
        self.mount(source, "-t", kind, "-o", "mode=755", "none")
        (source / "..2025_01_01").mkdir()
        (source / "..data").symlink_to("..2025_01_01")
        (key := source / "key").symlink_to("..data/key")
        key.write_text(SECRET)
        os.chown(key, *owner)
        key.chmod(mode)
        if acl:
            os.setxattr(key, "system.posix_acl_access", acl)
        self.mount(target, "-o", f"bind,{access}", source)
        return target / "key"

    def messages(self, key, user=USER):
        """Returns the warnings of a connection to a listener that has the same secret in a private file."""
        with (
            rdt.Listener("127.0.0.1:0", key_file=self.volume(0o600)) as listener,
            acting_as(user),
            warnings.catch_warnings(record=True, action="always") as caught,
            rdt.Endpoint.connect(listener.address, 300, key_file=key) as client,
            listener.accept(300) as server,
        ):
            client.send(b"hello")
            self.assertEqual(server.receive(300), b"hello")
        return "".join(str(warning.message) for warning in caught)

    def test_mounted_secrets_work_without_a_warning(self):
        sub_path = self.volume(0o000).resolve()
        self.mount(sub_path, "-o", "bind,ro", self.volume(0o644))
        for name, key, user in (
            ("the default mode", self.volume(0o644), USER),
            ("the default mode, as root", self.volume(0o644), 0),
            ("subPath", sub_path, USER),
            ("fsGroup", self.volume(0o440, owner=(0, GROUP)), USER),
            ("fsGroup, as root", self.volume(0o440, owner=(0, GROUP)), 0),
            ("a credential", self.volume(0o400, acl=acl_for(USER)), USER),
            ("a credential without a mount", self.volume(0o400, acl=acl_for(USER), access="rw"), USER),
            ("a credential without ACLs", self.volume(0o400, owner=(USER, 0), kind="ramfs"), USER),
            ("ramfs", self.volume(0o444, kind="ramfs"), USER),
        ):
            with self.subTest(name):
                self.assertEqual(self.messages(key, user), "")

    def test_a_file_that_may_be_exposed_gets_a_warning(self):
        self.assertRegex(self.messages(self.volume(0o644, owner=(1, 1))), "0644 gives all users.*read-only mount")
        self.assertRegex(self.messages(self.volume(0o660, owner=(0, GROUP), access="rw")), "0660 gives its group")
        self.assertRegex(self.messages(self.volume(0o640, owner=(USER, 0), access="rw")), "0640 gives its group")

    def test_exposed_and_unreadable_files_are_refused(self):
        for key, text in (
            (self.volume(0o644, access="rw"), "0644 gives all users access; run chmod 600 on it"),
            (self.volume(0o666), "0666 gives all users"),
            (self.volume(0o400), "Permission denied"),
        ):
            self.assertRaisesRegex(gradwire.InputError, text, self.messages, key)

    def test_the_programs_apply_the_same_rule(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "a.csv").write_text("1,2\n3,4\n")
        for number, (key, code, names_mode) in enumerate(
            (
                (self.volume(0o644), 0, False),
                (self.volume(0o644, owner=(1, 1)), 0, True),
                (self.volume(0o644, access="rw"), 2, True),
            )
        ):
            words = f"matmul a.csv a.csv -o {number}.npy --standalone 1 --threads 1 --token-file {key}".split()
            done = subprocess.run([_native.program("coordinator"), *words], cwd=folder, capture_output=True, text=True)
            self.assertEqual((done.returncode, "mode 0644" in done.stderr), (code, names_mode), done.stderr)


if __name__ == "__main__":
    if "GRADWIRE_TEST_OWN_MOUNTS" not in os.environ:
        if os.geteuid() != 0 or subprocess.run(["unshare", "--mount", "true"]).returncode != 0:
            print("skipped: needs root and mount namespaces")
            sys.exit(77)
        os.environ["GRADWIRE_TEST_OWN_MOUNTS"] = "1"
        os.execvp("unshare", ["unshare", "--mount", *sys.orig_argv])
    os.umask(0o022)
    os.setgroups([])
    unittest.main()
