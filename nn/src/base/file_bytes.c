/* SPDX-License-Identifier: MIT */
#include "file_bytes.h"

#include <stdlib.h>
#include <sys/mman.h>

void file_unload(struct file_bytes *bytes)
{
    if (bytes->mapped && !bytes->borrowed)
        munmap(bytes->at, bytes->len);
    else if (!bytes->mapped)
        free(bytes->at);
    *bytes = (struct file_bytes){.at = NULL};
}
