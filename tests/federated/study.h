/* SPDX-License-Identifier: MIT */
#ifndef TESTS_FEDERATED_STUDY_H
#define TESTS_FEDERATED_STUDY_H

/* A small federated problem for the simulator and the fuzzer: tables in memory files, each of a
 * different size and without one of the classes. */

#include <coordinator/federated/federation.h>
#include <node/node.h>

enum { STUDY_SITES = 6, STUDY_INPUTS = 2, STUDY_PARAMETERS = 9, STUDY_BATCH = 8, STUDY_ROUNDS = 4 };

static const double study_lr = 0.25;

/* Plain sums with every node.  The caller frees the schema. */
struct federation_config study_config(uint32_t nodes);

/* They outlive the node, like its files.  The caller may change the rules and the group. */
struct offers *study_offers(uint32_t idx);

/* Opens the node "nIDX", which evaluates on its training samples. */
struct worker *study_node(uint32_t idx, uint64_t instance, struct rdt_addr coordinator);

struct nn_dataset *study_samples(uint32_t idx, const struct nn_schema *schema);

#endif
