# SPDX-License-Identifier: MIT
#
# libgradwire, the public C library.  It contains rdt and exports only gradwire_*.
include(CMakePackageConfigHelpers)

# Tests link these objects to run a member in virtual time.
add_library(gradwire_objects OBJECT src/access.c src/address.c src/api.c src/bootstrap.c src/call.c
  src/error.c src/compression.c src/group.c src/links.c src/mailbox.c src/member.c src/mux.c src/port.c
  src/polling.c src/posts.c
  src/request.c src/sequencer.c src/stages.c src/subgroup.c
  src/assembly.c src/receipts.c src/sockets.c src/stripes.c src/timeouts.c src/topology.c
  src/balance.c src/growth.c src/load.c src/paths.c src/shares.c src/standby.c src/stripe.c
  src/files/files.c src/matrix/service_api.c src/matrix/service_arrays.c src/matrix/service_buffers.c
  src/matrix/service_calls.c src/matrix/service_future.c src/matrix/service_link.c src/matrix/service_reply.c)
set(elastic_sources api.c block.c buckets.c comparison.c contribution.c cost_fit.c costs.c delta_guard.c division.c
  entry.c exchange.c forecast.c group_job.c handover.c link_rate.c local_steps.c loss_check.c
  loss_watch.c merge_rule.c options.c outliers.c overlap.c own_data.c pacing.c notices.c participant.c paths.c probe.c progress.c recovery.c rehearsal.c repeats.c reports.c
  pass_ends.c result.c rounds.c runner.c silence_watch.c step.c sweep.c sync_steps.c task.c timing.c trainer.c transfer.c update_log.c)
list(TRANSFORM elastic_sources PREPEND src/elastic/)
target_sources(gradwire_objects PRIVATE ${elastic_sources})
# Members must compute the same weights and grant the same samples on every CPU.
set_source_files_properties(${elastic_sources} PROPERTIES COMPILE_OPTIONS -ffp-contract=off)
set_source_files_properties(src/elastic/buckets.c src/elastic/outliers.c src/elastic/rounds.c src/elastic/step.c
  PROPERTIES COMPILE_OPTIONS "-O3;-ffp-contract=off")
target_sources(gradwire_objects PRIVATE src/split/api.c src/split/post.c src/split/rank.c)
target_include_directories(gradwire_objects PUBLIC include)
target_compile_definitions(gradwire_objects PRIVATE GRADWIRE_VERSION="${PROJECT_VERSION}")
target_link_libraries(gradwire_objects PUBLIC cluster rdt m PRIVATE gradwire_options)
set_target_properties(gradwire_objects PROPERTIES
  POSITION_INDEPENDENT_CODE ON C_VISIBILITY_PRESET hidden)

add_library(gradwire SHARED)
add_library(gradwire::gradwire ALIAS gradwire)
target_include_directories(gradwire PUBLIC $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>
  $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
target_link_libraries(gradwire PRIVATE gradwire_objects gradwire_options)
set(script ${CMAKE_CURRENT_SOURCE_DIR}/gradwire.map)
target_link_options(gradwire PRIVATE LINKER:--version-script=${script} LINKER:--as-needed)
set_target_properties(gradwire PROPERTIES
  VERSION ${PROJECT_VERSION} SOVERSION 0 LINK_DEPENDS ${script})

foreach(example all_reduce elastic_fit)
  add_executable(${example} examples/${example}.c)
  target_link_libraries(${example} PRIVATE gradwire gradwire_options)
  set_target_properties(${example} PROPERTIES
    RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-examples)
endforeach()

set(config_dir ${CMAKE_INSTALL_LIBDIR}/cmake/gradwire)
file(RELATIVE_PATH GRADWIRE_PC_INCLUDEDIR
  ${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig ${CMAKE_INSTALL_FULL_INCLUDEDIR})
configure_file(gradwire.pc.in gradwire.pc @ONLY)
write_basic_package_version_file(gradwireConfigVersion.cmake COMPATIBILITY SameMajorVersion)
install(TARGETS gradwire EXPORT gradwire
  LIBRARY COMPONENT gradwire NAMELINK_COMPONENT gradwire_development)
install(EXPORT gradwire NAMESPACE gradwire:: FILE gradwireConfig.cmake
  DESTINATION ${config_dir} COMPONENT gradwire_development)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/gradwireConfigVersion.cmake
  DESTINATION ${config_dir} COMPONENT gradwire_development)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/gradwire.pc
  DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig COMPONENT gradwire_development)
install(DIRECTORY include/gradwire TYPE INCLUDE COMPONENT gradwire_development)
