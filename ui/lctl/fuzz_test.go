package lctl

import "testing"

func FuzzOSTs(f *testing.F) {
	f.Add("OST[0-3,8-f/2]")
	f.Add("strake-OST0004_UUID")
	f.Fuzz(func(t *testing.T, text string) {
		if osts, err := appendOSTs(nil, "strake", text); err == nil && (len(osts) == 0 || len(osts) > ostsMax) {
			t.Errorf("%d OSTs", len(osts))
		}
	})
}
