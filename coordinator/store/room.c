/* SPDX-License-Identifier: MIT */
#include <coordinator/store/room.h>

#include <cluster/util/text.h>

#include <sys/stat.h>
#include <sys/statvfs.h>

bool room_for(const char *dir, uint64_t bytes, char *why, size_t cap)
{
    struct statvfs disk;
    double have;

    if (statvfs(dir, &disk) < 0 || disk.f_blocks == 0)
        return true;
    have = (double)disk.f_bavail * (double)disk.f_frsize;
    if ((double)bytes <= have)
        return true;
    text_format(why, cap, "not enough disk space: %.3f MB needed, %.3f MB free",
                (double)bytes * 1e-6, have * 1e-6);
    return false;
}

bool room_replaces(const char *path, const char *input)
{
    struct stat out, in;

    return stat(path, &out) == 0 && stat(input, &in) == 0 && out.st_dev == in.st_dev &&
           out.st_ino == in.st_ino;
}
