package rpc

import "testing"

func TestSlowConnectionGetsItsShare(t *testing.T) {
	const mib = 1 << 20
	for _, tc := range []struct {
		name          string
		first, second bulkConn
		wantSecond    bool
	}{
		{"equally fast", bulkConn{bytes: 2 * mib, nsPerByte: 1}, bulkConn{bytes: mib, nsPerByte: 1}, true},
		{"nearly as fast", bulkConn{bytes: 2 * mib, nsPerByte: 1}, bulkConn{bytes: mib, nsPerByte: 3}, true},
		{"not measured", bulkConn{bytes: mib, nsPerByte: 1}, bulkConn{}, true},
		{"being measured", bulkConn{bytes: 8 * mib, nsPerByte: 1}, bulkConn{bytes: mib}, false},
		{"ten times slower", bulkConn{bytes: 8 * mib, nsPerByte: 1}, bulkConn{nsPerByte: 10}, false},
		{"ten times slower, beside a long queue", bulkConn{bytes: 10 * mib, nsPerByte: 1}, bulkConn{nsPerByte: 10}, true},
	} {
		if got := soonest([]*bulkConn{&tc.first, &tc.second}, mib) == &tc.second; got != tc.wantSecond {
			t.Errorf("%s: the second is picked: %v", tc.name, got)
		}
	}
}

func TestOneLongWaitHardlySlowsAConnection(t *testing.T) {
	var c bulkConn
	c.observe(8)
	c.observe(8000)
	if c.nsPerByte != 9 {
		t.Errorf("%v ns a byte, want 9", c.nsPerByte)
	}
}
