/* SPDX-License-Identifier: MIT */
/* The function of rdt/link.h that reads files. */
#define _GNU_SOURCE
#include <rdt/link.h>

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Replaces *buffer.  Sets *problem unless errno describes the failure. */
static int read_whole(int fd, char **buffer, size_t *len, const char **problem)
{
    struct stat status;

    if (fstat(fd, &status) < 0)
        return RDT_ESYS;
    if (!S_ISREG(status.st_mode))
        *problem = "not a regular file";
    else if (status.st_size > RDT_LINK_TRACE_MAX)
        *problem = "a trace may have at most 64 MiB";
    if (*problem)
        return RDT_EINVAL;
    const size_t size = (size_t)status.st_size;

    free(*buffer);
    *buffer = malloc(size + 1);
    if (!*buffer)
        return RDT_ENOMEM;
    for (*len = 0; *len < size;) {
        const ssize_t got = read(fd, *buffer + *len, size - *len);

        if (got == 0)
            break;
        if (got > 0)
            *len += (size_t)got;
        else if (errno != EINTR)
            return RDT_ESYS;
    }
    return 0;
}

static int read_file(void *ctx, const char *name, const char **bytes, size_t *len, char *why,
                     size_t why_cap)
{
    char **buffer = ctx;
    const char *problem = NULL;
    const int fd = open(name, O_RDONLY | O_CLOEXEC | O_NONBLOCK); /* a FIFO must not block */
    const int err = fd < 0 ? RDT_ESYS : read_whole(fd, buffer, len, &problem);

    if (err && why)
        snprintf(why, why_cap, "%s: %s", name, problem ? problem : strerror(errno));
    if (fd >= 0)
        close(fd);
    *bytes = *buffer;
    return err;
}

int rdt_link_model_load(struct rdt_link_model **out, struct rdt_link_config *config,
                        const char *text, char *why, size_t why_cap)
{
    char *buffer = NULL;
    const struct rdt_link_files files = {.read = read_file, .ctx = &buffer};
    const int err = rdt_link_model_parse(out, config, text, &files, why, why_cap);

    free(buffer);
    return err;
}
