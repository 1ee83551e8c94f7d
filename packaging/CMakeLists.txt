# SPDX-License-Identifier: MIT
#
# What an installation holds besides programs and libraries, which have their own install rules.
set(source ${PROJECT_SOURCE_DIR})
set(data ${CMAKE_INSTALL_DATADIR}/gradwire)
find_program(GRADWIRE_AWK awk REQUIRED)
find_program(GRADWIRE_PYTHON3 python3)

# document_program(NAME SUMMARY [INTERPRETER] PROGRAM): completion and a man page, from --help.
function(document_program name summary)
  install(FILES completion.bash RENAME ${name}
    DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions)
  if(CMAKE_CROSSCOMPILING OR NOT ARGV2)
    message(STATUS "No man page for ${name}: it cannot run on this machine")
    return()
  endif()
  set(script ${CMAKE_CURRENT_SOURCE_DIR}/man.awk)
  add_custom_command(OUTPUT ${name}.1
    COMMAND ${CMAKE_COMMAND} -E env COLUMNS=200 ${ARGN} --help > ${name}.help
    COMMAND ${GRADWIRE_AWK} -v name=${name} -v "summary=${summary}" -v version=${PROJECT_VERSION}
      -f ${script} ${name}.help > ${name}.1
    DEPENDS ${ARGN} ${script} VERBATIM)
  add_custom_target(man_${name} ALL DEPENDS ${name}.1)
  install(FILES ${CMAKE_CURRENT_BINARY_DIR}/${name}.1 DESTINATION ${CMAKE_INSTALL_MANDIR}/man1)
endfunction()

document_program(gradwire-coordinator "train neural networks and multiply matrices on a cluster"
  $<TARGET_FILE:coordinator>)
document_program(gradwire-node "compute for a Gradwire cluster" $<TARGET_FILE:node>)
document_program(gradwire-net "run programs on an emulated network"
  ${GRADWIRE_PYTHON3} ${source}/tools/netem/net)
document_program(gradwire-net-compare "check emulated links against their settings"
  ${GRADWIRE_PYTHON3} ${source}/tools/netem/compare)
document_program(gradwire-net-study "measure the effect of a link setting on a training or a command"
  ${GRADWIRE_PYTHON3} ${source}/tools/netem/study)
install(FILES completion.bash RENAME rdt-cat
  DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions)

install(DIRECTORY ${source}/examples DESTINATION ${data} PATTERN __pycache__ EXCLUDE
  REGEX "/examples/containers/(key|work)$" EXCLUDE)
install(FILES ${source}/tools/wireshark/rdt.lua DESTINATION ${data}/wireshark)
set(manual ${CMAKE_CURRENT_BINARY_DIR}/doc)
add_custom_target(manual ALL
  COMMAND ${CMAKE_COMMAND} -E rm -rf ${manual}
  COMMAND ${CMAKE_COMMAND} -D SOURCE=${source} -D OUT=${manual}
    -P ${CMAKE_CURRENT_SOURCE_DIR}/manual.cmake
  VERBATIM)
install(DIRECTORY ${manual}/ DESTINATION ${CMAKE_INSTALL_DATAROOTDIR}/doc/gradwire)
install(FILES gradwire-node.service rdt-tunnel@.service DESTINATION lib/systemd/system)

if(NOT GRADWIRE_CORE) # A package has every feature.
  include(debian/packages.cmake)
endif()
