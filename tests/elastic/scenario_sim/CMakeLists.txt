# SPDX-License-Identifier: MIT
add_library(scenario_parser STATIC scenario.c)
target_compile_definitions(scenario_parser PRIVATE _GNU_SOURCE)
target_link_libraries(scenario_parser PUBLIC cluster PRIVATE gradwire_options m)

list(TRANSFORM world_sources PREPEND ../)
add_executable(sim_scenarios main.c blank_kernels.c cache.c fixed.c observer.c simulation.c verdict.c ${world_sources})
target_compile_definitions(sim_scenarios PRIVATE _GNU_SOURCE WORLD_MEMBERS=16
  SCENARIO_FILES="${PROJECT_SOURCE_DIR}/tests/elastic/scenarios/*.txt")
target_link_libraries(sim_scenarios PRIVATE scenario_parser gradwire_objects coordinator_core gradwire_options m)
target_link_options(sim_scenarios PRIVATE LINKER:--wrap=rotated_encode,--wrap=rotated_decode
  LINKER:--wrap=codec_encode,--wrap=codec_decode,--wrap=equalize,--wrap=outliers_measure)
set_target_properties(sim_scenarios PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)

if(NOT CMAKE_CROSSCOMPILING)
  gradwire_script_test(NAME sim_scenarios_self LABELS sim long TIMEOUT 300
    COMMAND python3 tests/elastic/scenario_sim/test_simulator.py $<TARGET_FILE:sim_scenarios>)
endif()
set(shards 4)
gradwire_script_test(NAME sim_expectations LABELS sim slow TIMEOUT 300
  COMMAND sim_scenarios --shards ${shards} --shard 1 --default-only)
foreach(shard RANGE 1 ${shards})
  set(command sim_scenarios --shards ${shards} --shard ${shard})
  gradwire_script_test(NAME sim_scenarios_${shard} COMMAND ${command} LABELS sim slow long TIMEOUT 300)
  gradwire_script_test(NAME sim_thresholds_${shard} COMMAND ${command} --thresholds LABELS sim slow long TIMEOUT 300)
endforeach()
gradwire_script_test(NAME sim_scenarios_long COMMAND sim_scenarios --long LABELS sim slow long TIMEOUT 600)
