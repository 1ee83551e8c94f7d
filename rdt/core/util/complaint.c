/* SPDX-License-Identifier: MIT */
/*
 * See complaint.h.
 */
#include "complaint.h"

#include "digits.h"

#include <string.h>

struct complaint complaint_begin(char *why, size_t why_cap)
{
    struct complaint c;

    c.at = why;
    c.left = why ? why_cap : 0;
    complaint_say(&c, "");
    return c;
}

void complaint_quote(struct complaint *c, const char *text, size_t len)
{
    for (size_t i = 0; i < len && c->left > 1; i++) {
        const unsigned char byte = (unsigned char)text[i];

        *c->at++ = byte < ' ' || byte == 0x7f ? '?' : text[i];
        c->left--;
    }
    if (c->left > 0)
        *c->at = '\0';
}

void complaint_say(struct complaint *c, const char *text)
{
    complaint_quote(c, text, strlen(text));
}

void complaint_number(struct complaint *c, uint64_t value)
{
    char digits[DIGITS_MAX];

    complaint_quote(c, digits, (size_t)(digits_put(digits, value) - digits));
}
