package ost_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/ost"
)

func scatteredRead(runs ...extent.Extent) *wirepb.ReadRequest {
	m := &wirepb.ReadRequest{Object: object(1), Offset: wire.Scattered}
	for _, run := range runs {
		m.Runs = wire.AppendRun(m.Runs, run)
		m.Length += uint32(run.Len())
	}
	return m
}

func TestScatteredReadGivesItsRunsUpToTheEnd(t *testing.T) {
	const size = 100_000
	_, _, c := pair(t, ost.Options{})
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // It never fails.
	must(c.write(1, 0, data))
	random := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		var runs []extent.Extent
		var want []byte
		end := uint64(0)
		for range 1 + random.IntN(20) {
			start := end + random.Uint64N(9000)
			end = start + 1 + random.Uint64N(9000)
			runs = append(runs, extent.Extent{Start: start, End: end})
			want = append(want, data[min(start, size):min(end, size)]...)
		}
		m := scatteredRead(runs...)
		r := rpc.Request{Op: wire.OpRead, Body: m, Into: make([]byte, m.Length)}
		if err := c.run(&r); err != nil || !bytes.Equal(r.Into[:r.N], want) {
			t.Fatalf("the runs %v give %d bytes that are not the %d wanted: %v", runs, r.N, len(want), err)
		}
	}
}

func TestMalformedScatteredReadsAreRefused(t *testing.T) {
	_, _, c := pair(t, ost.Options{})
	must(c.write(1, 0, make([]byte, 100)))
	first, second := extent.Extent{End: 10}, extent.Extent{Start: 20, End: 30}
	understated, placed := scatteredRead(first, second), scatteredRead(first, second)
	understated.Length--
	placed.Offset = 0
	for name, m := range map[string]*wirepb.ReadRequest{
		"descending":         scatteredRead(second, first),
		"too long":           scatteredRead(extent.Extent{End: wire.ScatteredReadMax + 1}),
		"longer than stated": understated,
		"with an offset":     placed,
	} {
		t.Run(name, func(t *testing.T) {
			wantKind(t, c.run(&rpc.Request{Op: wire.OpRead, Body: m, Into: make([]byte, m.Length)}), status.Protocol)
		})
	}
}
