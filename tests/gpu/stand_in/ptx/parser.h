/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_PTX_PARSER_H
#define TESTS_GPU_PTX_PARSER_H

/* Reads the declarations and statements of a module. */
#include "program.h"

/* Fills in a zeroed program from its `text`, or ends the process. */
void parse_program(struct ptx_program *program);

#endif
