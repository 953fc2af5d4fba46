package disks

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestWriterOutlivesADiskThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Writer
		var written []int
		thawed := make(chan struct{})
		began := time.Now()
		for version := range 3 {
			err := w.Write("hung", func() error {
				<-thawed
				written = append(written, version)
				return nil
			})
			if err == nil {
				t.Errorf("version %d counts as written", version)
			}
		}
		if err := w.Write("sound", func() error { return nil }); err != nil || time.Since(began) != writePatience {
			t.Errorf("after %v another file gives %v", time.Since(began), err)
		}
		close(thawed)
		synctest.Wait()
		if !slices.Equal(written, []int{0, 2}) {
			t.Errorf("versions %v were written", written)
		}
	})
}
