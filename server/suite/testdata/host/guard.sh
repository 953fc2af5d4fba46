# A tmpfs of its own holds the mount points, so that no flag outlives a failure.
mount -t tmpfs none "$W"
cd "$W"
for dir in /run /var/log /var/lib; do mount -t tmpfs -o mode=755 none $dir; done
ln -s "$BIN" mount.strake
mkdir m all
M=$W/m
common=(--config=none --insecure --http=none)
# up FLAG...: starts a node and sets pid.
up() {
	: >node.log
	"$BIN" "${common[@]}" "$@" 2>>node.log &
	pid=$!
	soon grep -q -e "strake is up" -e "cannot start" node.log
	grep -q "strake is up" node.log
}
client=(--role=client --mgs=127.0.0.1 --mount "$M")
# stop SIGNAL
stop() {
	kill "-$1" $pid
	wait $pid || [[ $1 = KILL || $1 = ABRT ]]
}
# stopInUse DIR: sends SIGTERM while the mount is in use.
stopInUse() {
	exec 3<"$1"
	stop TERM
	exec 3<&-
}
blocked() {
	says 1 "not connected" touch "$1/stray"
	says 1 . mkdir -p "$1/new/stray"
}
ordinary() {
	not mounted "$1"
	test -z "$(ls -A "$1")"
	touch "$1/local"
	rm "$1/local"
}
"$BIN" "${common[@]}" --role=mds,oss --data srv --osts=1 --listen=127.0.0.1:9880 2>srv.log &
soon grep -q "strake is up" srv.log

echo "however a client ends under a job, and also after a start that fails, its mount point refuses writes"
for signal in TERM KILL ABRT; do
	up "${client[@]}"
	not grep "not empty" node.log
	echo $signal >m/$signal
	[[ $signal = TERM ]] || sync m/$signal
	if [[ $signal = TERM ]]; then stopInUse m; else stop $signal; fi
	blocked m
done
says 1 "did not answer" "$BIN" "${common[@]}" --role=client --mgs=127.0.0.1:1 --mgs-timeout=10ms --mount "$M"
blocked m

echo "a restart keeps the data and the mount options, also through a symbolic link, and one umount frees the directory"
ln -s m link
up --role=client --mgs=127.0.0.1 --mount link -o ro,nosuid,nodev,noexec,noatime,sync,dirsync
says 0 "^127.0.0.1:9880:/strake fuse.strake ro,nosuid,nodev,noexec,noatime,sync,dirsync.*allow_other" findmnt -rn -o SOURCE,FSTYPE,OPTIONS "$M"
says 0 TERM cat m/TERM
umount m
wait $pid
ordinary m

echo "no write of a job slips through during a restart"
up "${client[@]}" --mount-guard=on
(
	trap - ERR
	until [[ -e enough ]]; do echo x >>m/job || true; done
) 2>/dev/null &
job=$!
soon test -s m/job
stop TERM
up "${client[@]}"
touch enough
wait $job
umount m
wait $pid
ordinary m

echo "a stopped client is not taken for a mount, and umount frees its directory"
up "${client[@]}"
stat m >/dev/null
stopInUse m
not mountpoint -q m
umount m
ordinary m

echo "SIGTERM to an idle client, Ctrl-C and --mount-guard=off unmount; on blocks from the start"
up "${client[@]}"
stop TERM
ordinary m
up "${client[@]}"
stop INT
ordinary m
up "${client[@]}" --mount-guard=off
stopInUse m
ordinary m
says 1 "did not answer" "$BIN" "${common[@]}" --role=client --mgs=127.0.0.1:1 --mgs-timeout=10ms --mount "$M" --mount-guard=on
blocked m
umount m

echo "role all leaves an ordinary directory only if nothing uses the mount"
all=(--role=all --fsname=solo --data solo --osts=1 --mount all)
up "${all[@]}"
stopInUse all
blocked all
up "${all[@]}"
stop TERM
ordinary all

echo "a mount over files warns, also through the helper and at a restart"
touch m/forgotten
for _ in first restart; do
	says 0 "not empty.*forgotten" ./mount.strake 127.0.0.1:/strake m -o insecure,mount-guard=on
	pid=$(client "$M")
	kill "$pid"
	soon ended "$pid"
	blocked m
done
says 0 "^2$" grep -c "not empty.*forgotten" /var/log/strake-*-m.log
umount m
rm m/forgotten
ordinary m
