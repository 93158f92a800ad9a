#compdef pillarbox
# zsh completion for pillarbox(8). The program lists the candidates.

local -a lines
lines=(${(f)"$($words[1] complete-words -- "${(@)words[2,CURRENT]}" 2>/dev/null)"})
if (($#lines)); then
	lines=("${(@)lines/$'\t'/:}")
	_describe pillarbox lines
else
	_files
fi
