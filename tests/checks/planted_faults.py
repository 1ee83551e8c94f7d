#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Prove that the checks can fail: plant faults in a copy of the tree.

usage: planted_faults.py BUILD_DIRECTORY C_COMPILER
Each case first sees the check pass on the untouched copy, so that the report is about
the planted fault and nothing else, then asserts that the report names it.
"""
import contextlib
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

SOURCE = pathlib.Path(__file__).resolve().parents[2]
PARTS = ("blocks", "cmake", "cluster", "coordinator", "docs", "examples", "lib", "nn", "node", "python",
         "rdt", "tests", "tools", "train")
SPDX = "/* SPDX-License-Identifier: MIT */\n"
failures = []
cases = 0


def run(root, command):
    done = subprocess.run(command, cwd=root, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          stdin=subprocess.DEVNULL, text=True, check=False)
    return done.returncode, done.stdout


def expect_pass(what, root, command):
    status, output = run(root, command)
    if status != 0:
        failures.append(f"{what}: the check fails on the untouched tree:\n{output}")
    return status == 0


def expect_faults(what, root, command, messages):
    """One run that matches all these patterns, each about a fault of its own."""
    global cases
    cases += len(messages)
    status, output = run(root, command)
    if status == 0:
        failures.append(f"{what}: not noticed")
        return
    for message in messages:
        if not re.search(message, output, re.MULTILINE):
            failures.append(f"{what}: noticed, but the report does not say '{message}':\n{output}")


def expect_fault(what, root, command, message):
    expect_faults(what, root, command, [re.escape(message)])


@contextlib.contextmanager
def planted(path, text):
    """The file holds the text for as long as the block runs."""
    before = path.read_bytes() if path.exists() else None
    path.parent.mkdir(exist_ok=True)
    path.write_text(text)
    yield
    if before is None:
        path.unlink()
    else:
        path.write_bytes(before)


def expect_in_files(what, root, command, texts, faults):
    """Plants all texts at once.  Each (file, message) must be reported on a line about that file."""
    with contextlib.ExitStack() as stack:
        for file, text in texts.items():
            stack.enter_context(planted(root / file, text))
        expect_faults(what, root, command,
                      [f"^{re.escape(file)}:.*{re.escape(message)}" for file, message in faults])


def with_include(text, line):
    return text.replace(SPDX, SPDX + line + "\n", 1)


def python_layers(root):
    imports = {"finetune/planted.py": ("def late():\n    from ..cli import host", "cli"),
               "torch/elastic/planted.py": ("from .. import Split", "torch.split"),
               "torch/split/planted.py": ("import gradwire.torch.elastic._run", "torch.elastic"),
               "torch/_lm/planted.py": ("from ..split._source import Source", "torch.split"),
               "torch/_common/planted.py": ("from .. import _lm", "torch._lm")}
    texts = {f"python/gradwire/{file}": text for file, (text, _) in imports.items()}
    faults = [(f"python/gradwire/{file}", f"must not import gradwire.{part}") for file, (_, part) in imports.items()]
    client = "python/gradwire/transformers/planted.py"
    texts[client] = ("from ..torch.elastic._session import Session\nrun._joined()\n"
                     "class Own(Run):\n    def _prepare(self):\n        self._options.run = 1\n")
    faults += [(client, f"{name} is private to an engine") for name in ("Session", "_joined", "_prepare", "_options")]
    expect_in_files("Python layers", root, ["tools/layers.py"], texts, faults)


def layers(root):
    command = ["tools/layers.py"]
    if not expect_pass("layers", root, command):
        return
    core = "rdt/core/wire/ack.c"
    uring = "rdt/uring/" + sorted(p.name for p in (root / "rdt/uring").glob("*.c"))[0]
    texts, faults = {}, []
    for file, include, message in (
            (core, "#include <sys/socket.h>", "rdt/core/ is not allowed <sys/socket.h>"),
            (core, "#include <time.h>", "rdt/core/ is not allowed <time.h>"),
            (core, "#include <stdio.h>", "rdt/core/ is not allowed <stdio.h>"),
            (core, "#include <rdt/uring.h>", "<rdt/uring.h> may only be included by"),
            (core, '#include "cluster/runtime/host.h"', "rdt/core/ must not depend on cluster/"),
            (core, '#include "../cc/cc.h"', "rdt/core/wire/ must not include the higher layer"),
            ("nn/src/base/fail.c", '#include "../readers/io/file.h"', "nn/src/base/ must not depend on"),
            ("cluster/util/text.c", '#include "cluster/config/config.h"', "cluster/util/ must not include the higher"),
            (uring, '#include "../core/wire/frame.h"', "rdt/uring/ must not depend on rdt/core/"),
            ("nn/src/model/plan.c", "#include <rdt/rdt.h>", "nn/src/model/ must not depend on rdt/include/"),
            ("nn/src/model/plan.c", "#include <pthread.h>", "<pthread.h> may only be included by"),
            ("nn/src/model/plan.c", "#include <netdb.h>", "<netdb.h>"),
            ("cluster/runtime/host.c", "#include <nn/nn.h>", "must not depend on nn/include/"),
            ("cluster/runtime/host.c", "#include <liburing.h>", "<liburing.h> may only be included by"),
            ("cluster/runtime/host.c", '#include "coordinator/train/coord.h"', "must not depend on coordinator/"),
            ("coordinator/train/coord.c", "#include <pthread.h>", "<pthread.h> may only be included by"),
            ("coordinator/train/coord.c", "#include <time.h>", "is not allowed <time.h>"),
            ("coordinator/train/journal.c", "#include <time.h>", "is not allowed <time.h>"),
            ("coordinator/job/planner.c", "#include <time.h>", "is not allowed <time.h>"),
            ("coordinator/cmd/main.c", "#include <xxhash.h>", "<xxhash.h> may only be included by"),
            ("coordinator/cmd/main.c", "#include <jansson.h>", "<jansson.h> may only be included by"),
            ("coordinator/cmd/main.c", '#include "node/node.h"', "must not depend on node/"),
            ("coordinator/dispatch/region.c", "if (block->op ==\n BLOCK_SEARCH)", "branches on the kind"),
            ("node/matmul/matrix.c", "case BLOCK_INFER:", "branches on the kind"),
            ("cluster/member/worker.c", "#include <unistd.h>", "is not allowed <unistd.h>"),
            ("cluster/member/worker.c", "#include <stdio.h>", "is not allowed <stdio.h>"),
            ("node/main.c", '#include "rdt/core/wire/frame.h"', "must not depend on rdt/core/")):
        texts[file] = with_include(texts.get(file) or (root / file).read_text(), include)
        faults.append((file, message))
    expect_in_files("forbidden includes", root, command, texts, faults)

    with planted(root / "extra/stray.c", SPDX):
        expect_fault("a C file outside every layer", root, command, "belongs to no layer")
    with planted(root / "cluster/extra/stray.c", SPDX):
        expect_fault("a subfolder without a rank", root, command, "not listed in FOLDER_ORDER")
    first, second = root / "cluster/first.h", root / "cluster/second.h"
    with planted(first, '#include "second.h"\n'), planted(second, '#include "first.h"\n'):
        expect_fault("a cycle of headers", root, command, "include cycle")
    hidden = root / "hidden"
    (root / "nn/src").rename(hidden)
    expect_fault("a layer without files", root, command, "nn/src/: no file in this layer")
    hidden.rename(root / "nn/src")
    with tempfile.TemporaryDirectory() as empty:
        expect_fault("an empty tree", empty, [str(root / "tools/layers.py")], "no file in this layer")


def style(root):
    command = ["tools/style.py"]
    if not expect_pass("style", root, command):
        return
    statements = "    f();\n"
    texts, faults = {}, []
    for what, text, message in (
            ("a function of 71 lines", SPDX + "void f(void)\n{\n" + statements * 71 + "}\n",
             "function of 71 lines"),
            ("a file without its licence line", "int x;\n", "the first line is not"),
            ("dead code", SPDX + "#if 0\nint x;\n#endif\n", "#if 0"),
            ("an unfinished word", SPDX + "/* TO" + "DO later */\n", "unfinished work"),
            ("a test that asserts nothing", SPDX + "START_TEST(a__b)\n{\n}\nEND_TEST\n",
             "a test without an assertion")):
        file = f"cluster/{what.replace(' ', '_')}.c"
        texts[file] = text
        faults.append((file, message))
    expect_in_files("style", root, command, texts, faults)
    with planted(root / "cluster/planted.c", SPDX + "void f(void)\n{\n" + statements * 70 + "}\n"):
        expect_pass("a function of 70 lines", root, command)
    with tempfile.TemporaryDirectory() as empty:
        expect_fault("an empty tree", empty, [str(root / "tools/style.py")], "no source file found")


def configuration(root):
    command = ["tests/checks/configuration.py"]
    if not expect_pass("configuration", root, command):
        return
    page = root / "docs/reference/configuration.md"
    text = page.read_text()
    row = next(line for line in text.splitlines(True) if "`cluster.wait_s`" in line)
    for what, planted_row, message in (
            ("a key without its row", "", "cluster.wait_s: is missing"),
            ("a row of no key", row + row.replace("wait_s", "wait_ms"), "no such key"),
            ("another range", row.replace("86400", "864000"), "should be '1 to 86400'"),
            ("another default", row.replace("| 60 |", "| 30 |"), "should be '60'")):
        with planted(page, text.replace(row, planted_row)):
            expect_fault(what, root, command, message)


def linters(root):
    """In an almost empty tree, so that they have little to read."""
    for part in (*PARTS, "python/native", ".ci", "packaging"):
        (root / part).mkdir(parents=True)
    for file in ("tools/check", "tools/lib.sh", ".clang-format", "ruff.toml", "mypy.ini"):
        shutil.copy(SOURCE / file, root / file)
    (root / "cluster/clean.c").write_text(SPDX)
    faulty = "#!/usr/bin/env python3\nimport os\ndef f(x):\n    return x\n"
    (root / "tools/released.py").write_text(faulty)
    (root / "tools/lint-exempt").write_text("tools/released.py\n")
    (root / "tools/unformatted.py").write_text("x  =  1\n")
    (root / "tools/format-exempt").write_text("tools/unformatted.py\n")
    python = os.environ.get("GRADWIRE_PYTHON") or "$GRADWIRE_PYTHON"
    for program, stage, file, text, message in (
            ("clang-format", "format", "cluster/planted.c", SPDX + "int  x ;\n", "clang-format-violations"),
            ("ruff", "ruff", "tests/planted.py", faulty, "imported but unused"),
            ("ruff", "ruff", "tests/planted.py", "x  =  1\n", "would be reformatted"),
            (python, "mypy", "tools/planted", faulty, "missing a type annotation"),
            (python, "mypy", "tools/planted.py", "import numpy\nnumpy.zeros(1).planted\n", 'no attribute "planted"')):
        if shutil.which(program) is None:
            print(f"planted_faults: {program} is not installed, so its stage is not tested")
        elif expect_pass(stage, root, ["tools/check", stage]):
            with planted(root / file, text):
                expect_fault(f"{stage} on {file}", root, ["tools/check", stage], message)


def lint(root):
    """The gate's clang-tidy, in the tree that linters() made."""
    if shutil.which("clang-tidy") is None:
        print("planted_faults: clang-tidy is not installed, so its stage is not tested")
        return
    for file in (".clang-tidy", "CMakePresets.json"):
        shutil.copy(SOURCE / file, root / file)
    (root / "CMakeLists.txt").write_text(
        "cmake_minimum_required(VERSION 3.22)\nproject(small C)\nset(CMAKE_EXPORT_COMPILE_COMMANDS ON)\n"
        "add_library(small cluster/clean.c)\n")
    command = ["tools/check", "lint"]
    if not expect_pass("lint", root, command):
        return
    faults = {
        "#define _MACRO 1": "reserved",
        "struct _Tag { int a; };": "'_Tag' is reserved",
        "union pair { int __member; };": "'__member' is reserved",
        "typedef int _type;": "'_type' is reserved",
        "typedef int callback(int _Parameter);": "parameter '_Parameter'",
        "int __function(void);": "'__function' is reserved",
        "int null(void) { int *p = 0; return *p; }": "core.NullDereference",
        "void *malloc(__SIZE_TYPE__ size); int leak(void) { void *p = malloc(1); return !p; }": "unix.Malloc",
    }
    messages = [rf"clean\.c:{line}:.*{re.escape(message)}" for line, message in enumerate(faults.values(), 1)]
    with planted(root / "cluster/clean.c", "\n".join(faults) + "\n"):
        expect_faults("lint", root, command, messages)
    lint_of_changes(root, command)


def lint_of_changes(root, command):
    """The recorded pass is false on purpose, so the fault in clean.c shows whenever that file is read."""
    for file in ("tools/includers.py", "tools/layers.py", "tools/engine_interface.py", "tools/operation_tables.py",
                 "tools/python_layers.py", ".gitignore"):
        shutil.copy(SOURCE / file, root / file)
    (root / "cluster/clean.c").write_text('#include "outer.h"\nint __function(void);\n')
    (root / "cluster/outer.h").write_text('#include "../lib/inner.h"\n')
    (root / "lib/inner.h").write_text(SPDX)
    git = ["git", "-C", root, "-c", "user.name=test", "-c", "user.email=test@example.org"]
    for words in ("init", "-q"), ("add", "."), ("commit", "-qm", "first"):
        subprocess.run([*git, *words], check=True)
    commit = subprocess.check_output([*git, "rev-parse", "HEAD"], text=True).strip()
    passed, fault = f"lint passed {commit}\n", "'__function' is reserved"
    with planted(root / ".ci/passed", passed):
        expect_pass("lint without changes", root, command)
        with planted(root / "cluster/other.h", SPDX):
            expect_pass("lint of a header that nothing includes", root, command)
        for file in "cluster/clean.c", "lib/inner.h", ".clang-tidy":
            with planted(root / file, (root / file).read_text() + "\n"):
                expect_fault(f"lint after a change of {file}", root, command, fault)
    for line in passed.replace("passed", "failed"), f"lint passed {'0' * 10}\n":
        with planted(root / ".ci/passed", line):
            expect_fault(f"lint with the record {line}", root, command, fault)


def symbols(root, build, compiler):
    """The objects of the real build, and one more that calls what it must not."""
    command = ["tools/symbols.sh", str(build)]
    if not expect_pass("symbols", root, command):
        return
    copy = root / "objects"
    for part in ("rdt", "nn", "cluster", "train", "coordinator", "node"):
        for path in (build / part).rglob("*.c.o"):
            target = copy / path.relative_to(build)
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(path, target)
    command = ["tools/symbols.sh", str(copy)]
    expect_pass("symbols of the copied objects", root, command)

    messages = []

    def evil(where, name, *calls):
        source = root / "evil.c"
        source.write_text("".join(f"int {call}();\n" for call in calls) + "int evil(void);\n"
                          f"int evil(void)\n{{\n    return {'() + '.join(calls)}();\n}}\n")
        subprocess.run([compiler, "-w", "-fno-builtin", "-c", str(source), "-o", str(where / name)], check=True)
        messages.extend(re.escape(f"  {call}, in {name}") for call in calls)

    def home(part, file):
        return next((copy / part).rglob(file)).parent

    core, nn_home = home("rdt", "frame.c.o"), home("nn", "gemm.c.o")
    evil(core, "planted_core.c.o", "socket", "clock_gettime", "printf", "exit", "getrandom",
         "pthread_mutex_lock")
    evil(nn_home, "planted_nn.c.o", "socket", "sendto", "rdt_send", "pthread_create", "rand")
    evil(home("cluster", "host.c.o"), "planted_cluster.c.o", "recvmsg")
    evil(home("cluster", "process.c.o"), "process.c.o", "pthread_create")
    evil(home("coordinator", "coord.c.o"), "coord.c.o", "clock_gettime", "pthread_create")
    evil(home("cluster", "worker.c.o"), "worker.c.o", "fopen")
    evil(home("node", "trainer.c.o"), "trainer.c.o", "fopen")
    expect_faults("forbidden calls", root, command, messages)
    shutil.rmtree(copy / "nn")
    expect_fault("a missing library", root, command, "symbols: nn: no object file")
    with tempfile.TemporaryDirectory() as empty:
        expect_fault("an empty build", root, ["tools/symbols.sh", empty], "rdt/core: no object file")


def options(root, compiler):
    """Warnings fail the build where they should, and assertions live in a release."""
    project = root / "mini"
    project.mkdir()
    (project / "CMakeLists.txt").write_text(
        "cmake_minimum_required(VERSION 3.25)\nproject(mini C)\n"
        f"include({root}/cmake/options.cmake)\nadd_executable(mini mini.c)\n"
        "target_link_libraries(mini PRIVATE gradwire_options)\n")
    build = ["cmake", "--build", "mini/b"]
    (project / "mini.c").write_text(
        "#include <assert.h>\nint main(int argc, char **argv)\n{\n    (void)argv;\n"
        "    assert(argc > 1);\n    return 0;\n}\n")
    configure = ["cmake", "-S", "mini", "-B", "mini/b", f"-DCMAKE_C_COMPILER={compiler}",
                 "-DCMAKE_BUILD_TYPE=Release", "-DGRADWIRE_WERROR=ON"]
    if not expect_pass("options", root, configure) or not expect_pass("options", root, build):
        return
    expect_fault("a false assertion in a release build", root, ["mini/b/mini"], "argc > 1")
    (project / "mini.c").write_text("int main(int argc, char **argv)\n{\n    short n = argc;\n"
                                    "    (void)argv;\n    return n;\n}\n")
    expect_fault("a silent conversion", root, build, "conversion")


def main():
    build, compiler = pathlib.Path(sys.argv[1]).resolve(), sys.argv[2]
    with tempfile.TemporaryDirectory() as temporary:
        root = pathlib.Path(temporary)
        for part in PARTS:
            shutil.copytree(SOURCE / part, root / part, ignore=shutil.ignore_patterns("build*"))
        layers(root)
        python_layers(root)
        style(root)
        configuration(root)
        linters(root / "small")
        lint(root / "small")
        symbols(root, build, compiler)
        options(root, compiler)
    for failure in failures:
        print(failure)
    print(f"planted_faults: {cases} faults planted, {len(failures)} failures")
    return 1 if failures or cases < 40 else 0


if __name__ == "__main__":
    sys.exit(main())
