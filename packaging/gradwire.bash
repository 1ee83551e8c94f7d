# shellcheck shell=bash
# SPDX-License-Identifier: MIT
# Written by tools/cli_reference.py from the parser. Do not edit.

_gradwire_command() {
    local current=${COMP_WORDS[COMP_CWORD]} previous=${COMP_WORDS[COMP_CWORD - 1]} offers=
    # Bash splits --option=value into three words.
    if [ "$current" = = ]; then
        current=
    elif [ "$previous" = = ]; then
        previous=${COMP_WORDS[COMP_CWORD - 2]}
    fi
    if [ "$COMP_CWORD" -eq 1 ]; then
        offers='init train resume predict export matmul nearest serve finetune chat eval merge run join status top explain stop drain clean check launch group plan describe verify hash report keygen --help --version'
    elif [[ $current = -* ]]; then
        case ${COMP_WORDS[1]} in
        init) offers=--help ;;
        train) offers='--help --pool --address --new-ticket' ;;
        resume) offers='--help --pool --address --new-ticket' ;;
        predict) offers=--help ;;
        export) offers='--help -o' ;;
        matmul) offers='--help --pool --address --new-ticket' ;;
        nearest) offers='--help --pool --address --new-ticket' ;;
        serve) offers='--help --pool --address --new-ticket' ;;
        finetune) offers='--help --revision --plan --memory --nodes --out --listen --address --pool --http --http-token-file --grace --use-all-nodes --new-ticket --skip-absent --ignore-launcher --steps --epochs --merge --full --context --validation --validation-data --fields --system --template --encoding --batch --lr --rank --alpha --targets --seed --mode --micro-batch --frozen-f32 --frozen-bf16 --frozen-nf4 --split' ;;
        chat) offers='--help --base --system --max-tokens --memory' ;;
        eval) offers='--help --answers --limit --max-tokens --no-base --system --fields --encoding --memory --url --model --server-only --request-field --drop-field' ;;
        merge) offers='--help --out --dtype --like-base --gguf --llama-cpp --no-check' ;;
        run) offers='--help -m --nodes --out --listen --address --pool --http --http-token-file --grace --use-all-nodes --new-ticket --skip-absent --project --include --exclude --env --max-size' ;;
        join) offers='--help --yes --max-size --wait --address --stay --doctor --tcp --rate-limit --memory --idle --threads --device --data' ;;
        status) offers='--help --json' ;;
        top) offers=--help ;;
        explain) offers='--help --set --step --thresholds --json' ;;
        stop) offers=--help ;;
        drain) offers=--help ;;
        clean) offers='--help -n --dry-run --results' ;;
        check) offers='--help --device' ;;
        launch) offers=--help ;;
        group) offers=--help ;;
        plan) offers=--help ;;
        describe) offers=--help ;;
        verify) offers=--help ;;
        hash) offers=--help ;;
        report) offers=--help ;;
        keygen) offers=--help ;;
        esac
    else
        case "${COMP_WORDS[1]} $previous" in
        'finetune --mode') offers='auto sync local' ;;
        'eval --drop-field') offers='temperature max_tokens max_completion_tokens reasoning_effort tools model stream' ;;
        'merge --dtype') offers='float16 bfloat16 float32' ;;
        'merge --gguf') offers='auto f16 f32 bf16 q8_0 q6_k q5_k_m q5_k_s q5_0 q4_k_m q4_k_s q4_0 q3_k_m q2_k' ;;
        esac
    fi
    mapfile -t COMPREPLY < <(compgen -W "$offers" -- "$current")
}

# Where nothing is offered, bash completes file names.
complete -o default -F _gradwire_command gradwire
