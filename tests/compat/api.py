# SPDX-License-Identifier: MIT
"""Turns the released declarations into a program that builds only if all of them still hold."""
import re

MAY_GROW = {"NN_KINDS", "NN_LOSSES", "RDT_CC_MAX"}
# Functions, structs and fields.  The changelog gives the upgrade step for each of these.
REMOVED = {"all_formats", "legacy_tables"}
MOVED = {"skip_bad"}  # It followed one of those.


def declarations(header):
    """The text of a header without comments and preprocessor lines."""
    text = re.sub(r"/\*.*?\*/|#ifdef __cplusplus.*?#endif", "", header, flags=re.S)
    text = re.sub(r"^#.*|(RDT|GRADWIRE)_API ", "", text, flags=re.M)
    return "".join(line.rstrip() + "\n" for line in text.splitlines() if line.strip())


def require(condition):
    return f'_Static_assert({condition}, "differs from the release");'


def constants(text):
    for body in re.findall(r"^enum \w* ?\{(.*?)\};", text, re.M | re.S):
        yield "enum {" + re.sub(r"\b(?=RDT_|NN_|GRADWIRE_)", "OLD_", body) + "};"
        for name in re.findall(r"\b(?:RDT|NN|GRADWIRE)_\w+", body):
            yield require(f"(int){name} {'>=' if name in MAY_GROW else '=='} (int)OLD_{name}")


def field_names(body):
    """An array of unnamed structs gives the fields of its second element, whose offsets show its size too."""
    unnamed = r"struct \{(.*?)\} (\w+)\[\w+\];"
    for inner, array in re.findall(unnamed, body, re.S):
        yield from (f"{array}[1].{name}" for name in field_names(inner))
    plain = re.sub(rf"{unnamed}|\[\w+\]|\)\(.*?\)", "", body, flags=re.S)  # without array sizes and parameter lists
    yield from re.findall(r"(\w+)[,;]", plain)


def fields(text):
    for name, body in re.findall(r"^struct (\w+) \{(.*?)\};", text, re.M | re.S):
        if name in REMOVED:
            continue
        yield f"extern struct old_{name} {{{body}}} old_{name}; extern struct {name} new_{name};"
        for field in field_names(body):
            if field in REMOVED:
                continue
            if field not in MOVED:
                yield require(f"offsetof(struct {name}, {field}) == offsetof(struct old_{name}, {field})")
            yield require(f"_Generic(&new_{name}.{field}, __typeof__(&old_{name}.{field}): 1, default: 0)")


def functions(text):
    for prototype, name in re.findall(r"^(?!typedef)(\w[^;{(]*?(\w+)\([^;]*;)", text, re.M):
        if name not in REMOVED:
            yield f"void (*use_{name})(void) = (void (*)(void)){name}; {prototype}"
    for name in re.findall(r"^gradwire_operation (\w+);", text, re.M):
        yield (f"int (*use_{name})(struct gradwire_group *, const struct gradwire_args *, "
               f"struct gradwire_request **) = {name};")


def program(text, headers):
    return [*(f"#include <{header}>" for header in headers), *constants(text), *fields(text), *functions(text),
            require("RDT_MESSAGE_MAX == UINT32_MAX"), "int main(void) { return 0; }"]
