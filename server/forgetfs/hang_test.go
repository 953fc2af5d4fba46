package forgetfs_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
)

func TestHungDatabaseStallsOnlyItsReaders(t *testing.T) {
	d := newDisk(t)
	dir, e := filepath.Join(d.Dir, "store"), env.New()
	dev, err := openStore(dir, time.Hour)
	must(t, err)
	for i := range 4000 { // more than a start reads ahead
		e.Reset()
		tx := dev.Begin(e)
		tx.Put(0, fmt.Append(nil, i), make([]byte, 1000))
		_, err := dev.Publish(tx)
		must(t, err)
	}
	must(t, dev.Close())
	dev, err = openStore(dir, time.Hour)
	must(t, err)

	// A process that has stalled cannot wake the disk itself.
	rescue := exec.Command("sh", "-c", fmt.Sprint("timeout 20 cat; kill -CONT ", d.Process().Pid))
	wake, err := rescue.StdinPipe()
	must(t, err)
	must(t, rescue.Start())
	_, err = wake.Write(make([]byte, 1<<20)) // Once it reads, its exec has closed our files, which needs the disk.
	must(t, err)
	must(t, d.Hang())
	began, scanned := time.Now(), make(chan error, 1)
	go func() { scanned <- dev.Scan(e, 0, nil, nil, func(_, _ []byte) bool { return true }) }()
	time.Sleep(300 * time.Millisecond)
	runtime.GC()
	collected := time.Since(began)
	space, err := dev.Statfs()
	if took := time.Since(began); took > 15*time.Second || err != nil || space.Total == 0 {
		t.Errorf("a garbage collection ended after %v, and Statfs after %v with %+v, %v", collected, took, space, err)
	} else if len(scanned) > 0 {
		t.Error("the scan has not needed the disk")
	}
	must(t, wake.Close())
	must(t, rescue.Wait())
	must(t, <-scanned)
	must(t, dev.Close())
}
