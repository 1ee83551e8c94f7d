# SPDX-License-Identifier: MIT
# Written by tools/cli_reference.py from the parser. Do not edit.

complete -c gradwire -l help
complete -c gradwire -n __fish_use_subcommand -f -a 'init train resume predict export matmul nearest serve finetune chat eval merge run join status top explain stop drain clean check launch group plan describe verify hash report keygen --help --version'
complete -c gradwire -n 'contains -- train (commandline -opc)[2]' -l pool -r
complete -c gradwire -n 'contains -- train (commandline -opc)[2]' -l address -r
complete -c gradwire -n 'contains -- train (commandline -opc)[2]' -l new-ticket
complete -c gradwire -n 'contains -- resume (commandline -opc)[2]' -l pool -r
complete -c gradwire -n 'contains -- resume (commandline -opc)[2]' -l address -r
complete -c gradwire -n 'contains -- resume (commandline -opc)[2]' -l new-ticket
complete -c gradwire -n 'contains -- export (commandline -opc)[2]' -s o -r
complete -c gradwire -n 'contains -- matmul (commandline -opc)[2]' -l pool -r
complete -c gradwire -n 'contains -- matmul (commandline -opc)[2]' -l address -r
complete -c gradwire -n 'contains -- matmul (commandline -opc)[2]' -l new-ticket
complete -c gradwire -n 'contains -- nearest (commandline -opc)[2]' -l pool -r
complete -c gradwire -n 'contains -- nearest (commandline -opc)[2]' -l address -r
complete -c gradwire -n 'contains -- nearest (commandline -opc)[2]' -l new-ticket
complete -c gradwire -n 'contains -- serve (commandline -opc)[2]' -l pool -r
complete -c gradwire -n 'contains -- serve (commandline -opc)[2]' -l address -r
complete -c gradwire -n 'contains -- serve (commandline -opc)[2]' -l new-ticket
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l revision -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l plan
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l memory -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l nodes -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l out -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l listen -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l address -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l pool -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l http -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l http-token-file -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l grace -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l use-all-nodes
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l new-ticket
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l skip-absent
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l ignore-launcher
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l steps -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l epochs -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l merge
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l full
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l context -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l validation -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l validation-data -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l fields -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l system -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l template -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l encoding -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l batch -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l lr -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l rank -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l alpha -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l targets -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l seed -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l mode -x -a 'auto sync local'
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l micro-batch -r
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l frozen-f32
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l frozen-bf16
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l frozen-nf4
complete -c gradwire -n 'contains -- finetune (commandline -opc)[2]' -l split
complete -c gradwire -n 'contains -- chat (commandline -opc)[2]' -l base
complete -c gradwire -n 'contains -- chat (commandline -opc)[2]' -l system -r
complete -c gradwire -n 'contains -- chat (commandline -opc)[2]' -l max-tokens -r
complete -c gradwire -n 'contains -- chat (commandline -opc)[2]' -l memory -r
complete -c gradwire -n 'contains -- eval (commandline -opc)[2]' -l answers -r
complete -c gradwire -n 'contains -- eval (commandline -opc)[2]' -l limit -r
complete -c gradwire -n 'contains -- eval (commandline -opc)[2]' -l max-tokens -r
complete -c gradwire -n 'contains -- eval (commandline -opc)[2]' -l no-base
complete -c gradwire -n 'contains -- eval (commandline -opc)[2]' -l system -r
complete -c gradwire -n 'contains -- eval (commandline -opc)[2]' -l fields -r
complete -c gradwire -n 'contains -- eval (commandline -opc)[2]' -l encoding -r
complete -c gradwire -n 'contains -- eval (commandline -opc)[2]' -l memory -r
complete -c gradwire -n 'contains -- eval (commandline -opc)[2]' -l url -r
complete -c gradwire -n 'contains -- eval (commandline -opc)[2]' -l model -r
complete -c gradwire -n 'contains -- eval (commandline -opc)[2]' -l server-only
complete -c gradwire -n 'contains -- eval (commandline -opc)[2]' -l request-field -r
complete -c gradwire -n 'contains -- eval (commandline -opc)[2]' -l drop-field -x -a 'temperature max_tokens max_completion_tokens reasoning_effort tools model stream'
complete -c gradwire -n 'contains -- merge (commandline -opc)[2]' -l out -r
complete -c gradwire -n 'contains -- merge (commandline -opc)[2]' -l dtype -x -a 'float16 bfloat16 float32'
complete -c gradwire -n 'contains -- merge (commandline -opc)[2]' -l like-base
complete -c gradwire -n 'contains -- merge (commandline -opc)[2]' -l gguf -x -a 'auto f16 f32 bf16 q8_0 q6_k q5_k_m q5_k_s q5_0 q4_k_m q4_k_s q4_0 q3_k_m q2_k'
complete -c gradwire -n 'contains -- merge (commandline -opc)[2]' -l llama-cpp -r
complete -c gradwire -n 'contains -- merge (commandline -opc)[2]' -l no-check
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -s m
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -l nodes -r
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -l out -r
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -l listen -r
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -l address -r
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -l pool -r
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -l http -r
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -l http-token-file -r
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -l grace -r
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -l use-all-nodes
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -l new-ticket
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -l skip-absent
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -l project -r
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -l include -r
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -l exclude -r
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -l env -r
complete -c gradwire -n 'contains -- run (commandline -opc)[2]' -l max-size -r
complete -c gradwire -n 'contains -- join (commandline -opc)[2]' -l yes
complete -c gradwire -n 'contains -- join (commandline -opc)[2]' -l max-size -r
complete -c gradwire -n 'contains -- join (commandline -opc)[2]' -l wait -r
complete -c gradwire -n 'contains -- join (commandline -opc)[2]' -l address -r
complete -c gradwire -n 'contains -- join (commandline -opc)[2]' -l stay
complete -c gradwire -n 'contains -- join (commandline -opc)[2]' -l doctor
complete -c gradwire -n 'contains -- join (commandline -opc)[2]' -l tcp
complete -c gradwire -n 'contains -- join (commandline -opc)[2]' -l rate-limit -r
complete -c gradwire -n 'contains -- join (commandline -opc)[2]' -l memory -r
complete -c gradwire -n 'contains -- join (commandline -opc)[2]' -l idle
complete -c gradwire -n 'contains -- join (commandline -opc)[2]' -l threads -r
complete -c gradwire -n 'contains -- join (commandline -opc)[2]' -l device -r
complete -c gradwire -n 'contains -- join (commandline -opc)[2]' -l data -r
complete -c gradwire -n 'contains -- status (commandline -opc)[2]' -l json
complete -c gradwire -n 'contains -- explain (commandline -opc)[2]' -l set -r
complete -c gradwire -n 'contains -- explain (commandline -opc)[2]' -l step -r
complete -c gradwire -n 'contains -- explain (commandline -opc)[2]' -l thresholds
complete -c gradwire -n 'contains -- explain (commandline -opc)[2]' -l json
complete -c gradwire -n 'contains -- clean (commandline -opc)[2]' -s n
complete -c gradwire -n 'contains -- clean (commandline -opc)[2]' -l dry-run
complete -c gradwire -n 'contains -- clean (commandline -opc)[2]' -l results
complete -c gradwire -n 'contains -- check (commandline -opc)[2]' -l device -r
