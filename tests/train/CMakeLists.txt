# SPDX-License-Identifier: MIT
foreach(module leaves rounds update)
  gradwire_test(NAME test_${module}
    SOURCES test_${module}.c problem.c
    LIBS train LABELS node threads TIMEOUT 300)
endforeach()
gradwire_test(NAME test_replica SOURCES test_replica.c problem.c ${PROJECT_SOURCE_DIR}/tests/nn/nets.c
  ${PROJECT_SOURCE_DIR}/tests/nn/reference.c
  LIBS train LABELS node threads TIMEOUT 300)
gradwire_test(NAME test_exchange SOURCES test_exchange.c ranks.c LIBS train LABELS node)
gradwire_test(NAME test_round_rule SOURCES test_round_rule.c LIBS train LABELS node)
gradwire_test(NAME test_many_cores SOURCES test_many_cores.c problem.c LIBS imitated_machine train LABELS node)
gradwire_label(heavy test_replica test_many_cores)
# A sanitizer has an allocator of its own.
if(NOT GRADWIRE_SANITIZE)
  gradwire_test(NAME test_steady
    SOURCES test_steady.c problem.c
    LIBS train LABELS node slow long TIMEOUT 120)
  target_link_options(test_steady PRIVATE
    -Wl,--wrap=malloc,--wrap=calloc,--wrap=realloc,--wrap=aligned_alloc,--wrap=posix_memalign)
endif()
