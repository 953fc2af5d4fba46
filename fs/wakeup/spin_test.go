package wakeup

import (
	"testing"
	"testing/synctest"
	"time"
)

func oneSpinner() *Spinners {
	s := NewSpinners()
	s.on.Store(true)
	s.most.Store(1)
	return s
}

// spun waits for what comes after a time, by looks that take step each, and tells how many there were.
func spun(w *Waiter, after, step time.Duration) (looks int, came bool) {
	at := time.Now().Add(after)
	came = w.Spin(func() bool {
		if looks++; !time.Now().Before(at) {
			return true
		}
		<-time.After(step)
		return false
	})
	return looks, came
}

func TestSpinningIsGivenUpWhereItDoesNotPay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, spins := Waiter{Of: oneSpinner()}, 0
		if _, came := spun(&w, spinTime/2, 10*time.Microsecond); !came {
			t.Error("what comes soon is not waited for")
		}
		for range 1000 {
			looks, came := spun(&w, time.Second, 10*time.Microsecond)
			if came {
				t.Fatal("a second was spent spinning")
			}
			spins += min(looks, 1)
		}
		if spins < 2 || spins > 15 {
			t.Errorf("%d of 1000 long waits began with spinning", spins)
		}
	})
}

func TestDistantServerIsAwaitedAsleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, spins := Waiter{Of: oneSpinner()}, 0
		for range 1000 {
			looks, _ := spun(&w, 200*time.Microsecond, 10*time.Microsecond)
			spins += min(looks, 1)
		}
		if spins > 15 {
			t.Errorf("%d of 1000 waits of 200 µs began with spinning", spins)
		}
	})
}

func TestNobodySpinsOnACrowdedMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, lost := Waiter{Of: oneSpinner()}, time.Duration(0)
		for began := time.Now(); time.Since(began) < 10*time.Second; <-time.After(time.Millisecond) {
			if looks, _ := spun(&w, time.Microsecond, 3*time.Millisecond); looks > 0 {
				lost += 3 * time.Millisecond
			}
		}
		if lost == 0 || lost > 100*time.Millisecond {
			t.Errorf("%v of 10 s were lost to others", lost)
		}
	})
}

func TestSpinnersAreBounded(t *testing.T) {
	s, at := oneSpinner(), func() bool { return true }
	first, second, without := Waiter{Of: s}, Waiter{Of: s}, Waiter{}
	first.Spin(func() bool {
		if second.Spin(at) {
			t.Error("two spin where one may")
		}
		return true
	})
	if !second.Spin(at) {
		t.Error("the place is not given back")
	}
	if s.on.Store(false); second.Spin(at) || without.Spin(at) {
		t.Error("spinning where it is not allowed")
	}
}

func TestPaceGrowsOnlyInALongRun(t *testing.T) {
	var p Pace
	lasted, wait := time.Duration(0), time.Duration(0)
	for range 100 {
		if wait = p.Next(time.Millisecond, 50); wait > time.Millisecond+lasted/8 {
			t.Fatalf("%v between looks after a run of %v", wait, lasted)
		}
		lasted += wait
	}
	if after := p.Next(time.Millisecond, 1); wait != paceMost || after != time.Millisecond {
		t.Errorf("%v in the run, %v after it", wait, after)
	}
}
