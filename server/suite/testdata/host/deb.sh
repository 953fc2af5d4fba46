cp "$OLD" "$ROOT/old.deb"
cp "$NEW" "$ROOT/new.deb"
mount --bind "$ROOT" "$ROOT"
mount -t proc proc "$ROOT/proc"
mount --bind /dev "$ROOT/dev"
unset TMPDIR # That of the test does not exist in the chroot.
there() { chroot "$ROOT" "$@"; }
serve() {
	chroot --userspec=strake:strake "$ROOT" strake --config=/etc/strake/mds-oss.yaml 2>"$1.log" &
	server=$!
	soon grep -q "strake is up" "$1.log"
}
files() { find "$ROOT/usr" | sort; }
files >before

there dpkg -i /old.deb
says 1 "" grep . <(there dpkg --verify strake)
says 1 "not a dynamic" there ldd /usr/bin/strake
says 1 "systemd does not run" there strake service install --role=mds,oss --data /srv/strake
there strake service install --role=mds,oss --data /srv/strake --no-start
says 1 "says something else" there strake service install --role=mds,oss --data /srv/other --no-start
says 1 "not empty" there strake service install --role=mds --data /var --no-start
says 0 "^640 root strake" there stat -c "%a %U %G" /etc/strake/mds-oss.yaml
there systemd-tmpfiles --create --prefix=/run strake.conf
serve old
there mount -t strake -o "token=$(there strake token create --role client)" localhost:/strake /mnt
echo kept >"$ROOT/mnt/f"

echo "an upgrade under a mount that is in use"
says 0 "stays at its version" there dpkg -i --refuse-downgrade /new.deb
echo more >>"$ROOT/mnt/f"
there umount /mnt
soon not client /mnt
kill $server
wait $server

echo "removing it leaves data and configuration, and nothing in /usr"
there dpkg --remove strake
there dpkg --purge strake
files | diff before -
says 1 "" grep strake <(find "$ROOT/etc/systemd")
there dpkg -i /new.deb
serve new
there mount -t strake localhost:/strake /mnt
says 0 "^kept more$" xargs -a "$ROOT/mnt/f"
there umount /mnt
