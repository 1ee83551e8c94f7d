# SPDX-License-Identifier: MIT
"""`--option=value` means the same as `--option value`, for every option that a program's help or parser lists."""

import argparse
import contextlib
import functools
import io
import re
import runpy
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from gradwire import cli
from gradwire._native import program
from gradwire._option_words import SWITCHES, separate_values
from gradwire.cli import _coordinator

ROOT = Path(__file__).resolve().parents[2]
BUILD = program("coordinator").resolve().parents[1]
VALUE = "a=b c"


def run(*words):
    done = subprocess.run(words, capture_output=True, text=True, stdin=subprocess.DEVNULL, check=False)
    return done.returncode, done.stdout, done.stderr


def listed_options(help_text):
    """Returns the long options with a value, and those without."""
    entries = re.findall(r"(?m)^ +(?:-\w, )?(--[\w-]+)( [A-Z{\[]| [a-z]+\|)?", help_text)
    return sorted({name for name, value in entries if value}), sorted({name for name, value in entries if not value})


@functools.cache
def coordinator_help():
    return run(program("coordinator"), "--help")[1]


def coordinator_options():
    with_value, switches = listed_options(coordinator_help())
    return with_value, [name for name in switches if name != "--version"]


class Programs(unittest.TestCase):
    """Each command line ends in a word that stops the program before it opens a file or a socket."""

    def compare(self, command, options, last):
        """A text reads on to the last word, and a number's error quotes the value."""
        self.assertTrue(options)
        for option in options:
            separate = run(*command, option, VALUE, last)
            self.assertNotRegex(separate[2], f"{option}: (unknown option|not an option)")
            self.assertEqual(run(*command, f"{option}={VALUE}", last), separate, (command, option))

    def test_the_coordinator(self):
        """The heading of a section begins with its command, or lists the commands in parentheses."""
        compared = set()
        for section in coordinator_help().split("\n\n"):
            heading = re.match(r"\w+ options \((?!also)(\w+)|([a-z]+)\b.* options", section)
            options = sorted(set(listed_options(section)[0]) - compared)
            if options:
                self.compare([program("coordinator"), heading[1] or heading[2]], options, "--help")
                compared.update(options)
        self.assertEqual(compared, set(coordinator_options()[0]))
        self.compare([program("coordinator"), "launch", "nearest"], ["--top", "--wait"], "--help")
        self.assertIn("--json: takes no value", run(program("coordinator"), "matmul", "--json=1")[2])
        self.assertIn("--top: not an option of matmul", run(program("coordinator"), "matmul", "--top=1")[2])

    def test_launch_tells_a_file_from_a_command(self):
        with (
            tempfile.TemporaryDirectory() as folder,
            contextlib.chdir(folder),
            mock.patch.dict("os.environ", clear=True),
        ):
            Path("matmul").touch()
            for words in (["--wait", "3", "--json"], ["--wait=3", "--json"]):
                self.assertIn("launch found no rank", run(program("coordinator"), "launch", "matmul", *words)[2])

    def test_the_node(self):
        self.compare([program("node")], listed_options(run(program("node"), "--help")[1])[0], "--version")

    def test_the_tools(self):
        for path, words, last in (
            ("bin/rdt-cat", [], "--version"),
            ("bin/rdt-bench", ["recv"], "--unknown"),
            ("bin-tools/linkemu", [], "--check"),
        ):
            with self.subTest(path):
                if not (BUILD / path).exists():
                    self.skipTest("it is not built")
                with_value, _ = listed_options(run(BUILD / path, "--help")[1])
                with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
                    # --keygen acts at once, and refuses to replace a file.
                    Path(VALUE).touch()
                    self.compare([BUILD / path, *words], with_value, last)


class PassedOn(unittest.TestCase):
    """`gradwire` searches the arguments of the coordinator's commands."""

    def outcome(self, *words):
        with (
            mock.patch.dict("os.environ"),
            mock.patch.object(cli, "_in_session", lambda _, action: action()),
            mock.patch.object(cli, "_run_lasting_job", return_value=0) as lasting,
            mock.patch.object(_coordinator, "become_coordinator") as become,
        ):
            cli._parse_and_dispatch(words)
        return become.call_args, lasting.call_args

    def test_every_option(self):
        for option in [*coordinator_options()[0], "--address"]:
            for words in (["nearest", "a"], ["nearest", "a", "--pool", "lab", "--json"]):
                separate = self.outcome(*words, option, "a=b", "-o", "c")
                self.assertTrue(any(separate))
                self.assertEqual(self.outcome(*words, f"{option}=a=b", "-o", "c"), separate)

    def test_the_switches_are_those_of_the_coordinator(self):
        self.assertEqual(SWITCHES - {"-h", "--new-ticket"}, set(coordinator_options()[1]))

    def test_values_and_operands_stay_whole(self):
        for line in ("--out --nodes=3", "-o --pool=a b=c", "--set a=b", "--json=1", "-o=a"):
            self.assertEqual(separate_values(line.split()), line.split())
        self.assertEqual(separate_values(["-", "--tcp", "--a=", "--b=c"]), ["-", "--tcp", "--a", "", "--b", "c"])


class Parsers(unittest.TestCase):
    def outcome(self, parse, words):
        with contextlib.redirect_stderr(io.StringIO()) as error:
            try:
                return repr(parse(words))
            except (SystemExit, Exception) as failure:
                return f"{failure} {error.getvalue()}"

    def compare_commands(self, parser, parse):
        """Returns the number of options."""
        (commands,) = (action for action in parser._actions if isinstance(action, argparse._SubParsersAction))
        count = 0
        for name, command in commands.choices.items():
            operands = ["1" for action in command._actions if not action.option_strings]
            for action in command._actions:
                for option in (text for text in action.option_strings if text[1] == "-" and action.nargs != 0):
                    for value in ("3", VALUE):
                        separate = self.outcome(parse, [name, option, value, *operands])
                        self.assertEqual(self.outcome(parse, [name, f"{option}={value}", *operands]), separate)
                    count += 1
        return count

    def test_gradwire(self):
        parser = cli.make_parser()
        self.assertGreater(self.compare_commands(parser, parser.parse_args), 50)

    def test_net(self):
        with mock.patch.object(sys, "path", [str(ROOT / "tools/netem"), *sys.path]):
            net = runpy.run_path(str(ROOT / "tools/netem/net"))
        with mock.patch.object(net["Parser"], "parse_known_args", autospec=True, side_effect=LookupError) as parse:
            self.assertRaises(LookupError, net["parse"], ["profiles"])
        parser = parse.call_args.args[0]
        self.assertGreater(self.compare_commands(parser, parser.parse_args), 15)


if __name__ == "__main__":
    unittest.main()
