# Complete names with flip/cli/completion, and everything else with the generated function.
_flip() {
  local output expl
  local -a lines suffix
  local -A opt_args
  if ((CURRENT > 2)) && [[ $PREFIX != -* || $PREFIX == *=* ]] && output=$(
    command flip __complete zsh "${words[1,CURRENT]}" " ${words[CURRENT+1,-1]}" \
      </dev/null 2>/dev/null
  ); then
    lines=("${(@f)output}")
    [[ $lines[1] == whole ]] || suffix=(-S '')
    shift lines
    _wanted names expl name compadd "${suffix[@]}" -a lines
  else
    _shtab_flip "$@"
  fi
}

if [[ $zsh_eval_context[-1] == loadautofunc ]]; then
  _flip "$@"
else
  compdef _flip flip
fi
