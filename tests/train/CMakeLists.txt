# SPDX-License-Identifier: MIT
foreach(module leaves rounds)
  gradwire_test(NAME test_${module}
    SOURCES test_${module}.c ${PROJECT_SOURCE_DIR}/tests/coordinator/problem.c
    LIBS coordinator_core train LABELS node threads TIMEOUT 300)
endforeach()
# A sanitizer has an allocator of its own.
if(NOT GRADWIRE_SANITIZE)
  gradwire_test(NAME test_steady
    SOURCES test_steady.c ${PROJECT_SOURCE_DIR}/tests/coordinator/problem.c
    LIBS coordinator_core train LABELS node slow TIMEOUT 120)
  target_link_options(test_steady PRIVATE
    -Wl,--wrap=malloc,--wrap=calloc,--wrap=realloc,--wrap=aligned_alloc)
endif()
