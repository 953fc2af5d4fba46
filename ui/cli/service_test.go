package cli_test

import "testing"

func TestWrongConfigurationHasAStatusOfItsOwnInAService(t *testing.T) {
	service := []string{"SERVICE_STRAKE=1"}
	for _, tc := range []struct {
		name    string
		environ []string
		config  string
		status  int
	}{
		{name: "by hand", config: "none", status: 2},
		{name: "service", environ: service, config: "none", status: 78},
		{name: "service without its file", environ: service, config: t.TempDir() + "/absent.yaml", status: 78},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := call(tc.environ, never(t), "strake", "--config="+tc.config, "--role=nothing")
			if r.status != tc.status {
				t.Errorf("status %d, want %d; stderr %q", r.status, tc.status, r.stderr)
			}
		})
	}
}
