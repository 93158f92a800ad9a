# fish completion for pillarbox(8). The program lists the candidates.

function __pillarbox_complete
    set -l words (commandline -opc)
    set -l typed (commandline -ct)
    $words[1] complete-words -- $words[2..] "$typed" 2>/dev/null | string match -r '.+'
    or __fish_complete_path "$typed"
end

complete -c pillarbox -f -a '(__pillarbox_complete)'
