# SPDX-License-Identifier: MIT
if(NOT EXISTS ${PROJECT_SOURCE_DIR}/rdt/core/endpoint/endpoint.c)
  return()
endif()
add_executable(linkemu capture.c history.c linkemu.c medium.c place.c predict.c settings.c train.c
  zone.c)
target_compile_definitions(linkemu PRIVATE _GNU_SOURCE)
target_link_libraries(linkemu PRIVATE rdt::rdt gradwire_options)
add_library(netem_record STATIC record/meter.c record/packet.c record/rows.c record/sender.c
  record/session.c)
target_link_libraries(netem_record PRIVATE gradwire_options m)
add_executable(linkrec record/linkrec.c record/udp.c)
target_compile_definitions(linkrec PRIVATE _GNU_SOURCE)
target_link_libraries(linkrec PRIVATE netem_record rdt::rdt gradwire_options)
# The scripts run these, and the user does not.
set_target_properties(linkemu linkrec PROPERTIES
  RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tools)

# install_link(NAME FROM TO): a relative symbolic link, so the installation can have any prefix.
function(install_link name from to)
  cmake_path(ABSOLUTE_PATH from BASE_DIRECTORY ${CMAKE_INSTALL_PREFIX} OUTPUT_VARIABLE folder)
  file(RELATIVE_PATH target ${folder} ${to})
  file(CREATE_LINK ${target} ${CMAKE_CURRENT_BINARY_DIR}/${name} SYMBOLIC)
  install(FILES ${CMAKE_CURRENT_BINARY_DIR}/${name} DESTINATION ${from})
endfunction()

# The installed scripts find linkemu and both programs beside themselves.
set(private ${CMAKE_INSTALL_LIBEXECDIR}/gradwire)
set(full ${CMAKE_INSTALL_FULL_LIBEXECDIR}/gradwire)
install(TARGETS linkemu linkrec RUNTIME DESTINATION ${private})
install(PROGRAMS net compare study DESTINATION ${private})
file(WRITE ${CMAKE_CURRENT_BINARY_DIR}/version "gradwire VERSION ${PROJECT_VERSION}\n")
install(FILES interruption.py kernel.py lateness.py links.py measured.py network.py output.py
  plot.py probe.py processes.py qdiscs.py recording.py study_figure.py study_plan.py study_record.py
  study_report.py study_results.py trace_columns.py trace_copies.py trace_table.py watcher.py
  zones.py profiles ${CMAKE_CURRENT_BINARY_DIR}/version DESTINATION ${private})
install_link(gradwire-net ${CMAKE_INSTALL_BINDIR} ${full}/net)
install_link(gradwire-net-compare ${CMAKE_INSTALL_BINDIR} ${full}/compare)
install_link(gradwire-net-study ${CMAKE_INSTALL_BINDIR} ${full}/study)
foreach(program gradwire-coordinator gradwire-node)
  install_link(${program} ${private} ${CMAKE_INSTALL_FULL_BINDIR}/${program})
endforeach()
