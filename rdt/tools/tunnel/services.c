/* SPDX-License-Identifier: MIT */
#include "services.h"

#include <string.h>

const char *services_add(struct services *s, const char *text)
{
    const char *equals = strchr(text, '=');
    const size_t name_len = equals ? (size_t)(equals - text) : 0;
    char name[SERVICE_NAME_MAX + 1] = "";

    if (!greeting_is_name(text, name_len))
        return "a name has up to 32 letters, digits, '-' and '_'";
    memcpy(name, text, name_len);
    if (greeting_find(&s->named, name) >= 0)
        return "each service needs its own name, as in ssh=22";
    if (s->named.count == SERVICES_MAX)
        return "the option can be given at most 32 times";
    memcpy(s->named.names[s->named.count], name, sizeof name);
    s->texts[s->named.count++] = text;
    return NULL;
}

const char *services_address(const struct services *s, size_t idx)
{
    const char *equals = strchr(s->texts[idx], '=');

    return equals ? equals + 1 : s->texts[idx];
}

bool services_use_stdio(const struct services *s)
{
    for (size_t i = 0; i < s->named.count; i++) {
        if (strcmp(services_address(s, i), "-") == 0)
            return true;
    }
    return false;
}
