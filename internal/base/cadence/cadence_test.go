package cadence

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTimersFallTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := <-Next(time.Second)
		time.Sleep(900 * time.Millisecond)
		short, long, pause := Next(250*time.Millisecond), Next(time.Second), Pause(time.Second)
		for ticks, want := range map[<-chan time.Time]time.Duration{short: time.Second, long: time.Second, pause: 2 * time.Second} {
			if got := (<-ticks).Sub(first); got != want {
				t.Errorf("a tick after %v, want %v", got, want)
			}
		}
	})
}
