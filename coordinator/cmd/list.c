/* SPDX-License-Identifier: MIT */
#include <coordinator/cmd/command.h>

extern const struct command init_command, train_command, resume_command, launch_command,
    group_command, eval_command, predict_command, plan_command, verify_command, hash_command,
    matmul_command, nearest_command, serve_command, status_command, top_command, stop_command,
    drain_command, report_command, keygen_command, describe_command, explain_command;

const struct command *const command_list[] = {&init_command,     &train_command,
                                              &resume_command,   &launch_command,
                                              &group_command,    &eval_command,
                                              &predict_command,  &plan_command,
                                              &describe_command, &verify_command,
                                              &hash_command,     &matmul_command,
                                              &nearest_command,  &serve_command,
                                              &status_command,   &top_command,
                                              &explain_command,  &stop_command,
                                              &drain_command,    &report_command,
                                              &keygen_command,   NULL};
