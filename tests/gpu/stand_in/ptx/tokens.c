/* SPDX-License-Identifier: MIT */
#include "tokens.h"

#include "../base.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

static bool is_in_word(char character)
{
    return isalnum((unsigned char)character) || (character && strchr("_$%.", character));
}

void tokens_init(struct tokens *tokens, const char *text)
{
    size_t len = 0;

    while (isspace((unsigned char)*text))
        text++;
    while (is_in_word(text[len]))
        len++;
    tokens->current = (struct token){text, len == 0 && *text ? 1 : len};
}

struct token tokens_take(struct tokens *tokens)
{
    const struct token token = tokens->current;

    if (token.len == 0)
        die("the PTX ends too early");
    tokens_init(tokens, token.start + token.len);
    return token;
}

bool tokens_accept(struct tokens *tokens, const char *text)
{
    if (!token_is(tokens->current, text))
        return false;
    tokens_take(tokens);
    return true;
}

void tokens_expect(struct tokens *tokens, const char *text)
{
    if (!tokens_accept(tokens, text))
        token_fail(tokens->current, "unknown syntax");
}

bool tokens_are_at_number(const struct tokens *tokens)
{
    return isdigit((unsigned char)*tokens->current.start) || token_is(tokens->current, "-");
}

uint64_t tokens_take_number(struct tokens *tokens)
{
    const bool is_negative = tokens_accept(tokens, "-");
    const struct token token = tokens_take(tokens);
    const bool is_float = token.start[0] == '0' && (token.start[1] == 'f' || token.start[1] == 'd');
    char *end;
    const uint64_t value =
        is_float ? strtoull(token.start + 2, &end, 16) : strtoull(token.start, &end, 0);

    if (end + (*end == 'U') != token.start + token.len || (is_float && is_negative))
        token_fail(token, "an unknown form of number");
    return is_negative ? -value : value;
}

bool token_is(struct token token, const char *text)
{
    return token_equals(token, (struct token){text, strlen(text)});
}

bool token_equals(struct token a, struct token b)
{
    return a.len == b.len && memcmp(a.start, b.start, a.len) == 0;
}

void token_fail(struct token token, const char *fault)
{
    die("the PTX has %s: %.*s", fault, (int)strcspn(token.start, "\n"), token.start);
}
