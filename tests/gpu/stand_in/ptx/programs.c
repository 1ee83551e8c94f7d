/* SPDX-License-Identifier: MIT */
/* The programs that this process has loaded, and what their warps have executed. */
#include "ptx.h"

#include "../base.h"
#include "parser.h"
#include "tokens.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static struct ptx_program *programs;

struct ptx_program *ptx_load(const char *text)
{
    const size_t len = strlen(text) + 1;
    struct ptx_program *program = programs;

    while (program && strcmp(program->text, text) != 0)
        program = program->next;
    if (program)
        return program;
    program = allocate_or_die(1, sizeof *program);
    program->text = memcpy(allocate_or_die(len, 1), text, len);
    parse_program(program);
    program->next = programs;
    programs = program;
    return program;
}

/* A kind is the first word of a mnemonic, such as fma or mov. */
static void print_profile(const struct ptx_program *program)
{
    enum { KINDS_MAX = 128 };
    struct token kinds[KINDS_MAX];
    uint64_t executions[KINDS_MAX] = {0}, total = 0;
    size_t kind_count = 0;

    for (const struct instruction *in = program->code; in < program->code + program->count; in++) {
        const struct token kind = {in->opcode->pattern, strcspn(in->opcode->pattern, ".")};
        size_t i = 0;

        while (i < kind_count && !token_equals(kinds[i], kind))
            i++;
        if (i == kind_count)
            kinds[kind_count++] = kind;
        executions[i] += in->executions;
        total += in->executions;
    }
    fprintf(stderr, "kernel=%.*s instructions=%" PRIu64, (int)program->name.len,
            program->name.start, total);
    for (size_t i = 0; i < kind_count; i++)
        fprintf(stderr, " %.*s=%" PRIu64, (int)kinds[i].len, kinds[i].start, executions[i]);
    fputc('\n', stderr);
}

__attribute__((destructor)) static void print_profiles(void)
{
    if (!setting("PROFILE", 0))
        return;
    for (const struct ptx_program *program = programs; program; program = program->next)
        print_profile(program);
}
