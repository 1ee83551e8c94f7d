# SPDX-License-Identifier: MIT
#
# The checks of the tree are tests like any other; planted_faults.py proves that each of
# them can fail.
set(tools ${PROJECT_SOURCE_DIR}/tools)
gradwire_script_test(NAME check_layers LABELS checks COMMAND ${tools}/layers.py)
gradwire_script_test(NAME check_style LABELS checks COMMAND ${tools}/style.py)
gradwire_script_test(NAME check_symbols LABELS checks COMMAND ${tools}/symbols.sh ${PROJECT_BINARY_DIR})
gradwire_script_test(NAME check_cases LABELS checks quick
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/cases.py ${PROJECT_BINARY_DIR})
gradwire_script_test(NAME check_configuration LABELS checks quick
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/configuration.py)
gradwire_script_test(NAME check_readme LABELS checks
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/readme.py ${PROJECT_BINARY_DIR})
gradwire_script_test(NAME check_cli_reference LABELS checks quick COMMAND ${tools}/cli_reference.py --check)
gradwire_script_test(NAME check_call_catalog LABELS checks quick COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/call_catalog.py)
gradwire_script_test(NAME check_scoreboard LABELS checks quick COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/scoreboard.py)
if(TARGET map-case AND NOT GRADWIRE_SANITIZE) # it preloads libraries, which a sanitizer refuses
  gradwire_script_test(NAME check_time_map LABELS checks slow long
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/time_map.py ${PROJECT_BINARY_DIR})
endif()
gradwire_script_test(NAME check_links LABELS checks quick COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/links.py)
gradwire_script_test(NAME check_bench_setup LABELS checks
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/bench_setup.py)
gradwire_script_test(NAME check_planted_faults TIMEOUT 300 LABELS checks long
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/planted_faults.py ${PROJECT_BINARY_DIR}
    ${CMAKE_C_COMPILER})
gradwire_script_test(NAME check_uv_settings LABELS checks
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/uv_settings.py)
gradwire_script_test(NAME check_verdict LABELS checks long COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/verdict)
gradwire_script_test(NAME check_supervise LABELS checks long
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/supervise.py ${PROJECT_BINARY_DIR})
gradwire_script_test(NAME check_full_suite LABELS checks long
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/full-suite ${PROJECT_BINARY_DIR})
gradwire_script_test(NAME check_divided_cases LABELS checks long COMMAND python3 tests/checks/divided_cases.py)
gradwire_script_test(NAME check_shared_build LABELS checks long COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/shared-build)
gradwire_script_test(NAME check_usage LABELS checks quick COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/usage)
gradwire_script_test(NAME check_cycles_tool LABELS checks long
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/cycles_tool.py)
gradwire_script_test(NAME check_cycles LABELS checks
  COMMAND ${tools}/cycles.py ${PROJECT_BINARY_DIR} cluster coordinator lib node train blocks)
if(NOT GRADWIRE_SANITIZE)
  gradwire_script_test(NAME check_passes LABELS checks quick
    COMMAND python3 tests/checks/selection.py ${PROJECT_BINARY_DIR})
endif()
if(GRADWIRE_SANITIZE MATCHES "address")
  gradwire_test(NAME test_leak_check SOURCES test_leak_check.c)
endif()
