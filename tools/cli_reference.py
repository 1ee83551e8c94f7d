#!/usr/bin/python3
# SPDX-License-Identifier: MIT
"""Writes the reference page, the man page and the shell completions of `gradwire` from its parser.

The files are committed, because the parser needs NumPy, which a build of the package does not have.
"""

import argparse
import re
import shlex
import sys
from collections.abc import Iterator
from pathlib import Path

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT / "python"))
from gradwire.cli import make_parser  # noqa: E402

Parser = argparse.ArgumentParser
NOTICE = "Written by tools/cli_reference.py from the parser. Do not edit."
COMMON = "Every command takes `-h` or `--help`, and `gradwire --version` prints the version."
FORWARDED = (
    "These take the arguments of `gradwire-coordinator COMMAND`, which `gradwire COMMAND --help` lists. "
    "A job runs on this machine and opens no port for nodes, unless `--pool` or a cluster option asks for them."
)
BASH = """\
# shellcheck shell=bash
# SPDX-License-Identifier: MIT
# {notice}

_gradwire_command() {{
    local current=${{COMP_WORDS[COMP_CWORD]}} previous=${{COMP_WORDS[COMP_CWORD - 1]}} offers=
    # Bash splits --option=value into three words.
    if [ "$current" = = ]; then
        current=
    elif [ "$previous" = = ]; then
        previous=${{COMP_WORDS[COMP_CWORD - 2]}}
    fi
    if [ "$COMP_CWORD" -eq 1 ]; then
        offers={commands}
    elif [[ $current = -* ]]; then
        case ${{COMP_WORDS[1]}} in
{options}
        esac
    else
        case "${{COMP_WORDS[1]}} $previous" in
{choices}
        esac
    fi
    mapfile -t COMPREPLY < <(compgen -W "$offers" -- "$current")
}}

# Where nothing is offered, bash completes file names.
complete -o default -F _gradwire_command gradwire
"""
ZSH = """\
#compdef gradwire
# SPDX-License-Identifier: MIT
# {notice}

if ((CURRENT == 2)); then
    compadd -- {commands}
    return
fi
shift words
((CURRENT--))
case $words[1] in
{branches}
esac
"""


def commands(parser: Parser) -> dict[str, Parser]:
    """argparse has no public way to list a parser's contents."""
    return next(action.choices for action in parser._actions if isinstance(action, argparse._SubParsersAction))


def is_listed(action: argparse.Action) -> bool:
    return action.help != argparse.SUPPRESS and action.dest != "help"


def spelling(action: argparse.Action) -> str:
    """Returns, for example, `--gguf [TYPE]`. argparse's own text differs between versions of Python."""
    value = str(action.metavar or "|".join(action.choices or ()) or action.dest.upper())
    forms = {0: "", "?": f"[{value}]", "*": f"[{value}...]", "+": f"{value}...", argparse.REMAINDER: f"[{value}...]"}
    return f"{', '.join(action.option_strings)} {forms.get(action.nargs, value)}".strip()


def synopsis(command: Parser) -> str:
    if command.usage:
        return command.usage % {"prog": command.prog}
    actions = list(filter(is_listed, command._actions))
    options = ["[options]"] if any(action.option_strings for action in actions) else []
    return " ".join([command.prog, *options, *(spelling(action) for action in actions if not action.option_strings)])


def sections(command: Parser) -> Iterator[tuple[str, list[tuple[str, str]]]]:
    """Yields each group's title, and the spelling and meaning of its arguments."""
    for group in command._action_groups:
        actions = filter(is_listed, group._group_actions)
        if rows := [(spelling(action), (action.help or "") % vars(action)) for action in actions]:
            yield str(group.title).capitalize(), rows


def remarks(command: Parser) -> Iterator[str]:
    for group in command._mutually_exclusive_groups:
        names = ", ".join(f"`{action.option_strings[-1]}`" for action in group._group_actions)
        yield f"Give at most one of {names}."
    if command.epilog:
        yield command.epilog


def table_row(name: str, meaning: str) -> str:
    cells = (f"`{name}`", re.sub(r"[*<]", r"\\\g<0>", meaning))
    return "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |"


def table(title: str, rows: list[tuple[str, str]]) -> str:
    return "\n".join([f"| {title} | Meaning |", "|---|---|", *(table_row(*row) for row in rows)])


def is_forwarded(command: Parser) -> bool:
    """Whether the command passes its arguments on to gradwire-coordinator."""
    return synopsis(command).endswith(" ARGUMENT...")


def forwarded_section(forwarded: dict[str, Parser]) -> list[str]:
    """Lists these commands in one table, and the options that several of them share only once."""
    parts = ["## Commands of the coordinator", FORWARDED]
    parts.append(table("Command", [(name, str(command.description)) for name, command in forwarded.items()]))
    users: dict[str, list[str]] = {}
    for name, command in forwarded.items():
        for title, rows in sections(command):
            users.setdefault(table(title, rows), []).append(f"`{name}`")
    for options, names in users.items():
        parts += [f"These options are for {', '.join(names)}:", options]
    return parts


def markdown(parser: Parser) -> str:
    parts = ["# Options of gradwire", f"<!-- {NOTICE} -->"]
    parts.append(f"{COMMON} [Command line](cli.md#gradwire) has the exit codes and further rules.")
    parts += forwarded_section({name: command for name, command in commands(parser).items() if is_forwarded(command)})
    first_user: dict[tuple[str, str], str] = {}
    for name, command in commands(parser).items():
        if is_forwarded(command):
            continue
        parts += [f"## {name}", str(command.description), f"```text\n{synopsis(command)}\n```"]
        repeated: dict[str, list[str]] = {}
        for title, rows in sections(command):
            for row in rows:
                if first_user.setdefault(row, name) != name:
                    repeated.setdefault(first_user[row], []).append(f"`{row[0]}`")
            if new_rows := [row for row in rows if first_user[row] == name]:
                parts.append(table(title, new_rows))
        parts += [f"As for [`{other}`](#{other}): {', '.join(names)}." for other, names in repeated.items()]
        parts += remarks(command)
    return "\n\n".join(parts) + "\n"


def roff(text: str) -> str:
    """The leading zero-width character keeps a line that starts with a dot from being a request."""
    escaped = text.replace("\\", r"\e").replace("-", r"\-").replace("'", r"\(aq")
    return r"\&" + re.sub(r"`(.*?)`", r"\\fB\1\\fR", escaped)


def man_page(parser: Parser) -> str:
    lines = [rf".\" {NOTICE}", '.TH GRADWIRE 1 "" Gradwire', ".nh", ".ad l"]
    lines += [".SH NAME", r"gradwire \- train a model on several machines"]
    lines += [".SH SYNOPSIS", roff("`gradwire` COMMAND [ARGUMENT...]")]
    lines += [".SH DESCRIPTION", roff(f"{parser.description} {COMMON}")]
    for command in commands(parser).values():
        lines += [f".SH {command.prog.upper()}", roff(f"`{synopsis(command)}`"), ".PP", roff(str(command.description))]
        for title, rows in sections(command):
            lines.append(f".SS {title}")
            for name, meaning in rows:
                lines += [".TP", roff(f"`{name}`"), roff(meaning)]
        for remark in remarks(command):
            lines += [".PP", roff(remark)]
    lines += [".SH SEE ALSO", roff("`gradwire-coordinator --help`, `gradwire-node --help`")]
    return "\n".join(lines) + "\n"


def flags_of(command: Parser) -> dict[str, argparse.Action]:
    return {flag: action for action in filter(is_listed, command._actions) for flag in action.option_strings}


def first_words(parser: Parser) -> str:
    return " ".join([*commands(parser), "--help", "--version"])


def branch(pattern: str, words: list[str]) -> str:
    return f"        {shlex.quote(pattern)}) offers={shlex.quote(' '.join(words))} ;;"


def bash_completion(parser: Parser) -> str:
    options, choices = [], []
    for name, command in commands(parser).items():
        flags = flags_of(command)
        options.append(branch(name, ["--help", *flags]))
        choices += [branch(f"{name} {flag}", list(action.choices)) for flag, action in flags.items() if action.choices]
    words = shlex.quote(first_words(parser))
    return BASH.format(notice=NOTICE, commands=words, options="\n".join(options), choices="\n".join(choices))


def zsh_option(flag: str, action: argparse.Action) -> str:
    """Returns a specification for _arguments, in which a star lets the option repeat."""
    if action.nargs == 0:
        return flag
    values = f"({' '.join(action.choices)})" if action.choices else "_files"
    separator = "::" if action.nargs == "?" else ":"
    return f"*{flag}={separator}value:{values}"


def zsh_completion(parser: Parser) -> str:
    branches = []
    for name, command in commands(parser).items():
        options = [zsh_option(flag, action) for flag, action in flags_of(command).items()]
        branches.append(f"{name}) _arguments : {shlex.join(['--help', *options, '*:file:_files'])} ;;")
    return ZSH.format(notice=NOTICE, commands=first_words(parser), branches="\n".join(branches))


def fish_completion(parser: Parser) -> str:
    rules = [["-l", "help"], ["-n", "__fish_use_subcommand", "-f", "-a", first_words(parser)]]
    for name, command in commands(parser).items():
        for flag, action in flags_of(command).items():
            kind = "-l" if flag.startswith("--") else "-s"
            rule = ["-n", f"contains -- {name} (commandline -opc)[2]", kind, flag.lstrip("-")]
            if action.choices:
                rule += ["-x", "-a", " ".join(action.choices)]
            elif action.nargs != 0:
                rule.append("-r")
            rules.append(rule)
    lines = [f"complete -c gradwire {shlex.join(rule)}" for rule in rules]
    return "\n".join(["# SPDX-License-Identifier: MIT", f"# {NOTICE}", "", *lines]) + "\n"


def main() -> None:
    own = Parser(description=__doc__)
    own.add_argument("--check", action="store_true", help="write nothing, and fail if a file is out of date")
    only_checks = own.parse_args().check
    parser = make_parser()
    files = {
        "docs/reference/gradwire.md": markdown(parser),
        "packaging/gradwire.1": man_page(parser),
        "packaging/gradwire.bash": bash_completion(parser),
        "packaging/gradwire.zsh": zsh_completion(parser),
        "packaging/gradwire.fish": fish_completion(parser),
    }
    for name, text in files.items():
        if not only_checks:
            (ROOT / name).write_text(text)
        elif (ROOT / name).read_text() != text:
            sys.exit(f"{name} differs from the parser; run tools/cli_reference.py")


if __name__ == "__main__":
    main()
