/** `quorate completion`: generates a bash completion function, which zsh runs through bashcompinit. */
import type { Command } from 'commander';

export function completion(program: Command, shell: 'bash' | 'zsh'): string {
  const commands = all(program, '');
  const choices = commands
    .flatMap(([, { options }]) => options)
    .flatMap(({ long, argChoices = [] }) =>
      argChoices.length === 0 ? [] : `    *' ${long}') words='${argChoices.join(' ')}' ;;`,
    );
  // These commands start with a counter's name. The name of a token is not one.
  const beforeNames = commands
    .filter(([path, one]) => one.registeredArguments[0]?.name() === 'name' && !path.startsWith(' tokens'))
    .map(([path, one]) => `'${path} ${one.name()}'`);
  const zsh = 'autoload -U +X compinit bashcompinit && compinit && bashcompinit\n';
  return `${shell === 'zsh' ? zsh : ''}_quorate() {
  local IFS=$' \\t\\n' command='' word="\${COMP_WORDS[COMP_CWORD]}" words='' i
  for ((i = 1; i < COMP_CWORD; i++)); do
    case "$command \${COMP_WORDS[i]}" in
      ${commands
        .slice(1)
        .map(([path]) => `'${path}'`)
        .join(' | ')}) command="$command \${COMP_WORDS[i]}" ;;
    esac
  done
  case "$command" in
${commands.map(([path, command]) => `    '${path}') words='${wordsOf(command).join(' ')}' ;;`).join('\n')}
  esac
  for ((i = COMP_CWORD; i > 1; i--)); do
    [[ \${COMP_WORDS[i]} == [:=] || \${COMP_WORDS[i - 1]} == [:=] ]] || break
    word="\${COMP_WORDS[i - 1]}$word"
  done
  case "$command \${COMP_WORDS[i - 1]}" in
${[...new Set(choices)].join('\n')}
    ${beforeNames.join(' | ')})
      if [[ $word != -* ]]; then
        # Names come from clients, and compgen would execute command substitutions in them.
        COMPREPLY=()
        # Bash also splits words at colons and equals signs, and replaces only the last part.
        local typed="\${word%"\${word##*[:=]}"}"
        [[ -n \${ZSH_VERSION-} || $i == $COMP_CWORD ]] && typed=''
        while IFS= read -r i; do
          COMPREPLY+=("$(printf %q "\${i#"$typed"}")")
        done < <(quorate ls --limit 50 --timeout 500ms -- "\${word//\\\\/}" 2>/dev/null | sed -E 's/^ *-?[0-9]+  //')
        return
      fi ;;
  esac
  COMPREPLY=($(compgen -W "$words" -- "$word"))
}
complete -o default -F _quorate quorate`;
}

/** Every command with its path, such as ` members add`. */
function all(command: Command, path: string): (readonly [string, Command])[] {
  return [[path, command], ...visible(command).flatMap((one) => all(one, `${path} ${one.name()}`))];
}

function wordsOf(command: Command): string[] {
  const names = visible(command).map((one) => one.name());
  return [...names, ...command.options.flatMap(({ long }) => long ?? []), '--help'];
}

function visible(command: Command): readonly Command[] {
  return command.createHelp().visibleCommands(command);
}
