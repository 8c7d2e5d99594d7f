# bash completion for etcd-bootstrap.  Verbs, options and their values are read from `etcd-bootstrap help`,
# so that this file need not know them.
# SPDX-License-Identifier: MIT

# The words that may follow an option: `a|b|c` behind its name in the help text, or behind RULE.
_etcd_bootstrap_values() {
	local name=$1
	[ "$name" != --override ] || name=RULE:
	sed -nE "s/^ *$name ([a-z-]+(\|[a-z-]+)+).*/\1/p" <<<"$2" | tr '|' ' '
}

_etcd_bootstrap() {
	local current=${COMP_WORDS[COMP_CWORD]} previous=${COMP_WORDS[COMP_CWORD - 1]} help words=
	help=$("${COMP_WORDS[0]/#\~/$HOME}" help 2>/dev/null) || return
	COMPREPLY=()
	if [ "$COMP_CWORD" = 1 ]; then
		words=$(sed -nE 's/^  ([a-z]+) .*/\1/p' <<<"$help")
	elif [[ $current == -* ]]; then
		words=$(sed -nE 's/^ +(--[a-z-]+).*/\1/p' <<<"$help")
	elif [[ $previous == --* ]]; then
		words=$(_etcd_bootstrap_values "$previous" "$help")
	fi
	if [ -n "$words" ]; then
		mapfile -t COMPREPLY < <(compgen -W "$words" -- "$current")
	elif [ "$previous" = --path ] || [ "$previous" = --record ] || [ "$previous" = --replay ]; then
		compopt -o filenames
		mapfile -t COMPREPLY < <(compgen -d -- "$current")
	else
		compopt -o filenames
		mapfile -t COMPREPLY < <(compgen -f -X '!*.lua' -- "$current"; compgen -d -- "$current")
	fi
}

complete -F _etcd_bootstrap etcd-bootstrap
