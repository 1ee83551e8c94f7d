# SPDX-License-Identifier: MIT
#
# gradwire-node.  node_core is the part without sockets and clocks: tests, the simulator and the
# coordinator's in-process training link it too.
find_package(Threads REQUIRED)

add_library(node_core STATIC node.c matmul/bounds_store.c matmul/matrix.c matmul/matrix_engine.c matmul/panel_exchange.c
  matmul/panel_corpus.c disk/disk_task.c disk/disk_threads.c disk/file_copies.c disk/panel_cache.c
  matmul/panel_disk.c matmul/panel_assembly.c matmul/panel_store.c matmul/tile_queue.c train/constants.c train/data.c
  train/engine.c train/executor.c train/feed.c train/follower.c train/supply.c train/trainer.c
  train/link_timer.c train/mapped_sets.c train/round_trips.c train/peer_load.c
  train/transfer.c federated/learner.c federated/ledger.c federated/local_round.c
  federated/norm_shift.c federated/site_record.c
  federated/offers.c federated/site.c
  federated/approval.c federated/description.c federated/state_dir.c idle.c invited.c ticket_argument.c succession.c)
target_compile_definitions(node_core PRIVATE _GNU_SOURCE)
target_compile_options(node_core PRIVATE -ffp-contract=off)
target_link_libraries(node_core PUBLIC train blocks cluster nn_readers PRIVATE gradwire_options Threads::Threads)

add_library(node_doctor STATIC doctor/checklist.c doctor/doctor.c doctor/inspector.c
  doctor/job_checks.c doctor/link_test.c doctor/network_checks.c)
target_compile_definitions(node_doctor PRIVATE _GNU_SOURCE)
target_link_libraries(node_doctor PUBLIC node_core PRIVATE gradwire_options m)

add_executable(node main.c)
target_compile_definitions(node PRIVATE _GNU_SOURCE GRADWIRE_VERSION="${PROJECT_VERSION}")
target_link_libraries(node PRIVATE node_doctor node_core gradwire_options)
set_target_properties(node PROPERTIES OUTPUT_NAME gradwire-node)
install(TARGETS node RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})
