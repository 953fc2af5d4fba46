# Runs in a virtual machine, once at each of two boots.
logs() { journalctl -b -n 15 -o cat --no-pager; tail -n 5 /var/log/strake-*.log; }
export SYSTEMD_PAGER=cat SYSTEMD_COLORS=0
PAUSE=2 result=passed
# A boot is slow, so it goes on to find all that is wrong.
set +eE
trap 'echo "FAILED: $BASH_COMMAND"; logs; result=failed' ERR
of() { systemctl show -P "$2" "strake@$1"; }
restarted() { [[ $(of "$1" NRestarts) != 0 ]] && systemctl is-active "strake@$1"; }

if [[ ! -e /second ]]; then
	uname -r
	dpkg -i /strake.deb
	says 3 "no node is installed" strake service status
	strake service install --role=mds --data /srv/mdt --backup-dir "/srv/back up"
	oss="strake service install --role=oss --data /srv/ost0 --data /data/ost1 --mgs localhost --listen :9890 --http none"
	says 1 "no certificate and no token" $oss
	says 3 "^oss .*no certificate and no token" strake service status
	$oss --token "$(strake token create --role oss)"
	strake service install --role=client --mgs localhost --mount /mnt/unit --token "$(strake token create --role client)"
	says 1 "" grep -r strake1_ /etc/strake
	strake service status
	mkdir /mnt/unit/home
	echo hello >/mnt/unit/home/f
	lfs setstripe -c 2 /mnt/unit/wide
	cp /strake.deb /mnt/unit/wide
	fallocate -l 1M /mnt/unit/room
	lfs sync /mnt/unit

	says 0 . strake doctor

	echo "the sandbox"
	pid=$(of mds MainPID)
	says 0 "^strake" stat -c %U "/proc/$pid"
	says 0 "^CapBnd:.0+$" cat "/proc/$pid/status"
	says 1 Read-only touch "/proc/$pid/root/srv/ost0/x"
	runuser -u strake -- test -w /dev/cpu_dma_latency
	lctl backup strake-MDT0000 /var/backups/strake/mdt
	lctl backup strake-MDT0000 "/srv/back up/mdt"
	exec 7>/mnt/unit/open
	systemctl reload strake@client
	echo "after the reload" >&7
	exec 7>&-
	says 0 "client is restarted" journalctl -u strake@client
	kill -STOP "$(of oss MainPID)" # for the watchdog, which takes a minute
	systemd-analyze security --threshold=20 strake@mds | grep -E '^-|Overall'
	systemd-analyze security --threshold=60 strake@client | grep Overall
	says 1 "" grep . <(systemd-analyze verify --man=no strake@mds.service strake@client.service 2>&1)
	systemctl reload strake@mds

	echo "the watchdog ends a process that stands still; a killed client comes back"
	kill -KILL "$(of client MainPID)"
	soon restarted client
	soon restarted oss
	says 0 "Watchdog timeout" journalctl -u strake@oss
	test "$(of mds MainPID)" = "$pid"
	timeout 120 cmp /strake.deb /mnt/unit/wide

	after=x-systemd.after=strake@mds.service,x-systemd.after=strake@oss.service
	cat >>/etc/fstab <<END
localhost:/strake /mnt/boot strake _netdev,$after 0 0
localhost:1,localhost:/strake/home /mnt/auto strake _netdev,nofail,x-systemd.automount,x-systemd.idle-timeout=3 0 0
localhost:1:/down /mnt/down strake _netdev,nofail,insecure,mgs-timeout=2s 0 0
END
	echo "/net /etc/auto.strake --timeout=3" >/etc/auto.master.d/strake.autofs
	echo "/- /etc/auto.direct --timeout=3" >>/etc/auto.master.d/strake.autofs
	echo "* -fstype=strake localhost:/strake/&" >/etc/auto.strake
	echo "/direct -fstype=strake,noatime localhost:/strake/home" >/etc/auto.direct
	systemctl daemon-reload
	systemctl start mnt-boot.mount
	touch /second
	cp /strake.deb /mnt/boot/last
	cp /strake.deb /mnt/unit/last-too
	echo "first boot: $result"
else
	strake service status
	cmp /strake.deb /mnt/boot/last
	cmp /strake.deb /mnt/unit/last-too
	soon systemctl is-failed mnt-down.mount
	for dir in /mnt/auto /net/home /direct; do
		echo "$dir is mounted at its use, unmounted when idle, and again"
		for _ in 1 2; do
			not mounted $dir
			says 0 hello timeout 60 cat $dir/f
			soon not client $dir
		done
	done
	echo "role all, from a binary of no package"
	cp /usr/bin/strake /usr/local/bin
	/usr/local/bin/strake service install --name solo --role=all --fsname solo --data /srv/solo --mount /mnt/solo --http none
	cp /strake.deb /mnt/solo
	pid=$(of mds MainPID)
	dpkg -i /strake.deb
	test "$(of mds MainPID)" = "$pid"
	strake doctor || true
	says 0 "strake@mds.service" tar -xOzf <(strake diag -o -) --wildcards '*/journal'
	umount /mnt/boot
	dpkg --purge strake
	says 1 "" pidof strake
	not mounted /mnt/solo
	echo "second boot: $result"
fi
systemctl --no-block poweroff
