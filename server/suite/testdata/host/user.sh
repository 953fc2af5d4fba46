# A host as distributions set it up: everybody may open /dev/fuse, and fusectl is mounted.
for dir in /run /var/lib; do mount -t tmpfs -o mode=755 none $dir; done
mknod -m 666 /run/fuse c 10 229
mount --bind /run/fuse /dev/fuse
mountpoint -q /sys/fs/fuse/connections || mount -t fusectl none /sys/fs/fuse/connections
install -m 644 /dev/null fuse.conf
mount --bind fuse.conf /etc/fuse.conf
install "$BIN" strake
install -d -m 700 -o 65534 home home/mnt home/run
install -d . roots
M=$W/home/mnt
user="setpriv --reuid=65534 --regid=65534 --clear-groups env -u XDG_STATE_HOME -u STATE_DIRECTORY HOME=$W/home XDG_RUNTIME_DIR=$W/home/run"
all="./strake --config=none --role=all --osts=1 --data home/data"
up() {
	: >all.log
	$user $all --mount "$M" "$@" 2>>all.log &
	pid=$!
	soon grep -q -e "strake is up" -e "cannot start" all.log
	mounted "$M"
}

echo "a start that cannot mount formats nothing"
says 1 "a directory that you may write to" $user $all --mount roots
says 1 "install the package fuse3" $user PATH=/nowhere $all --mount "$M"
says 1 "cannot mount at .*fusermount3" setpriv --no-new-privs $user $all --mount "$M"
says 1 "CAP_SYS_ADMIN" setpriv --bounding-set=-sys_admin $all --mount "$M"
says 1 "no such directory" $user $all --mount "$M" -o fileset=/sub
test ! -e home/data
test -z "$(ls -A "$M")"

echo "an ordinary user mounts, owns the root directory, and has the tools and the page"
up
head -c 300000 strake >sample
$user dd of="$M/f" conv=fsync status=none <sample
says 0 OST0000 $user ./strake lfs df "$M"
says 0 tls $user ./strake lctl get_param auth.mode
says 2 "Permission denied" ls "$M"
says 0 'src="/assets/index-' bash -c 'exec 3<>/dev/tcp/127.0.0.1/9881; printf "GET / HTTP/1.0\r\nHost: 127.0.0.1:9881\r\n\r\n" >&3; cat <&3'
test -d home/.local/state/strake/targets
kill $pid
wait $pid
not mounted "$M"

echo "a dead mount is replaced, and a busy one is taken away"
echo user_allow_other >fuse.conf
up -o ro,noexec,noatime,sync,dirsync
says 0 "^ro,nosuid,nodev,noexec,noatime.*allow_other" findmnt -rn -o OPTIONS "$M"
kill -KILL $pid
wait $pid || true
up
cmp sample "$M/f"
exec 3<"$M/f"
kill $pid
wait $pid
says 1 "not connected" $user touch "$M/stray"
$user fusermount3 -u -z "$M"
not mounted "$M"
test -z "$(ls -A "$M")"

echo "an ordinary user follows a file that grows on another mount, in a file system that root owns"
./strake --config=none --role=mds,oss --osts=1 --data shared --listen 127.0.0.1:9880 --http none --insecure 2>server.log &
server=$!
soon grep -q "strake is up" server.log
install -d -m 700 -o 65534 home/other
for dir in "$M" "$W/home/other"; do
	$user ./strake --config=none --role=client --mgs 127.0.0.1:9880 --http none --insecure --mount "$dir" 2>>clients.log &
	soon mounted "$dir"
done
echo one >"$M/log"
exec 3<"$M/log" 4>>"$W/home/other/log"
says 0 one cat <&3
echo two >&4
says 0 two cat <&3
exec 3<&- 4>&-
umount "$M" "$W/home/other"
kill $server
wait
