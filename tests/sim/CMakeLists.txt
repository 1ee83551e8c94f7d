# SPDX-License-Identifier: MIT
#
# The cluster simulator: one program; 2000 seeds and the ones that failed once are a test.
add_executable(sim main.c world.c faults.c network.c member.c watch.c problem.c plan.c restart.c sweep.c verdict.c
  machine.c oracle.c oracle_segments.c card.c card_scenarios.c scale.c churn.c joins.c scenario.c scenarios.c slow_coordinator.c small_models.c zones.c ${PROJECT_SOURCE_DIR}/rdt/core/util/timers.c)
target_include_directories(sim PRIVATE ${PROJECT_SOURCE_DIR})
target_compile_definitions(sim PRIVATE _GNU_SOURCE)
target_link_libraries(sim PRIVATE coordinator_core node_core cluster nn rdt fingerprint_once
  gradwire_options)
target_link_options(sim PRIVATE LINKER:--wrap=replica_report,--wrap=replica_consider_device
  LINKER:--wrap=replica_rehearse,--wrap=replica_steps_at_once,--wrap=replica_train)
set_target_properties(sim PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)

set(GRADWIRE_SIM_SEEDS 2000 CACHE STRING "Seeds of the simulator that ctest runs")
math(EXPR first_seeds "(${GRADWIRE_SIM_SEEDS} + 9) / 10")
gradwire_script_test(NAME sim
  COMMAND sim --seeds ${first_seeds} --jobs 1 --seeds-file ${CMAKE_CURRENT_SOURCE_DIR}/seeds.txt
  LABELS sim quick TIMEOUT 600)
math(EXPR next_seed "${first_seeds} + 1")
math(EXPR other_seeds "${GRADWIRE_SIM_SEEDS} - ${first_seeds}")
gradwire_script_test(NAME sim_seeds COMMAND sim --seeds ${other_seeds} --from ${next_seed} LABELS sim long TIMEOUT 600)
set_tests_properties(sim_seeds PROPERTIES PROCESSORS 4 COST 200) # it takes two processors, and long
gradwire_script_test(NAME sim_strategies COMMAND sim --seeds 200 --from 1000000000 --jobs 1
  LABELS sim TIMEOUT 300)
gradwire_script_test(NAME sim_varying_links COMMAND sim --seeds 40 --from 2000000000 --jobs 1
  LABELS sim TIMEOUT 300)
# A sanitizer looks at memory, not at how late a run is over: the beginning is enough for it.
set(sweep 300)
set(nodes 1024)
if(GRADWIRE_SANITIZE)
  set(sweep 12)
  set(nodes 16)
endif()
gradwire_script_test(NAME sim_sweep COMMAND sim --sweep ${sweep} LABELS sim long TIMEOUT 600)
gradwire_script_test(NAME sim_scenarios COMMAND sim --scenarios LABELS sim long TIMEOUT 120)
gradwire_script_test(NAME sim_joins COMMAND sim --joins LABELS sim TIMEOUT 300)
gradwire_script_test(NAME sim_cards COMMAND sim --cards LABELS sim TIMEOUT 300)
gradwire_script_test(NAME sim_zones COMMAND sim --zones LABELS sim TIMEOUT 300)
gradwire_script_test(NAME sim_small_models COMMAND sim --small-models LABELS sim long TIMEOUT 300)
gradwire_script_test(NAME sim_scale COMMAND sim --scale ${nodes} LABELS sim long TIMEOUT 300)
