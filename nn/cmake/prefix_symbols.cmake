# SPDX-License-Identifier: MIT
#
# cmake -DARCHIVE=libnn.a -DNM=nm -DOBJCOPY=objcopy -P prefix_symbols.cmake
#
# Renames what the archive defines without the prefix nn_, so that `split` becomes
# `nn_internal_split`.  A program can then have functions of those names.
execute_process(COMMAND ${NM} --extern-only --defined-only --portability ${ARCHIVE}
  OUTPUT_VARIABLE listing COMMAND_ERROR_IS_FATAL ANY)

# A symbol's line is "name type value size".  Names that begin with _ are the compiler's, which
# other objects may share.  Only the address sanitizer derives its own from ours.
string(REGEX MATCHALL "\n(__odr_asan[._])?[A-Za-z][A-Za-z0-9_]* [A-Za-z] " names "${listing}")
list(TRANSFORM names REPLACE "\n([^ ]+) . " "\\1")
list(FILTER names EXCLUDE REGEX "^nn_")
list(REMOVE_DUPLICATES names)
list(TRANSFORM names REPLACE ".+" "\\0 nn_internal_\\0\n")
list(JOIN names "" renames)
file(WRITE ${ARCHIVE}.renames "${renames}")
execute_process(COMMAND ${OBJCOPY} --redefine-syms=${ARCHIVE}.renames ${ARCHIVE}
  COMMAND_ERROR_IS_FATAL ANY)
