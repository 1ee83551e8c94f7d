/* SPDX-License-Identifier: MIT */
#include "decoder.h"

#include "tokens.h"

#include <string.h>

struct meaning {
    const char *word;
    unsigned value;
};

static const struct meaning spaces[] = {{"global", SPACE_GLOBAL},
                                        {"shared", SPACE_SHARED},
                                        {"local", SPACE_LOCAL},
                                        {"param", SPACE_PARAM},
                                        {0}};

static const struct meaning roundings[] = {
    {"rni", TO_NEAREST}, {"rzi", TO_ZERO}, {"rmi", DOWNWARDS}, {"rpi", UPWARDS}, {0}};

static const struct meaning comparisons[] = {{"eq", IS_EQUAL},
                                             {"ne", IS_LESS | IS_GREATER},
                                             {"lt", IS_LESS},
                                             {"le", IS_LESS | IS_EQUAL},
                                             {"gt", IS_GREATER},
                                             {"ge", IS_GREATER | IS_EQUAL},
                                             {"equ", IS_UNORDERED | IS_EQUAL},
                                             {"neu", IS_UNORDERED | IS_LESS | IS_GREATER},
                                             {"ltu", IS_UNORDERED | IS_LESS},
                                             {"leu", IS_UNORDERED | IS_LESS | IS_EQUAL},
                                             {"gtu", IS_UNORDERED | IS_GREATER},
                                             {"geu", IS_UNORDERED | IS_GREATER | IS_EQUAL},
                                             {"num", IS_LESS | IS_EQUAL | IS_GREATER},
                                             {"nan", IS_UNORDERED},
                                             {0}};

struct type decode_type(struct token name)
{
    static const struct meaning widths[] = {{"8", 8}, {"16", 16}, {"32", 32}, {"64", 64}, {0}};

    if (token_is(name, "pred"))
        return (struct type){'p', 1};
    if (name.len == 0 || !strchr("bsuf", *name.start) || token_is(name, "f16"))
        return (struct type){0};
    for (const struct meaning *width = widths; width->word; width++) {
        if (token_is((struct token){name.start + 1, name.len - 1}, width->word))
            return (struct type){*name.start, (uint8_t)width->value};
    }
    return (struct type){0};
}

/* The first of the words that dots separate, and the rest. */
static struct token first_word(struct token words)
{
    const char *dot = memchr(words.start, '.', words.len);

    return (struct token){words.start, dot ? (size_t)(dot - words.start) : words.len};
}

static struct token later_words(struct token words)
{
    const size_t word_len = first_word(words).len, skipped = word_len + (word_len < words.len);

    return (struct token){words.start + skipped, words.len - skipped};
}

/* The list's last entry if the word is not in it. */
static const struct meaning *look_up(const struct meaning *list, struct token word)
{
    while (list->word && !token_is(word, list->word))
        list++;
    return list;
}

static bool is_type_of(struct token wanted, struct type type)
{
    const char *kinds = token_is(wanted, "INT")     ? "su"
                        : token_is(wanted, "BITS")  ? "b"
                        : token_is(wanted, "FLOAT") ? "f"
                        : token_is(wanted, "ANY")   ? "subf"
                                                    : "";

    return strchr(kinds, type.kind);
}

static bool match_word(struct instruction *in, struct token wanted, struct token word)
{
    const struct type type = decode_type(word);

    if (type.bits > 0 && (token_equals(wanted, word) || is_type_of(wanted, type))) {
        *(in->type.bits == 0 ? &in->type : &in->source_type) = type;
        return true;
    }
    if (token_is(wanted, "FTZ")) {
        in->flushes = token_is(word, "ftz");
        return in->flushes;
    }
    if (token_is(wanted, "SPACE")) {
        in->space = (enum space)look_up(spaces, word)->value;
        return in->space != SPACE_GENERIC;
    }
    if (token_is(wanted, "ROUNDING")) {
        in->rounding = (enum rounding)look_up(roundings, word)->value;
        return look_up(roundings, word)->word;
    }
    if (token_is(wanted, "COMPARISON")) {
        in->comparison = look_up(comparisons, word)->value;
        return in->comparison != 0;
    }
    return token_equals(wanted, word);
}

static bool match_pattern(struct instruction *in, const char *pattern)
{
    struct token words = in->mnemonic;

    for (struct token rest = {pattern, strlen(pattern)}; rest.len > 0; rest = later_words(rest)) {
        const struct token wanted = first_word(rest);

        if (match_word(in, wanted, first_word(words)))
            words = later_words(words);
        else if (!token_is(wanted, "FTZ") && !token_is(wanted, "SPACE"))
            return false;
    }
    return words.len == 0;
}

void decode_instruction(struct instruction *in, const char *shape)
{
    static const struct opcode *const tables[] = {
        control_opcodes, integer_opcodes, float_opcodes, memory_opcodes,
        copy_opcodes,    matrix_opcodes,  NULL};

    for (size_t i = 0; tables[i]; i++) {
        for (const struct opcode *opcode = tables[i]; opcode->pattern; opcode++) {
            if (*opcode->pattern != *in->mnemonic.start || strcmp(opcode->shape, shape) != 0)
                continue;
            struct instruction decoded = *in;

            if (match_pattern(&decoded, opcode->pattern)) {
                *in = decoded;
                in->opcode = opcode;
                return;
            }
        }
    }
    token_fail(in->mnemonic, "an unknown instruction");
}
