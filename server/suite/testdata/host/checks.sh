# What the scripts of this folder share; host_test.go puts it in front of each.
set -eEu
export LC_ALL=C STRAKE_WAKEUP_LATENCY=off
logs() { tail -n 5 "$W"/*.log /var/log/strake-*.log; }
trap 'echo "FAILED: $BASH_COMMAND" >&2; logs >&2 || true; exit 1' ERR

# says STATUS PATTERN COMMAND...: the command ends with a status that matches, and a line of its output matches.
says() {
	local status=0 out
	out=$("${@:3}" 2>&1) || status=$?
	if [[ $status != $1 ]] || ! grep -qE -e "$2" <<<"$out"; then
		echo "${*:3}: status $status, want $1 and /$2/: $out"
		return 1
	fi
}
not() { ! "$@"; }
# soon COMMAND...: it succeeds within two minutes.
soon() {
	local end=$((SECONDS + 120))
	until "$@" >/dev/null 2>&1; do
		((SECONDS < end)) || { echo "never: $*"; return 1; }
		sleep "${PAUSE:-0.05}"
	done
}
mounted() { grep -q " $1 fuse.strake " /proc/self/mounts; }
# client DIR: the pid of the client that the helper has started there.
client() { grep -lsz -e "^--mount=$1\$" /proc/[0-9]*/cmdline | cut -d/ -f3 | grep .; }
ended() { ! grep -qs '^State:.[^Z]' /proc/"$1"/task/*/status; }
