#compdef gradwire
# SPDX-License-Identifier: MIT
# Written by tools/cli_reference.py from the parser. Do not edit.

if ((CURRENT == 2)); then
    compadd -- init train resume predict export matmul nearest serve finetune chat eval merge run join status top explain stop drain clean check launch group plan describe verify hash report keygen --help --version
    return
fi
shift words
((CURRENT--))
case $words[1] in
init) _arguments : --help '*:file:_files' ;;
train) _arguments : --help '*--pool=:value:_files' '*--address=:value:_files' --new-ticket '*:file:_files' ;;
resume) _arguments : --help '*--pool=:value:_files' '*--address=:value:_files' --new-ticket '*:file:_files' ;;
predict) _arguments : --help '*:file:_files' ;;
export) _arguments : --help '*-o=:value:_files' '*:file:_files' ;;
matmul) _arguments : --help '*--pool=:value:_files' '*--address=:value:_files' --new-ticket '*:file:_files' ;;
nearest) _arguments : --help '*--pool=:value:_files' '*--address=:value:_files' --new-ticket '*:file:_files' ;;
serve) _arguments : --help '*--pool=:value:_files' '*--address=:value:_files' --new-ticket '*:file:_files' ;;
finetune) _arguments : --help '*--revision=:value:_files' --plan '*--memory=:value:_files' '*--nodes=:value:_files' '*--out=:value:_files' '*--listen=:value:_files' '*--address=:value:_files' '*--pool=:value:_files' '*--http=:value:_files' '*--http-token-file=:value:_files' '*--grace=:value:_files' --use-all-nodes --new-ticket --skip-absent --ignore-launcher '*--steps=:value:_files' '*--epochs=:value:_files' --merge --full '*--context=:value:_files' '*--validation=:value:_files' '*--validation-data=:value:_files' '*--fields=:value:_files' '*--system=:value:_files' '*--template=:value:_files' '*--encoding=:value:_files' '*--batch=:value:_files' '*--lr=:value:_files' '*--rank=:value:_files' '*--alpha=:value:_files' '*--targets=:value:_files' '*--seed=:value:_files' '*--mode=:value:(auto sync local)' '*--micro-batch=:value:_files' --frozen-f32 --frozen-bf16 --frozen-nf4 --split '*:file:_files' ;;
chat) _arguments : --help --base '*--system=:value:_files' '*--max-tokens=:value:_files' '*--memory=:value:_files' '*:file:_files' ;;
eval) _arguments : --help '*--answers=:value:_files' '*--limit=:value:_files' '*--max-tokens=:value:_files' --no-base '*--system=:value:_files' '*--fields=:value:_files' '*--encoding=:value:_files' '*--memory=:value:_files' '*--url=:value:_files' '*--model=:value:_files' --server-only '*--request-field=:value:_files' '*--drop-field=:value:(temperature max_tokens max_completion_tokens reasoning_effort tools model stream)' '*:file:_files' ;;
merge) _arguments : --help '*--out=:value:_files' '*--dtype=:value:(float16 bfloat16 float32)' --like-base '*--gguf=::value:(auto f16 f32 bf16 q8_0 q6_k q5_k_m q5_k_s q5_0 q4_k_m q4_k_s q4_0 q3_k_m q2_k)' '*--llama-cpp=:value:_files' --no-check '*:file:_files' ;;
run) _arguments : --help -m '*--nodes=:value:_files' '*--out=:value:_files' '*--listen=:value:_files' '*--address=:value:_files' '*--pool=:value:_files' '*--http=:value:_files' '*--http-token-file=:value:_files' '*--grace=:value:_files' --use-all-nodes --new-ticket --skip-absent '*--project=:value:_files' '*--include=:value:_files' '*--exclude=:value:_files' '*--env=:value:_files' '*--max-size=:value:_files' '*:file:_files' ;;
join) _arguments : --help --yes '*--max-size=:value:_files' '*--wait=:value:_files' '*--address=:value:_files' --stay --doctor --tcp '*--rate-limit=:value:_files' '*--memory=:value:_files' --idle '*--threads=:value:_files' '*--device=:value:_files' '*--data=:value:_files' '*:file:_files' ;;
status) _arguments : --help --json '*:file:_files' ;;
top) _arguments : --help '*:file:_files' ;;
explain) _arguments : --help '*--set=:value:_files' '*--step=:value:_files' --thresholds --json '*:file:_files' ;;
stop) _arguments : --help '*:file:_files' ;;
drain) _arguments : --help '*:file:_files' ;;
clean) _arguments : --help -n --dry-run --results '*:file:_files' ;;
check) _arguments : --help '*--device=:value:_files' '*:file:_files' ;;
launch) _arguments : --help '*:file:_files' ;;
group) _arguments : --help '*:file:_files' ;;
plan) _arguments : --help '*:file:_files' ;;
describe) _arguments : --help '*:file:_files' ;;
verify) _arguments : --help '*:file:_files' ;;
hash) _arguments : --help '*:file:_files' ;;
report) _arguments : --help '*:file:_files' ;;
keygen) _arguments : --help '*:file:_files' ;;
esac
