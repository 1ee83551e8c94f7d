/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_OPTIONS_H
#define LIB_ELASTIC_OPTIONS_H

/* Checks the arguments of the functions in gradwire/elastic.h.  Each returns 0 or an error, with
 * its text set. */

#include "division.h"

#include <cluster/member/config.h>
#include <cluster/runtime/host.h>
#include <gradwire/elastic.h>

int options_read_model(struct elastic_model *out, const struct gradwire_elastic_options *options);

/* A random number that is not 0, for a process or a run. */
int options_draw_number(uint64_t *out);

/* `host` borrows `key`. */
int options_read_network(struct worker_config *worker, struct host_config *host,
                         uint8_t key[RDT_KEY_BYTES],
                         const struct gradwire_elastic_options *options);

/* Where a pass lies in its run.  The members do not compare or store this.  0: not given. */
struct pass_place {
    uint32_t number;
    uint64_t planned_steps;
};

int options_read_pass(struct pass_settings *out, struct pass_place *place,
                      const struct gradwire_pass *given, enum elastic_mode mode);

/* For a pass that options_read_pass has accepted.  Opens `out` if the pass has costs. */
int options_read_costs(struct division *out, const struct gradwire_pass *given);

#endif
