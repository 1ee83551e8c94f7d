/* SPDX-License-Identifier: MIT */
#include "package.h"

#include "../base/buffer.h"

#include <string.h>

#include <expat.h>
#include <zip.h>

enum {
    CHUNK = 1 << 16,
    DEPTH_MAX = 64,
    NAME_BYTES = 32,
    MARKUP_MAX = 1 << 20 /* expat scans an unfinished tag again for every chunk */
};

struct parse {
    struct package *package;
    const char *part;
    xml_visitor *visit;
    void *context;
    XML_Parser parser;
    char names[DEPTH_MAX + 1][NAME_BYTES]; /* of the open elements, from 1 */
    size_t depth;
    size_t silent; /* bytes since the last event */
    struct buffer text;
    int err;
};

int nn_package_open(struct package *package, const struct file_bytes *file, const char *path,
                    struct nn_error *error)
{
    zip_source_t *source = zip_source_buffer_create(file->at, file->len, 0, NULL);

    *package = (struct package){.packed = file->len, .path = path, .error = error};
    if (!source)
        return file_no_memory(error, path);
    package->zip = zip_open_from_source(source, ZIP_RDONLY, NULL);
    if (package->zip)
        return NN_OK;
    zip_source_free(source);
    return file_fail(error, NN_EFORMAT, path,
                     "is a truncated or corrupt workbook or ZIP archive; save it again, or export "
                     "the table as CSV");
}

void nn_package_close(struct package *package)
{
    if (package->zip)
        zip_discard(package->zip);
    package->zip = NULL;
}

bool nn_package_has(const struct package *package, const char *part)
{
    return zip_name_locate(package->zip, part, ZIP_FL_NOCASE) >= 0;
}

static int refuse(const struct parse *parse, const char *problem)
{
    return file_fail(parse->package->error, NN_EFORMAT, parse->package->path,
                     "corrupt workbook: %.100s: %s", parse->part, problem);
}

/* expat may deliver further events after it has been stopped. */
static void end_event(struct parse *parse, int err)
{
    parse->silent = 0;
    parse->err = err;
    if (err)
        XML_StopParser(parse->parser, XML_FALSE);
}

static void on_start(void *context, const char *name, const char **attributes)
{
    struct parse *parse = context;
    const struct xml_tag tag = {nn_xml_local_name(name), parse->names[parse->depth], false,
                                attributes, ""};

    if (parse->err)
        return;
    if (parse->depth == DEPTH_MAX) {
        end_event(parse, refuse(parse, "elements are nested more than 64 deep"));
        return;
    }
    const size_t len = strnlen(tag.name, NAME_BYTES - 1);
    memcpy(parse->names[++parse->depth], tag.name, len);
    parse->names[parse->depth][len] = '\0';
    parse->text.len = 0;
    end_event(parse, parse->visit(parse->context, &tag));
}

static void on_end(void *context, const char *name)
{
    struct parse *parse = context;

    if (parse->err)
        return;
    const struct xml_tag tag = {nn_xml_local_name(name), parse->names[--parse->depth], true, NULL,
                                buffer_text(&parse->text)};
    end_event(parse, parse->visit(parse->context, &tag));
    parse->text.len = 0;
}

static void on_text(void *context, const char *text, int len)
{
    struct parse *parse = context;

    if (parse->err)
        return;
    nn_buffer_add(&parse->text, text, (size_t)len);
    end_event(parse, parse->text.failed
                         ? file_no_memory(parse->package->error, parse->package->path)
                         : NN_OK);
}

/* Entities would escape the limit on size, and ECMA-376 forbids them. */
static void on_doctype(void *context, const char *name, const char *system_id,
                       const char *public_id, int has_subset)
{
    (void)name;
    (void)system_id;
    (void)public_id;
    (void)has_subset;
    end_event(context, refuse(context, "a document type declaration is not allowed"));
}

static int feed(struct parse *parse, zip_file_t *member)
{
    struct package *package = parse->package;

    for (zip_int64_t len = 1; len > 0;) {
        void *chunk = XML_GetBuffer(parse->parser, CHUNK);

        if (!chunk)
            return file_no_memory(package->error, package->path);
        len = zip_fread(member, chunk, CHUNK);
        if (len < 0)
            return refuse(parse, zip_file_strerror(member));
        package->unpacked += (uint64_t)len;
        parse->silent += (size_t)len;
        if (file_check_expansion(package->packed, package->unpacked, package->path, package->error))
            return NN_EFORMAT;
        if (parse->silent > MARKUP_MAX)
            return refuse(parse, "a tag is longer than 1 MiB");
        if (XML_ParseBuffer(parse->parser, (int)len, len == 0) != XML_STATUS_OK) {
            return parse->err ? parse->err
                              : refuse(parse, XML_ErrorString(XML_GetErrorCode(parse->parser)));
        }
    }
    return NN_OK;
}

int nn_package_parse(struct package *package, const char *part, xml_visitor *visit, void *context)
{
    struct parse parse = {.package = package, .part = part, .visit = visit, .context = context};
    zip_file_t *member = zip_fopen(package->zip, part, ZIP_FL_NOCASE);
    int err;

    if (!member)
        return refuse(&parse, zip_strerror(package->zip));
    parse.parser = XML_ParserCreate(NULL);
    if (parse.parser) {
        XML_SetUserData(parse.parser, &parse);
        XML_SetElementHandler(parse.parser, on_start, on_end);
        XML_SetCharacterDataHandler(parse.parser, on_text);
        XML_SetStartDoctypeDeclHandler(parse.parser, on_doctype);
        err = feed(&parse, member);
        XML_ParserFree(parse.parser);
    } else {
        err = file_no_memory(package->error, package->path);
    }
    nn_buffer_close(&parse.text);
    zip_fclose(member);
    return err;
}
