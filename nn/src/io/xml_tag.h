/* SPDX-License-Identifier: MIT */
#ifndef NN_XML_TAG_H
#define NN_XML_TAG_H

#include <stdbool.h>

/* A start tag or an end tag.  Names have no namespace prefix. */
struct xml_tag {
    const char *name, *parent;
    bool is_end;
    const char **attributes; /* of a start tag */
    const char *text;        /* UTF-8: of an end tag, what stands since the tag before it */
};

/* The part of a name after its namespace prefix. */
const char *nn_xml_local_name(const char *name);

bool nn_xml_starts(const struct xml_tag *tag, const char *parent, const char *name);
bool nn_xml_ends(const struct xml_tag *tag, const char *parent, const char *name);

/* "" if it is absent. */
const char *nn_xml_attribute(const struct xml_tag *tag, const char *name);

#endif
