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
