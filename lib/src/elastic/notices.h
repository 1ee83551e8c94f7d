/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_NOTICES_H
#define LIB_ELASTIC_NOTICES_H

/* Tells the user when mode auto gives up or regains exact steps. */

#include "participant.h"

/* Call it after the participant has taken a new view. */
void notices_on_view(struct participant *p);

#endif
