# SPDX-License-Identifier: MIT
add_executable(sim_elastic sim.c script.c ../sim/member.c ../sim/plan.c ../sim/watch.c)
target_compile_definitions(sim_elastic PRIVATE _GNU_SOURCE)
target_link_libraries(sim_elastic PRIVATE gradwire_objects coordinator_core gradwire_options m)
set_target_properties(sim_elastic PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)
set(seeds 100)
if(GRADWIRE_SANITIZE)
  set(seeds 12)
endif()
gradwire_script_test(NAME sim_elastic COMMAND sim_elastic 1 ${seeds} LABELS sim TIMEOUT 300)
if(NOT CMAKE_CROSSCOMPILING)
  gradwire_script_test(NAME e2e_elastic_operate LABELS lib e2e threads TIMEOUT 180
    COMMAND python3 tests/elastic/operate.py ${PROJECT_BINARY_DIR})
endif()
