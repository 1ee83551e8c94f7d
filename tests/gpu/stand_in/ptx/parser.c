/* SPDX-License-Identifier: MIT */
#include "parser.h"

#include "../base.h"
#include "decoder.h"
#include "tokens.h"

#include <stdlib.h>
#include <string.h>

enum { SYMBOLS_MAX = 256, SHAPE_LEN_MAX = 3 * OPERANDS_MAX + 1 };

/* A variable, a register, or the numbered registers that %name<count> declares. */
struct symbol {
    struct token name;
    uint32_t count; /* 0 without numbers */
    struct operand operand;
};

struct label {
    struct token name;
    uint32_t target;
};

struct parser {
    struct tokens tokens;
    struct ptx_program *program;
    struct symbol symbols[SYMBOLS_MAX];
    struct label *labels;
    uint32_t symbol_count, label_count;
    char shape[SHAPE_LEN_MAX]; /* of the current instruction */
};

/* ---------- symbols ---------- */

/* Programs are never unloaded.  The list also keeps the constants of symbols that none uses. */
static struct constant {
    uint64_t lanes[LANES];
    struct constant *next;
} * constants;

static struct operand constant_of(uint64_t value)
{
    struct constant *constant = allocate_or_die(1, sizeof *constant);

    for (uint32_t lane = 0; lane < LANES; lane++)
        constant->lanes[lane] = value;
    constant->next = constants;
    constants = constant;
    return (struct operand){.constant = constant->lanes};
}

static void add_symbol(struct parser *p, struct symbol symbol)
{
    if (p->symbol_count == SYMBOLS_MAX)
        token_fail(symbol.name, "too many names");
    p->symbols[p->symbol_count++] = symbol;
}

static void add_registers(struct parser *p, struct token name, uint32_t count, uint8_t bits)
{
    add_symbol(p, (struct symbol){name, count, {.idx = p->program->register_count, .bits = bits}});
    p->program->register_count += count ? count : 1;
}

static void add_special_registers(struct parser *p)
{
    static const char *const names[SPECIAL_REGISTERS] = {"%tid.x", "%ctaid.x", "%ctaid.y",
                                                         "%ctaid.z", "_"};

    for (size_t i = 0; i < SPECIAL_REGISTERS; i++)
        add_registers(p, (struct token){names[i], strlen(names[i])}, 0, 32);
}

/* An inner declaration hides an outer one. */
static struct operand find_symbol(const struct parser *p, struct token name)
{
    struct token stem = name;

    while (stem.len > 0 && strchr("0123456789", stem.start[stem.len - 1]))
        stem.len--;
    const unsigned long number = strtoul(name.start + stem.len, NULL, 10);
    for (uint32_t i = p->symbol_count; i-- > 0;) {
        const struct symbol *symbol = &p->symbols[i];
        struct operand operand = symbol->operand;

        if (symbol->count == 0 && token_equals(symbol->name, name))
            return operand;
        if (stem.len < name.len && number < symbol->count && token_equals(symbol->name, stem)) {
            operand.idx += (uint32_t)number;
            return operand;
        }
    }
    token_fail(name, "an unknown name");
}

/* ---------- declarations ---------- */

struct variable {
    struct token name;
    uint32_t alignment, element_len, len;
};

static struct type parse_type(struct parser *p)
{
    const struct token word = tokens_take(&p->tokens);
    const struct type type = decode_type((struct token){word.start + 1, word.len - 1});

    if (type.bits == 0)
        token_fail(word, "an unknown type");
    return type;
}

static uint32_t parse_alignment(struct parser *p)
{
    return tokens_accept(&p->tokens, ".align") ? (uint32_t)tokens_take_number(&p->tokens) : 0;
}

/* What follows the state space. */
static struct variable parse_variable(struct parser *p)
{
    const uint32_t alignment = parse_alignment(p), len = parse_type(p).bits / 8;
    struct variable variable = {.alignment = alignment ? alignment : len, len, len};

    /* These describe what a parameter points to. */
    if (tokens_accept(&p->tokens, ".ptr")) {
        tokens_accept(&p->tokens, ".global");
        parse_alignment(p);
    }
    variable.name = tokens_take(&p->tokens);
    if (tokens_accept(&p->tokens, "[")) {
        if (tokens_are_at_number(&p->tokens))
            variable.len *= (uint32_t)tokens_take_number(&p->tokens);
        tokens_expect(&p->tokens, "]");
    }
    return variable;
}

/* Appends it to a space that begins at the address `start`, and returns its offset there. */
static uint32_t place_variable(struct parser *p, struct variable variable, uint64_t start,
                               uint32_t *space_len)
{
    const uint32_t offset =
        (*space_len + variable.alignment - 1) / variable.alignment * variable.alignment;

    *space_len = offset + variable.len;
    add_symbol(p, (struct symbol){variable.name, 0, constant_of(start + offset)});
    return offset;
}

static void parse_global(struct parser *p)
{
    struct ptx_program *program = p->program;
    const struct variable variable = parse_variable(p);
    uint32_t offset =
        place_variable(p, variable, (uintptr_t)program->globals, &program->globals_len);

    if (program->globals_len > GLOBALS_LEN_MAX)
        token_fail(variable.name, "too large a table");
    tokens_expect(&p->tokens, "=");
    tokens_expect(&p->tokens, "{");
    do {
        const uint64_t value = tokens_take_number(&p->tokens);

        if (offset == program->globals_len)
            token_fail(variable.name, "too many values");
        memcpy(program->globals + offset, &value, variable.element_len);
        offset += variable.element_len;
    } while (tokens_accept(&p->tokens, ","));
    tokens_expect(&p->tokens, "}");
    tokens_expect(&p->tokens, ";");
}

static void parse_parameters(struct parser *p)
{
    struct ptx_program *program = p->program;

    tokens_expect(&p->tokens, "(");
    do {
        tokens_expect(&p->tokens, ".param");
        const struct variable variable = parse_variable(p);

        if (program->parameter_count == PARAMETERS_MAX)
            token_fail(variable.name, "too many parameters");
        program->parameters[program->parameter_count++] = (struct parameter){
            place_variable(p, variable, PARAM_START, &program->parameters_len), variable.len};
    } while (tokens_accept(&p->tokens, ","));
    tokens_expect(&p->tokens, ")");
}

static void parse_registers(struct parser *p)
{
    const struct type type = parse_type(p);

    do {
        const struct token name = tokens_take(&p->tokens);
        uint32_t count = 0;

        if (tokens_accept(&p->tokens, "<")) {
            count = (uint32_t)tokens_take_number(&p->tokens);
            tokens_expect(&p->tokens, ">");
        }
        add_registers(p, name, count, type.bits);
    } while (tokens_accept(&p->tokens, ","));
}

/* ---------- instructions ---------- */

static void add_to_shape(struct parser *p, char letter)
{
    p->shape[strlen(p->shape)] = letter;
}

static struct operand *parse_value(struct parser *p, struct instruction *in, char letter)
{
    if (in->operand_count == OPERANDS_MAX)
        token_fail(in->mnemonic, "an unknown instruction");
    struct operand *operand = &in->operands[in->operand_count++];

    if (tokens_are_at_number(&p->tokens))
        *operand = constant_of(tokens_take_number(&p->tokens));
    else
        *operand = find_symbol(p, tokens_take(&p->tokens));
    add_to_shape(p, letter);
    return operand;
}

static void parse_operand(struct parser *p, struct instruction *in)
{
    if (tokens_accept(&p->tokens, "[")) {
        struct operand *address = parse_value(p, in, 'a');

        if (tokens_accept(&p->tokens, "+"))
            address->offset = (int32_t)tokens_take_number(&p->tokens);
        tokens_expect(&p->tokens, "]");
    } else if (tokens_accept(&p->tokens, "{")) {
        add_to_shape(p, '{');
        do
            parse_value(p, in, 'v');
        while (tokens_accept(&p->tokens, ","));
        tokens_expect(&p->tokens, "}");
        add_to_shape(p, '}');
    } else {
        parse_value(p, in, 'v');
    }
}

/* `first` has been taken already. */
static void parse_instruction(struct parser *p, struct token first)
{
    struct instruction *in = &p->program->code[p->program->count++];

    in->has_guard = token_is(first, "@");
    if (in->has_guard) {
        in->is_guard_negated = tokens_accept(&p->tokens, "!");
        in->guard = find_symbol(p, tokens_take(&p->tokens));
    }
    in->mnemonic = in->has_guard ? tokens_take(&p->tokens) : first;
    memset(p->shape, 0, sizeof p->shape);
    if (token_is(in->mnemonic, "bra") || token_is(in->mnemonic, "bra.uni")) {
        in->label = tokens_take(&p->tokens);
        add_to_shape(p, 'l');
    } else if (!token_is(p->tokens.current, ";")) {
        do
            parse_operand(p, in);
        while (tokens_accept(&p->tokens, ","));
    }
    decode_instruction(in, p->shape);
}

/* ---------- the module ---------- */

/* What follows an opening brace. */
static void parse_scope(struct parser *p)
{
    const uint32_t outer_symbols = p->symbol_count;

    while (!tokens_accept(&p->tokens, "}")) {
        const struct token first = tokens_take(&p->tokens);

        if (token_is(first, "{")) {
            parse_scope(p);
            continue;
        }
        if (tokens_accept(&p->tokens, ":")) {
            p->labels[p->label_count++] = (struct label){first, p->program->count};
            continue;
        }
        if (token_is(first, ".reg")) {
            parse_registers(p);
        } else if (token_is(first, ".local")) {
            place_variable(p, parse_variable(p), LOCAL_START, &p->program->local_len);
        } else if (token_is(first, ".pragma")) {
            tokens_expect(&p->tokens, "\"");
            tokens_expect(&p->tokens, "nounroll");
            tokens_expect(&p->tokens, "\"");
        } else {
            parse_instruction(p, first);
        }
        tokens_expect(&p->tokens, ";");
    }
    p->symbol_count = outer_symbols;
}

/* Drivers from version 470 on accept this header. */
static void parse_header(struct parser *p)
{
    static const char *const words[] = {".version", "7.0",           ".target",
                                        "sm_80",    ".address_size", "64"};

    for (size_t i = 0; i < sizeof words / sizeof *words; i++)
        tokens_expect(&p->tokens, words[i]);
}

static void parse_module(struct parser *p)
{
    parse_header(p);
    while (!tokens_accept(&p->tokens, ".visible")) {
        if (tokens_accept(&p->tokens, ".global")) {
            parse_global(p);
            continue;
        }
        tokens_expect(&p->tokens, ".extern");
        tokens_expect(&p->tokens, ".shared");
        add_symbol(p, (struct symbol){parse_variable(p).name, 0, constant_of(SHARED_START)});
        tokens_expect(&p->tokens, ";");
    }
    tokens_expect(&p->tokens, ".entry");
    p->program->name = tokens_take(&p->tokens);
    parse_parameters(p);
    while (tokens_accept(&p->tokens, ".maxntid") || tokens_accept(&p->tokens, ".minnctapersm"))
        tokens_take_number(&p->tokens);
    tokens_expect(&p->tokens, "{");
    parse_scope(p);
    if (p->tokens.current.len > 0)
        token_fail(p->tokens.current, "more than one entry");
}

static uint32_t find_label(const struct parser *p, struct token name)
{
    for (uint32_t i = 0; i < p->label_count; i++) {
        if (token_equals(p->labels[i].name, name))
            return p->labels[i].target;
    }
    token_fail(name, "an unknown label");
}

static size_t count_of(char character, const char *text)
{
    size_t count = 0;

    for (; *text; text++)
        count += *text == character;
    return count;
}

void parse_program(struct ptx_program *program)
{
    struct parser p = {.program = program};

    /* An instruction has its place before its semicolon is checked. */
    program->code = allocate_or_die(count_of(';', program->text) + 1, sizeof *program->code);
    p.labels = allocate_or_die(count_of(':', program->text), sizeof *p.labels);
    tokens_init(&p.tokens, program->text);
    add_special_registers(&p);
    parse_module(&p);
    for (struct instruction *in = program->code; in < program->code + program->count; in++) {
        if (in->opcode->flow == FLOW_BRANCH)
            in->target = find_label(&p, in->label);
    }
    free(p.labels);
}
