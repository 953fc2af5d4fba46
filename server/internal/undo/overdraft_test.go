package undo

import (
	"bytes"
	"errors"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/store"
)

// fullDevice has only its reserve left, as if other writers took all room that comes free.
type fullDevice struct {
	store.Device
	// peakBytes is the most that was in use at a call of Statfs.
	peakBytes int64
}

func (d *fullDevice) Statfs() (store.Statfs, error) {
	st, err := d.Device.Statfs()
	d.peakBytes = max(d.peakBytes, int64(st.Total-st.Free))
	st.Avail = 0
	return st, err
}

func (r *rig) fillDisk() *fullDevice {
	full := &fullDevice{Device: r.dev}
	r.o.Device = full
	return full
}

func TestFullDiskDoesNotRefuseAReservedChange(t *testing.T) {
	saveAhead := func(r *rig, change ofd.Change) {
		r.cut()
		r.Reserve(r.id, change.Extent)
		must(r.t, r.SaveAhead(r.t.Context(), env.New(), r.id, change.Extent))
	}
	losses := map[string]func(*rig, ofd.Change){
		"restart": func(r *rig, change ofd.Change) {
			saveAhead(r, change)
			r.losePower(true)
		},
		"withdrawal and write by another client": func(r *rig, change ofd.Change) {
			saveAhead(r, change)
			r.Withdraw(r.id)
			r.write(0, []byte("other"))
		},
		"withdrawal before the first snapshot": func(r *rig, change ofd.Change) {
			r.Reserve(r.id, change.Extent)
			r.Withdraw(r.id)
		},
	}
	for loss, reserveAndLose := range losses {
		for name, change := range zeroings(fid.ObjectID{ID: 1}) {
			t.Run(name+" after "+loss, func(t *testing.T) {
				r := newRig(t)
				r.fillForOverdraft()
				reserveAndLose(r, change)
				r.cut()
				r.changeOnFullDisk(change)
			})
		}
	}
}

func (r *rig) fillForOverdraft() {
	for off := uint64(0); off < 3*overdraftBytes; off += segmentBytes {
		r.write(off, bytes.Repeat([]byte{byte(1 + off/segmentBytes)}, segmentBytes))
	}
}

// changeOnFullDisk makes a change that reaches the object's end. It must be refused unless it is reserved.
func (r *rig) changeOnFullDisk(change ofd.Change) {
	t := r.t
	want, used, full := r.readLive(), r.usedBytes(), r.fillDisk()
	if _, err := r.Change(t.Context(), env.New(), &change); !errors.Is(err, status.NoSpace) || !bytes.Equal(r.readLive(), want) {
		t.Fatalf("without a reservation: %v; want ENOSPC and the old bytes", err)
	}
	change.Reserved = true
	_, err := r.Change(t.Context(), env.New(), &change)
	must(t, err)
	clear(want[change.Extent.Start:])
	if !bytes.Equal(r.readLive(), want[:change.Zeroing().SizeAfter(uint64(len(want)))]) {
		t.Error("the object does not have the change")
	}
	if more := full.peakBytes - used; more > overdraftBytes {
		t.Errorf("the change has taken %d bytes of the reserve", more)
	}
	r.losePower(true)
	r.verifyWhole()
}
