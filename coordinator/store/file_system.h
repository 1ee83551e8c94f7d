/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_FILE_SYSTEM_H
#define COORDINATOR_STORE_FILE_SYSTEM_H

/*
 * Where network shares need different calls than local disks.  Other code must allow for these:
 *
 * - NFS fetches a page before it writes a part of it, so write long runs.
 * - A deleted file keeps a name until it is closed, on SMB its own.  So give temporary files
 *   different names, and close them before removing them.
 * - SMB refuses a rename over an open file, and Linux then deletes that file.  Nor does it rename a
 *   directory that has an open file.
 * - SMB's locks are mandatory, so a lock covers one byte far beyond the end of the file.
 * - SMB has no sockets, symbolic links or modes, and does not open two hard links of one file.
 */

/* As renameat(2) within a directory, for a record that must be replaced atomically, and that others
 * read only briefly.  SMB refuses while they do, so it waits up to a second for them.  A file that
 * a user may keep open needs nn_file_move. */
int file_system_replace(int dir, const char *from, const char *to);

/* As nn_file_settle, before an input is first read.  On SMB it also waits 1.5 s if the file is
 * newer than that: its writer may be on a different machine, and Samba keeps a time that the writer
 * has set, in spite of later edits, until nobody has the file open. */
void file_system_settle_input(const char *path);

enum lock_kind { LOCK_KIND_NONE, LOCK_KIND_SHARED, LOCK_KIND_EXCLUSIVE };

/* Sets this descriptor's lock without waiting.  The lock keeps no process from reading the file.
 * Returns 0 or an errno, which is EWOULDBLOCK if a different descriptor holds it. */
int file_system_lock(int fd, enum lock_kind kind);

/* Likewise, but shares the lock of a named file for a moment, to learn whether it is held. */
int file_system_test_lock(int dir, const char *name);

#endif
