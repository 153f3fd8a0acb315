# Complete names with flip/cli/completion, and everything else with the generated function.
_flip() {
  local output
  if ((COMP_CWORD > 1)) && [[ ${COMP_WORDS[COMP_CWORD]} != -* ]] && output=$(
    command flip __complete bash "${COMP_LINE:0:COMP_POINT}" "${COMP_LINE:COMP_POINT}" \
      "${COMP_WORDBREAKS-}" </dev/null 2>/dev/null
  ); then
    mapfile -t -s 1 COMPREPLY <<<"$output"
    [[ $output == whole* ]] || compopt -o nospace
  else
    _shtab_flip "$@"
  fi
}

complete -o bashdefault -F _flip flip
