package sim

import (
	"bytes"
	"time"
)

// loseProducerWithMDS has a consumer read and remove a producer's files before they are committed. The producer and the MDS then lose power.
func (r *run) loseProducerWithMDS() {
	producer, consumer := r.mountAfresh(), r.mounts[0]
	handOver := func() {
		at, data := r.newName("queued"), r.randomBytes(4000)
		f, err := producer.create(rootID, at, 0o644, striping{onMDT: true, stripes: 1, copies: 1}.encoded())
		r.succeed("create", err)
		_, err = f.write(0, data)
		r.succeed("write", err)
		r.succeed("close", f.close())
		time.Sleep(20 * time.Millisecond) // The MDT gets the close, so that the lookup can bring the bytes.
		got, err := consumer.readFile(background, at)
		r.succeed("read", err)
		r.expect(bytes.Equal(got, data), "%s has other bytes than were written", at)
		r.succeed("unlink", consumer.remove(rootID, at, false))
	}
	handOver()
	r.syncMounts()
	commits := r.mds().param("mdt.*.async_commit_count")
	for range 5 {
		handOver()
	}
	r.expect(r.mds().param("mdt.*.async_commit_count") == commits, "the unlinks have forced commits")

	mds := r.leader().mds
	r.stop(powerCut, mds)
	producer.kill(powerCut)
	r.start(mds)
	r.awaitMDT()
	r.syncMounts()
	refused := r.mds().param("mdt.*.vbr_refused")
	r.expect(refused == "0", "%s replays are refused", refused)
}
