# SPDX-License-Identifier: MIT
#
# What members of a cluster say to each other, and the loop they run.
find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET jansson)
pkg_check_modules(SODIUM REQUIRED IMPORTED_TARGET libsodium)

add_library(collective STATIC collective/buffers.c collective/codec.c collective/collective.c
  collective/cpu_features.c
  collective/element.c collective/encoding.c collective/equalize.c collective/hierarchy.c
  collective/layout.c collective/operation.c collective/ownership.c collective/packed.c
  collective/packer.c collective/padding.c collective/placement.c
  collective/route.c collective/rotated.c
  collective/shared_queues.c
  collective/subtrees.c collective/terms.c collective/traffic.c collective/tree.c)
set_target_properties(collective PROPERTIES POSITION_INDEPENDENT_CODE ON C_VISIBILITY_PRESET hidden)
# Fused multiply-adds would change the bits; trapping math would keep the loops scalar.
set_source_files_properties(collective/codec.c collective/element.c collective/encoding.c
  collective/equalize.c collective/packed.c collective/rotated.c
  PROPERTIES COMPILE_OPTIONS "-O3;-ffp-contract=off;-fno-trapping-math")
target_include_directories(collective PUBLIC ${PROJECT_SOURCE_DIR})
target_link_libraries(collective PRIVATE gradwire_options m)
# collective/cpu_features.c explains this.
target_link_options(collective INTERFACE LINKER:--wrap=__cpu_indicator_init)

add_library(peer_group STATIC group/candidates.c group/hello.c group/neighbours.c group/packing.c
  group/peers.c group/relay.c group/trial.c group/window.c group/zones.c)
set_target_properties(peer_group PROPERTIES POSITION_INDEPENDENT_CODE ON C_VISIBILITY_PRESET hidden)
target_include_directories(peer_group PUBLIC ${PROJECT_SOURCE_DIR})
target_link_libraries(peer_group PUBLIC collective rdt PRIVATE gradwire_options)

add_library(secagg STATIC secagg/client.c secagg/fixed.c secagg/format.c secagg/mask.c
  secagg/secret.c secagg/server.c secagg/shamir.c)
set_source_files_properties(secagg/fixed.c secagg/mask.c PROPERTIES
  COMPILE_OPTIONS "-O3;-ffp-contract=off;-fno-trapping-math")
target_include_directories(secagg PUBLIC ${PROJECT_SOURCE_DIR})
target_link_libraries(secagg PRIVATE gradwire_options PkgConfig::SODIUM m)

add_library(cluster STATIC
  proto/blocks.c
  proto/ops/inference.c proto/ops/product.c proto/ops/search.c proto/ops/sum.c
  proto/body.c
  proto/elastic.c proto/split.c
  proto/federated.c
  access/job_key.c access/joining.c access/key_directory.c access/private_stream.c access/ticket.c
  access/ticket_file.c
  proto/probe.c proto/release.c proto/tunnel_record.c
  proto/matches.c proto/operand_file.c proto/panel_pieces.c proto/palette.c proto/panel_set.c proto/panels.c proto/row_gather.c proto/row_selection.c proto/tiling.c
  runtime/caution.c runtime/echo.c runtime/tunnel.c
  config/config.c
  config/config_fields.c
  config/config_migration.c
  config/config_print.c
  config/config_query.c
  config/config_reading.c
  config/config_source.c
  config/config_strategy.c
  config/config_value.c
  config/encoding_migration.c
  util/cache_directory.c util/cgroup.c util/clock.c util/cpu_wait.c util/state_directory.c
  threads/thread_pool.c threads/thread_system.c threads/thread_tuner.c
  util/budget.c util/cpu_group.c util/cpus.c util/machine.c
  proto/strategy.c
  proto/training.c
  runtime/background.c runtime/host.c
  runtime/impair.c runtime/key_search.c
  runtime/interfaces.c
  util/json_text.c
  util/json_writer.c
  util/memory.c
  util/options.c
  proto/message.c
  proto/metrics.c
  runtime/meter.c
  util/usage.c
  runtime/pieces.c
  runtime/recorder.c
  runtime/shared_memory.c
  schedule/schedule.c
  runtime/event.c
  runtime/step.c
  runtime/memory_watch.c runtime/owner.c runtime/process.c
  util/text.c
  proto/token.c
  runtime/wire.c
  runtime/lookup.c
  runtime/python_child.c
  member/config.c member/dialer.c
  member/peering.c member/reporter.c member/sampler.c member/uplink.c member/worker.c)
set_source_files_properties(util/cache_directory.c util/state_directory.c access/job_key.c access/joining.c
  access/key_directory.c access/private_stream.c access/ticket_file.c runtime/python_child.c
  PROPERTIES COMPILE_DEFINITIONS _GNU_SOURCE)
set_property(SOURCE proto/release.c PROPERTY COMPILE_DEFINITIONS GRADWIRE_VERSION="${PROJECT_VERSION}"
  GRADWIRE_MAJOR=${PROJECT_VERSION_MAJOR} GRADWIRE_MINOR=${PROJECT_VERSION_MINOR} GRADWIRE_PATCH=${PROJECT_VERSION_PATCH})
set_target_properties(secagg cluster PROPERTIES POSITION_INDEPENDENT_CODE ON C_VISIBILITY_PRESET hidden)
target_include_directories(cluster PUBLIC ${PROJECT_SOURCE_DIR})
target_link_libraries(cluster PUBLIC collective peer_group secagg PRIVATE gradwire_options Threads::Threads
  PkgConfig::JANSSON PkgConfig::SODIUM m)
if(TARGET rdt)
  target_link_libraries(cluster PUBLIC rdt)
else()
  target_include_directories(cluster PUBLIC ${PROJECT_SOURCE_DIR}/rdt/include)
endif()
