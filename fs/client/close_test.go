package client

import "testing"

// fakeProcesses has the threads 10 to 19 in process 1, 20 to 29 in process 2, and so on. Threads from 90 on have ended.
type fakeProcesses struct{}

func (fakeProcesses) ProcessOf(thread uint32) (uint32, bool) { return thread / 10, thread != 0 }
func (fakeProcesses) HasThread(process, thread uint32) bool  { return thread/10 == process }
func (fakeProcesses) ThreadExists(thread uint32) bool        { return thread != 0 && thread < 90 }

func TestOnlyAProcessThatMayHaveWrittenWaitsInClose(t *testing.T) {
	const opener = 10
	for name, c := range map[string]struct {
		processes      Processes
		writer, closer uint32
		waits          bool
	}{
		"another thread of the opener": {fakeProcesses{}, 20, 11, true},
		"another thread of the writer": {fakeProcesses{}, 20, 21, true},
		"a child that has not written": {fakeProcesses{}, 11, 30, false},
		"the writer has ended":         {fakeProcesses{}, 90, 30, true},
		"the closer is not known":      {fakeProcesses{}, 11, 0, true},
		"processes are not known":      {nil, 11, 30, true},
	} {
		var writers writerThreads
		writers.add(c.writer)
		if waits := writers.includes(c.processes, c.closer, opener); waits != c.waits {
			t.Errorf("%s: waits is %v", name, waits)
		}
	}
}
