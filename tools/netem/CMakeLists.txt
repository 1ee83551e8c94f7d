# SPDX-License-Identifier: MIT
if(NOT EXISTS ${PROJECT_SOURCE_DIR}/rdt/core/endpoint/endpoint.c)
  return()
endif()
add_executable(linkemu linkemu.c medium.c place.c settings.c train.c)
target_compile_definitions(linkemu PRIVATE _GNU_SOURCE)
target_link_libraries(linkemu PRIVATE rdt::rdt gradwire_options)
# A tool of ours, not a program of the user's.
set_target_properties(linkemu PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tools)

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
install(TARGETS linkemu RUNTIME DESTINATION ${private})
install(PROGRAMS net compare study DESTINATION ${private})
file(WRITE ${CMAKE_CURRENT_BINARY_DIR}/version "gradwire VERSION ${PROJECT_VERSION}\n")
install(FILES interruption.py kernel.py links.py measured.py network.py output.py probe.py
  processes.py qdiscs.py study_record.py watcher.py profiles
  ${CMAKE_CURRENT_BINARY_DIR}/version DESTINATION ${private})
install_link(gradwire-net ${CMAKE_INSTALL_BINDIR} ${full}/net)
install_link(gradwire-net-compare ${CMAKE_INSTALL_BINDIR} ${full}/compare)
install_link(gradwire-net-study ${CMAKE_INSTALL_BINDIR} ${full}/study)
foreach(program gradwire-coordinator gradwire-node)
  install_link(${program} ${private} ${CMAKE_INSTALL_FULL_BINDIR}/${program})
endforeach()
