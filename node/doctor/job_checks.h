/* SPDX-License-Identifier: MIT */
#ifndef NODE_DOCTOR_JOB_CHECKS_H
#define NODE_DOCTOR_JOB_CHECKS_H

#include <node/doctor/checklist.h>
#include <node/doctor/inspector.h>

/* Prepares for the job of a WELCOME as a joining node would, and reports on the job and its data.
 * Prints the description of a federated run.  Slow: it reads the data files. */
void check_job(struct finding list[CHECK_COUNT], const struct inspector *in);

#endif
