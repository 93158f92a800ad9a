# bash completion for pillarbox(8). The program lists the candidates.

_pillarbox() {
	mapfile -t COMPREPLY < <("$1" complete-words -- "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null | cut -f 1)
}

complete -o default -F _pillarbox pillarbox
