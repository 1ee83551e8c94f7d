/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_PTX_DECODER_H
#define TESTS_GPU_PTX_DECODER_H

/* Finds the meaning of a mnemonic in the tables of opcodes. */
#include "program.h"

/* `name` has no dot.  If it is no type, the result has no bits. */
struct type decode_type(struct token name);

/* Sets the opcode and the modifiers from in->mnemonic, or ends the process. */
void decode_instruction(struct instruction *in, const char *shape);

#endif
