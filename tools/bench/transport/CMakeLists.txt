# SPDX-License-Identifier: MIT
if(NOT EXISTS ${PROJECT_SOURCE_DIR}/rdt/core/endpoint/endpoint.c)
  return()
endif()
#
# The peers are built by `run`: they need packages that nothing else does.
find_package(Threads REQUIRED)
add_executable(rdt-bench rdt_bench.c bulk.c crew.c ping.c both.c idle.c host.c args.c)
target_compile_definitions(rdt-bench PRIVATE _GNU_SOURCE)
target_link_libraries(rdt-bench PRIVATE rdt::rdt gradwire_options Threads::Threads)

# Built by embedding.py.
find_library(ENET enet)
if(ENET)
  add_executable(rdt_tick EXCLUDE_FROM_ALL tick.c)
  target_compile_definitions(rdt_tick PRIVATE _GNU_SOURCE)
  target_link_libraries(rdt_tick PRIVATE rdt::rdt gradwire_options ${ENET})
  set_target_properties(rdt_tick PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)
endif()
