/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_PTX_TOKENS_H
#define TESTS_GPU_PTX_TOKENS_H

/* Splits PTX without comments into words and single other characters.  Dots belong to a word. */
#include "program.h"

struct tokens {
    struct token current; /* empty at the end of the text */
};

void tokens_init(struct tokens *tokens, const char *text);

struct token tokens_take(struct tokens *tokens);

/* Takes the current token if it is `text`. */
bool tokens_accept(struct tokens *tokens, const char *text);
void tokens_expect(struct tokens *tokens, const char *text);

bool tokens_are_at_number(const struct tokens *tokens);

/* An integer, or the bits of a floating-point constant. */
uint64_t tokens_take_number(struct tokens *tokens);

bool token_is(struct token token, const char *text);
bool token_equals(struct token a, struct token b);

/* Ends the process, and shows the line from this token on. */
_Noreturn void token_fail(struct token token, const char *fault);

#endif
