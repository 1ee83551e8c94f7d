# SPDX-License-Identifier: MIT
if(NOT EXISTS ${PROJECT_SOURCE_DIR}/rdt/core/endpoint/endpoint.c)
  return()
endif()
#
# The driver and what runs on it: real sockets over loopback.

# Once more on epoll, as where io_uring is refused.
function(with_epoll name)
  get_test_property(${name} LABELS labels)
  gradwire_program_test(NAME ${name}_epoll PROGRAM ${name} ENVIRONMENT RDT_BACKEND=epoll
    LABELS ${labels} TIMEOUT ${ARGN})
endfunction()

# They assert on real sleep times, kernel drop counts or short timeouts.
foreach(name sleep shared incast)
  set(labels_${name} serial)
endforeach()
set(sources_pair peers.c)
set(sources_exit peers.c)
set(sources_open filter.c)
foreach(name driver sleep open pair segments crowd shared incast socket server embedded exit poll)
  gradwire_test(NAME test_uring_${name} SOURCES test_${name}.c backend.c ${sources_${name}}
    LIBS rdt::rdt LABELS e2e threads ${labels_${name}} TIMEOUT 120)
  target_compile_definitions(test_uring_${name} PRIVATE _GNU_SOURCE)
  with_epoll(test_uring_${name} 120)
endforeach()
target_link_options(test_uring_server PRIVATE LINKER:--wrap=getaddrinfo)
target_link_options(test_uring_embedded PRIVATE LINKER:--wrap=epoll_ctl)
target_link_options(test_uring_poll PRIVATE LINKER:--wrap=recvmmsg)

# T26 under the other algorithms; what else they owe is shown in tests/rdt.
foreach(cc fixed bbr cubic lan)
  gradwire_program_test(NAME test_uring_crowd_${cc} PROGRAM test_uring_crowd
    ENVIRONMENT RDT_TEST_CC=${cc} LABELS e2e slow long TIMEOUT 120)
endforeach()

set(sources_kernel netns.c peers.c)
set(sources_narrow ${sources_kernel})
foreach(name narrow kernel)
  gradwire_test(NAME test_uring_${name} SOURCES test_${name}.c backend.c ${sources_${name}}
    LIBS rdt::rdt LABELS netns threads)
  target_compile_definitions(test_uring_${name} PRIVATE _GNU_SOURCE)
  with_epoll(test_uring_${name})
endforeach()

gradwire_test(NAME test_uring_tcp SOURCES test_tcp.c backend.c netns.c
  LIBS rdt::rdt LABELS netns threads TIMEOUT 180)
target_compile_definitions(test_uring_tcp PRIVATE _GNU_SOURCE)
with_epoll(test_uring_tcp 180)
set_property(TEST test_uring_tcp_epoll APPEND PROPERTY LABELS long) # it waits for real timeouts

foreach(name port direct)
  gradwire_test(NAME test_uring_${name} SOURCES test_${name}.c backend.c LIBS rdt_inside LABELS e2e)
  target_compile_definitions(test_uring_${name} PRIVATE _GNU_SOURCE)
  with_epoll(test_uring_${name})
endforeach()
gradwire_test(NAME test_uring_sharing SOURCES test_sharing.c backend.c LIBS rdt_inside LABELS e2e threads)
target_compile_definitions(test_uring_sharing PRIVATE _GNU_SOURCE)
with_epoll(test_uring_sharing)
gradwire_test(NAME test_uring_coalesce SOURCES test_coalesce.c LIBS rdt_inside)
gradwire_test(NAME test_uring_buffers SOURCES test_buffers.c LIBS rdt_inside)
foreach(name sender receiver)
  gradwire_test(NAME test_uring_${name} SOURCES test_${name}.c fake_port.c LIBS rdt_inside LABELS e2e)
  target_compile_definitions(test_uring_${name} PRIVATE _GNU_SOURCE)
endforeach()

# These use real sockets, but are as short as unit tests.
gradwire_label(unit test_uring_sender test_uring_receiver)
foreach(name driver open socket poll port direct sharing segments)
  gradwire_label(unit test_uring_${name} test_uring_${name}_epoll)
endforeach()

get_target_property(rdt_driver_sources rdt_uring_objects SOURCES)
if("uring/ring_absent.c" IN_LIST rdt_driver_sources)
  gradwire_test(NAME test_uring_ring_absent SOURCES test_ring_absent.c LIBS rdt::rdt
    LABELS e2e portability)
else()
  # Once more as on a kernel without IORING_ENTER_NO_IOWAIT, where the driver sleeps differently.
  foreach(name driver sleep server)
    set(test test_uring_${name}_older_kernel)
    gradwire_test(NAME ${test} SOURCES test_${name}.c backend.c older_kernel.c
      LIBS rdt::rdt LABELS e2e threads ${labels_${name}} TIMEOUT 120)
    target_compile_definitions(${test} PRIVATE _GNU_SOURCE)
    target_include_directories(${test} SYSTEM PRIVATE ${URING_INCLUDE_DIRS})
    target_link_options(${test} PRIVATE LINKER:--wrap=io_uring_queue_init_params)
  endforeach()
  target_link_options(test_uring_server_older_kernel PRIVATE LINKER:--wrap=getaddrinfo)
  set_property(TEST test_uring_sleep_older_kernel APPEND PROPERTY LABELS long)
endif()

# Runs a program as a container would.
add_executable(without_io_uring without_io_uring.c filter.c)
target_include_directories(without_io_uring PRIVATE ${PROJECT_SOURCE_DIR})
target_compile_definitions(without_io_uring PRIVATE _GNU_SOURCE)
target_link_libraries(without_io_uring PRIVATE gradwire_options)
set_target_properties(without_io_uring PROPERTIES
  RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)

set(here ${CMAKE_CURRENT_SOURCE_DIR})
gradwire_script_test(NAME rdt_readme LABELS checks COMMAND ${here}/readme.py ${PROJECT_SOURCE_DIR})
gradwire_script_test(NAME rdt_programs LABELS e2e TIMEOUT 120
  COMMAND ${here}/programs.py ${PROJECT_BINARY_DIR} Failing Hello Core)
gradwire_script_test(NAME rdt_programs_bench LABELS e2e long TIMEOUT 120
  COMMAND ${here}/programs.py ${PROJECT_BINARY_DIR} Bench)
gradwire_script_test(NAME rdt_programs_timed LABELS e2e serial TIMEOUT 120
  COMMAND ${here}/programs.py ${PROJECT_BINARY_DIR} Timed)
# The benchmark gives each transfer a deadline, and reports one that misses it as failed.
gradwire_script_test(NAME rdt_benchmarks LABELS slow serial TIMEOUT 120
  COMMAND ${here}/benchmarks.py ${PROJECT_BINARY_DIR})
gradwire_script_test(NAME rdt_t49_clocks LABELS netns
  COMMAND ${here}/clocks.py ${PROJECT_BINARY_DIR})
gradwire_script_test(NAME rdt_blocking_programs LABELS e2e musl TIMEOUT 180
  COMMAND ${here}/blocking_programs.py ${PROJECT_BINARY_DIR})

set(tunnel_sources addresses frame greeting keepalive log peer reorder sender sockets stream window)
list(TRANSFORM tunnel_sources REPLACE "(.+)" "${PROJECT_SOURCE_DIR}/rdt/tools/tunnel/\\1.c")
gradwire_test(NAME test_uring_tunnel SOURCES test_tunnel.c ${tunnel_sources} LIBS rdt::rdt)
target_compile_definitions(test_uring_tunnel PRIVATE _GNU_SOURCE)
gradwire_test(NAME test_uring_tunnel_keepalive SOURCES test_tunnel_keepalive.c ${tunnel_sources}
  LIBS rdt::rdt)
target_compile_definitions(test_uring_tunnel_keepalive PRIVATE _GNU_SOURCE)
add_library(names_from_file MODULE names_from_file.c)
target_compile_definitions(names_from_file PRIVATE _GNU_SOURCE)
target_link_libraries(names_from_file PRIVATE ${CMAKE_DL_LIBS})
set_target_properties(names_from_file PROPERTIES C_VISIBILITY_PRESET default
  LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)
gradwire_script_test(NAME rdt_tunnel LABELS e2e TIMEOUT 180
  COMMAND ${here}/tunnel.py ${PROJECT_BINARY_DIR} Quick)
gradwire_script_test(NAME rdt_tunnel_long LABELS e2e long TIMEOUT 480
  COMMAND ${here}/tunnel.py ${PROJECT_BINARY_DIR} Long)

# The gate has shorter tests of the same code.
gradwire_label(long rdt_blocking_programs rdt_programs test_uring_pair test_uring_pair_epoll test_uring_tcp)
