# SPDX-License-Identifier: MIT
#
# A program that links these objects takes its threads from them, instead of from the library cluster.
add_library(imitated_machine OBJECT imitated_machine.c imitated_pool.c)
target_include_directories(imitated_machine PUBLIC ${PROJECT_SOURCE_DIR})
target_compile_definitions(imitated_machine PRIVATE _GNU_SOURCE)
target_link_libraries(imitated_machine PRIVATE gradwire_options PUBLIC m)
