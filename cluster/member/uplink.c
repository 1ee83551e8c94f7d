/* SPDX-License-Identifier: MIT */
#include <cluster/member/uplink.h>

struct action *uplink_send(struct uplink *uplink, struct message head)
{
    head.run_id = uplink->run_id;
    head.view = uplink->view;
    return actions_send(uplink->out, uplink->conn, head);
}

void uplink_compute(struct uplink *uplink, struct job *job)
{
    uplink->jobs++;
    actions_add(uplink->out, ACT_COMPUTE)->job = job;
}
