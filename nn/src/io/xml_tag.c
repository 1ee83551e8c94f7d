/* SPDX-License-Identifier: MIT */
#include "xml_tag.h"

#include <string.h>

const char *nn_xml_local_name(const char *name)
{
    const char *colon = strchr(name, ':');

    return colon ? colon + 1 : name;
}

bool nn_xml_starts(const struct xml_tag *tag, const char *parent, const char *name)
{
    return !tag->is_end && strcmp(tag->name, name) == 0 && strcmp(tag->parent, parent) == 0;
}

bool nn_xml_ends(const struct xml_tag *tag, const char *parent, const char *name)
{
    return tag->is_end && strcmp(tag->name, name) == 0 && strcmp(tag->parent, parent) == 0;
}

const char *nn_xml_attribute(const struct xml_tag *tag, const char *name)
{
    for (const char **at = tag->attributes; at && at[0]; at += 2) {
        if (strcmp(nn_xml_local_name(at[0]), name) == 0)
            return at[1];
    }
    return "";
}
