/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_PTX_PROGRAM_H
#define TESTS_GPU_PTX_PROGRAM_H

/* A kernel after decoding. */
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { LANES = 32, OPERANDS_MAX = 14, PARAMETERS_MAX = 4, GLOBALS_LEN_MAX = 4096 };

/* A piece of the module's text. */
struct token {
    const char *start;
    size_t len;
};

struct type {
    char kind; /* 'b', 's', 'u', 'f', or 'p' for a predicate */
    uint8_t bits;
};

enum space { SPACE_GENERIC, SPACE_GLOBAL, SPACE_SHARED, SPACE_LOCAL, SPACE_PARAM };

/* The first address of each space but the global one.  They differ, so that an address is invalid
 * in any other space. */
enum { SHARED_START = 1 << 10, LOCAL_START = 1 << 20, PARAM_START = 2 << 20 };

/* A comparison is the set of relations for which it is true. */
enum relation { IS_LESS = 1, IS_EQUAL = 2, IS_GREATER = 4, IS_UNORDERED = 8 };

enum rounding { TO_NEAREST, TO_ZERO, DOWNWARDS, UPWARDS };

/* The first registers of every program. */
enum { REGISTER_TID, REGISTER_CTAID, REGISTER_SINK = REGISTER_CTAID + 3, SPECIAL_REGISTERS };

/* A register or a constant.  In an address, an offset is added to it. */
struct operand {
    const uint64_t *constant; /* (LANES), or NULL for a register */
    uint32_t idx;             /* of the register */
    uint8_t bits;             /* of the register */
    int32_t offset;
};

/* What an instruction means for the threads of its warp. */
enum flow {
    FLOW_NEXT,
    FLOW_TOGETHER, /* all of them must execute it at once */
    FLOW_BARRIER,  /* as must all other warps */
    FLOW_BRANCH,
    FLOW_EXIT
};

struct warp;
struct instruction;

/*
 * One form of an instruction.  A table of them ends with an empty one.
 *
 * `pattern` is the mnemonic, in which these words stand for several:
 *   INT, BITS, FLOAT   a type of that kind, where INT has both signs.  ANY is all three
 *   COMPARISON         such as lt or geu
 *   ROUNDING           to an integer, such as rzi
 *   FTZ, SPACE         ftz or a state space, which may also be absent
 * `shape` has a letter for each operand: v for a value, a for an address, and l for a label.  It
 * also has the braces of vectors.
 */
struct opcode {
    const char *pattern, *shape;
    void (*execute)(struct warp *warp, const struct instruction *in);
    enum flow flow;
};

extern const struct opcode control_opcodes[], integer_opcodes[], float_opcodes[], memory_opcodes[],
    copy_opcodes[], matrix_opcodes[];

struct instruction {
    const struct opcode *opcode;
    struct type type, source_type; /* the first and the second in its mnemonic */
    enum space space;
    enum rounding rounding;
    unsigned comparison;
    bool flushes, has_guard, is_guard_negated;
    struct operand guard;
    uint32_t target; /* of a branch */
    uint32_t operand_count;
    struct operand operands[OPERANDS_MAX]; /* with each element of a vector */
    struct token mnemonic, label;
    uint64_t executions; /* by a warp */
};

struct parameter {
    uint32_t offset, len;
};

struct ptx_program {
    char *text;
    struct token name;
    struct instruction *code; /* (count) */
    uint32_t count, register_count, parameter_count;
    struct parameter parameters[PARAMETERS_MAX];
    uint32_t parameters_len, local_len, globals_len;
    _Alignas(16) char globals[GLOBALS_LEN_MAX]; /* the module's constant tables */
    struct ptx_program *next;
};

#endif
