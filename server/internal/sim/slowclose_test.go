package sim

import (
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/mdc"
)

// closeUnderRateLimit closes a file whose layout and size its mount has to ask for, while each such request waits for half a second.
func (r *run) closeUnderRateLimit() {
	const longestWait = 15 * time.Second
	at := r.putFiles(1, striping{onMDT: true, stripes: 1, copies: 2})[0]
	i, closing := r.model.Live[at], r.mounts[0]
	var files []openFile
	for _, m := range r.mounts { // The second writer takes the size from the first.
		f, err := m.open(background, i.Owner, at, syscall.O_WRONLY)
		r.succeed("open", err)
		files = append(files, f)
	}
	mdt := closing.session.MDC()
	_, err := mdt.FailCopy(background, r.fidOf(i), layout.Stripe{}, 0) // The comparison of the copies recalls the layout.
	r.succeed("asking for a comparison", err)
	r.succeed("limit_add", r.mds().SetPermanent(background, "limit.slow", "ops=2 uid=0"))
	time.Sleep(quietTime)
	for range 3 { // These use the limit's burst up.
		r.succeed("getattr", mdt.Getattr(background, as(rootID), r.fidOf(i), new(mdc.Entry)))
	}

	began := time.Now()
	r.succeed("close", files[0].close())
	r.await("the report of the close", func() bool { return len(closing.files.Writers()) == 0 })
	r.expect(time.Since(began) < longestWait, "the close was reported after %v", time.Since(began))
	r.succeed("limit_add", r.mds().SetPermanent(background, "limit.slow", "ops=1000000 uid=0"))
	r.succeed("close", files[1].close())
}
