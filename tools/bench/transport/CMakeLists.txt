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

add_executable(defaults-bench defaults_bench.c stream.c interval.c args.c)
target_compile_definitions(defaults-bench PRIVATE _GNU_SOURCE)
target_link_libraries(defaults-bench PRIVATE rdt::rdt gradwire_options Threads::Threads)

# It links the shared library, so that time_map.py can substitute that of a different build.
if(TARGET rdt_shared)
  add_executable(map-case map_case.c mesh.c)
  target_link_libraries(map-case PRIVATE rdt_shared gradwire_options)
  add_executable(shared-case shared_case.c mesh.c)
  target_link_libraries(shared-case PRIVATE rdt_shared gradwire_options)
  add_dependencies(map-case shared-case)
  set_target_properties(map-case shared-case PROPERTIES
    RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tools)
endif()
