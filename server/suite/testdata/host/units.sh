# Runs in a virtual machine, once at each of two boots. The nodes speak plain TCP, since emulated TLS is too slow for a stream.
logs() { journalctl -b -n 15 -o cat --no-pager; tail -n 5 /var/log/strake-*.log; }
export SYSTEMD_PAGER=cat SYSTEMD_COLORS=0
PAUSE=2 result=passed
# A boot is slow, so it goes on to find all that is wrong.
set +eE
trap 'echo "FAILED: $BASH_COMMAND"; logs; result=failed' ERR
of() { systemctl show -P "$2" "strake@$1"; }
param() { lctl --sock /run/strake/*-"$(of "$1" MainPID)".sock get_param -n "$2"; }
# denied PROGRAM: the system calls that a filter has refused it in this boot. SYSTEMD_LOG_SECCOMP makes the kernel log them.
denied() {
	journalctl --sync
	journalctl -b -o cat _TRANSPORT=audit + _TRANSPORT=kernel | grep -E "exe=\"[^\"]*/$1\".* syscall=" | grep -o 'syscall=[0-9]*' | sort -u
}
nothing_denied() {
	systemd-run -q --wait -p SystemCallFilter=~uname -p SystemCallErrorNumber=EPERM uname || true
	says 0 syscall=63 denied uname && says 1 "" grep . <(denied strake)
}

if [[ ! -e /second ]]; then
	dpkg -i /strake.deb >/dev/null
	for name in oss client; do
		mkdir /etc/systemd/system/strake@$name.service.d
		printf '[Service]\nMemoryMax=192M\n' >/etc/systemd/system/strake@$name.service.d/memory.conf
	done
	strake service install --role=mds --data /srv/mdt --insecure --http none
	strake service install --role=oss --data /srv/ost0 --mgs localhost --listen 127.0.0.1:9890 --insecure --http none
	strake service install --role=client --mgs localhost --mount /mnt/unit --insecure

	echo "budgets follow MemoryMax, and a stream that is larger gets through"
	says 0 "^max_cached_mb: 32$" param client 'llite.*.max_cached_mb'
	says 0 "^6$" param client 'llite.*.max_unstable_mb'
	says 0 "^4$" param client 'llite.*.max_cached_objects_mb'
	says 0 "^48$" param oss rpc.server.max_node_memory_mb
	says 0 "^$((192 * 1048576 / 100 * 20))$" param oss lu_cache.limit_bytes
	dd if=/dev/zero of=/mnt/unit/stream bs=1M count=256 conv=fsync status=none
	rm /mnt/unit/stream
	for name in oss client; do
		says 0 "^0$" of $name NRestarts
		says 0 "^oom_kill 0$" cat "/sys/fs/cgroup$(of $name ControlGroup)/memory.events"
	done

	echo "a wrong configuration is not restarted"
	echo "munt: /x" >/etc/strake/wrong.yaml
	not systemctl start strake@wrong
	says 0 "^failed$" of wrong ActiveState
	says 0 "^78$" of wrong ExecMainStatus
	says 3 '^wrong .*unknown key "munt"' strake service status wrong
	rm /etc/strake/wrong.yaml
	# The end of these restarts is checked below, after other work.
	strake service install --name oss2 --role=oss --data /srv/ost2 --mgs localhost --listen 192.0.2.1:9891 --insecure=any --http none --no-start
	says 0 "^30$" of oss2 StartLimitBurst
	# Thirty emulated starts on a busy host would outlast the limit's interval.
	printf '[Unit]\nStartLimitBurst=3\n' >/etc/systemd/system/strake@oss2.service.d/limit.conf
	systemctl daemon-reload
	systemctl start --no-block strake@oss2
	says 0 strake@oss2.service of client After

	echo "a stopped client refuses writes, and none slips through its restarts"
	systemctl stop strake@client
	says 1 "not connected" touch /mnt/unit/stray
	(
		trap - ERR
		until [[ -e /enough ]]; do : >>/mnt/unit/stray || true; done
	) 2>/dev/null &
	systemctl start strake@client
	touch /enough
	wait $!
	says 1 "" grep "not empty" <(journalctl -u strake@client)
	systemctl stop strake@client
	umount /mnt/unit
	touch /mnt/unit/local
	test "$(ls /mnt/unit)" = local
	rm /mnt/unit/local
	systemctl start strake@client

	echo "a service whose servers are down blocks its mount point"
	strake service install --name early --role=client --mgs localhost:1 --insecure --mgs-timeout 1s --mount /mnt/early --no-start
	not systemctl start strake@early
	says 1 "not connected" touch /mnt/early/stray
	systemctl disable --now strake@early
	rm /etc/strake/early.yaml
	umount /mnt/early

	echo "a node that fails at each start is given up"
	soon systemctl is-failed strake@oss2
	says 0 "repeated too quickly" journalctl -u strake@oss2
	says 3 "^oss2 .*192.0.2.1" strake service status oss2
	systemctl disable strake@oss2
	rm /etc/strake/oss2.yaml

	# It needs the mount when it starts, and for a while after it was told to stop.
	cat >/etc/systemd/system/job.service <<END
[Unit]
After=remote-fs.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c 'echo start >>/mnt/unit/job'
ExecStop=/bin/sh -c 'sleep 5; echo stop >>/mnt/unit/job'
[Install]
WantedBy=multi-user.target
END
	systemctl enable --now job

	nothing_denied
	touch /second
	echo "first boot: $result"
else
	echo "a job has stopped before the mount, and started after it"
	says 0 "^start stop start$" xargs -a /mnt/unit/job
	systemctl stop job

	echo "under the filter, a detached mount follows the changes of another one"
	mkdir /mnt/boot
	mount -t strake -o insecure localhost:/strake /mnt/boot
	echo old >/mnt/unit/shared
	exec 3</mnt/unit/shared
	umount -l /mnt/unit
	echo "new and longer" >/mnt/boot/shared
	says 0 "^new and longer$" cat <&3
	exec 3<&-
	soon not systemctl is-active strake@client
	umount /mnt/boot
	nothing_denied
	echo "second boot: $result"
fi
systemctl --no-block poweroff
