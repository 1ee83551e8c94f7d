# SPDX-License-Identifier: MIT
gradwire_test(NAME test_membership
  SOURCES test_membership.c scene.c ../sim/member.c ../sim/plan.c ../sim/watch.c
  LIBS coordinator_core node_core m LABELS sim)
target_compile_definitions(test_membership PRIVATE _GNU_SOURCE)
