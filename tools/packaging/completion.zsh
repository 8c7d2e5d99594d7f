#compdef etcd-bootstrap
# zsh completion for etcd-bootstrap.  Verbs, options and their values are read from `etcd-bootstrap help`,
# so that this file need not know them.
# SPDX-License-Identifier: MIT

_etcd-bootstrap() {
	local help previous=$words[CURRENT-1]
	local -a found
	help="$(_call_program help $words[1] help 2>/dev/null)" || return 1
	if (( CURRENT == 2 )); then
		found=(${(f)"$(sed -nE 's/^  ([a-z]+) [A-Z]* *(.*)/\1:\2/p' <<<$help)"})
		_describe -t verbs verb found
	elif [[ $words[CURRENT] == -* ]]; then
		found=(${(f)"$(sed -nE 's/^ +(--[a-z-]+).*/\1/p' <<<$help)"})
		compadd -- $found
	else
		[[ $previous != --override ]] || previous=RULE:
		found=(${(s:|:)"$(sed -nE "s/^ *$previous ([a-z-]+(\|[a-z-]+)+).*/\1/p" <<<$help)"})
		if [[ -n $found ]]; then
			compadd -- $found
		elif [[ $previous == --(path|record|replay) ]]; then
			_directories
		else
			_files -g '*.lua'
		fi
	fi
}

_etcd-bootstrap "$@"
