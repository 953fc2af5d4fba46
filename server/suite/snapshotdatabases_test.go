package suite

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// database is a program that keeps an invariant through crashes.
type database struct {
	// prepare, load and recover are shell scripts, which run as nobody in the database's directory. load runs until it is killed.
	// recover prints whether the invariant holds as 1 or 0, and the number of transactions.
	prepare, load, recover string
}

const sqliteTransfer = `PRAGMA synchronous=FULL; BEGIN; UPDATE a SET v = v - 7 WHERE id = 1 + $RANDOM % 5000;
	UPDATE a SET v = v + 7 WHERE id = 1 + $RANDOM % 5000; INSERT INTO log VALUES (randomblob(3000)); COMMIT;`

func sqliteIn(mode string) database {
	return database{
		prepare: `sqlite3 db "PRAGMA journal_mode=` + mode + `; CREATE TABLE log(b); CREATE TABLE a(id INTEGER PRIMARY KEY, v, pad);
			WITH RECURSIVE n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n WHERE i < 5000) INSERT INTO a SELECT i, 0, randomblob(500) FROM n"`,
		load: `while echo "` + sqliteTransfer + `"; do :; done | sqlite3 db`,
		recover: `sqlite3 -separator ' ' db "SELECT (SELECT integrity_check FROM pragma_integrity_check) = 'ok' AND (SELECT sum(v) FROM a) = 0,
			(SELECT count(*) FROM log)"`,
	}
}

// postgres listens only on a socket in the directory sockets.
func postgres(sockets string) database {
	prefix := `export PATH=$(echo /usr/lib/postgresql/*/bin | tr ' ' :):$PATH PGHOST=$(mktemp -d ` + sockets + `/XXX) PGDATABASE=postgres; set -e
		start() { pg_ctl -s -w -t 600 -D pg -l $PGHOST/log -o "-h '' -k $PGHOST -c max_wal_size=48MB -c shared_buffers=8MB" start; }
		`
	return database{
		prepare: prefix + `initdb -N -k pg >/dev/null; start; pgbench -q -i -s 2 2>/dev/null; pg_ctl -s -D pg stop`,
		load: prefix + `postgres -D pg -h '' -k $PGHOST -c max_wal_size=48MB -c shared_buffers=8MB &
			until pg_isready -q; do sleep 0.1; done; pgbench -n -c 4 -T 100000`,
		recover: prefix + `rm pg/postmaster.pid; start; trap 'pg_ctl -s -m immediate -D pg stop' EXIT
			pg_amcheck --install-missing --heapallindexed -t 'pgbench_*' >&2
			psql -AtF ' ' -c "SELECT (s = (SELECT sum(abalance) FROM pgbench_accounts) AND s = (SELECT sum(bbalance) FROM pgbench_branches)
				AND s = (SELECT sum(tbalance) FROM pgbench_tellers))::int, n
				FROM (SELECT coalesce(sum(delta), 0) s, count(*) n FROM pgbench_history) h"`,
	}
}

const nobodyID = 65534

func scriptAsNobody(dir, script string) *exec.Cmd {
	cmd := exec.Command("bash", "-c", script)
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: &syscall.Credential{Uid: nobodyID, Gid: nobodyID}}
	return cmd
}

// recoversFromSnapshots makes snapshots of a database under load, on files with two copies, and opens a copy of each.
func recoversFromSnapshots(t *testing.T, c *cluster, db database) {
	dir := c.open777(t, "db")
	mustRun := func(dir, script string) string {
		t.Helper()
		var messages strings.Builder
		cmd := scriptAsNobody(dir, script)
		cmd.Stderr = &messages
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("in %s: %v\n%s%s", dir, err, out, &messages)
		}
		return string(out)
	}
	mustRun(dir, db.prepare)
	load := scriptAsNobody(dir, db.load)
	must(t, load.Start())
	stop := sync.OnceFunc(func() {
		_ = syscall.Kill(-load.Process.Pid, syscall.SIGKILL)
		_ = load.Wait()
	})
	defer stop()
	count := size(3, 20)
	for i := range count {
		time.Sleep(time.Second) // The load is to change something.
		c.makeSnapshot(t, strconv.Itoa(i))
	}
	stop()

	var transactions []int
	for i := range count {
		local := filepath.Join(c.base, fmt.Sprint("copy", i))
		run(t, "", "cp", "-a", inSnapshot(dir, strconv.Itoa(i))+"/.", local)
		var holds, n int
		out := mustRun(local, db.recover)
		if _, err := fmt.Sscan(out, &holds, &n); err != nil || holds != 1 || i > 0 && n < transactions[i-1] {
			t.Errorf("snapshot %d says %q, after %v transactions: %v", i, out, transactions, err)
		}
		transactions = append(transactions, n)
		must(t, os.RemoveAll(local))
	}
	t.Logf("transactions in the snapshots: %v", transactions)
	if transactions[count-1] <= transactions[0] {
		t.Error("the load has made no progress")
	}
}

func TestSQLiteRecoversFromSnapshots(t *testing.T) {
	need(t, "sqlite3")
	for _, mode := range []string{"DELETE", "WAL"} {
		t.Run(mode, func(t *testing.T) {
			recoversFromSnapshots(t, newCluster(t, layoutProcesses, clusterOptions{extra: twoDomains()}), sqliteIn(mode))
		})
	}
}

func TestPostgreSQLRecoversFromSnapshots(t *testing.T) {
	if found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/pgbench"); len(found) == 0 {
		t.Skip("needs Debian's package postgresql")
	}
	c := newCluster(t, layoutProcesses, clusterOptions{extra: twoDomains()})
	sockets := filepath.Join(c.base, "sockets")
	must(t, os.Mkdir(sockets, 0o755))
	must(t, os.Chown(sockets, nobodyID, nobodyID))
	recoversFromSnapshots(t, c, postgres(sockets))
}
