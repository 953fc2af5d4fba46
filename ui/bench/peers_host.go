package bench

import (
	"errors"
	"fmt"
	"os"
	"time"
)

// cpuTick is the unit of /proc/stat (USER_HZ).
const cpuTick = 10 * time.Millisecond

// machineCPU is how long all processors together have been busy since boot.
func machineCPU() (time.Duration, error) {
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, fmt.Errorf("bench: %w", err)
	}
	return busyTime(string(text))
}

func busyTime(procStat string) (time.Duration, error) {
	var user, nice, system, idle, iowait, irq, softirq int64
	if _, err := fmt.Sscanf(procStat, "cpu %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &iowait, &irq, &softirq); err != nil {
		return 0, fmt.Errorf("bench: /proc/stat: %w", err)
	}
	return time.Duration(user+nice+system+irq+softirq) * cpuTick, nil
}

// keepAwake keeps the host's idle processors awake until release is called, so that every system gets what strake's servers would arrange for
// themselves alone. If the device is not available to this process, neither is it to the servers that it starts. condition says which is the case.
func keepAwake(device string) (condition string, release func()) {
	f, err := os.OpenFile(device, os.O_WRONLY, 0)
	if err == nil {
		if _, err = f.Write(make([]byte, 4)); err == nil { // 0 µs as an int32
			return "idle processors are kept awake for all systems (" + device + ")", func() { _ = f.Close() }
		}
		err = errors.Join(err, f.Close())
	}
	return fmt.Sprintf("idle processors are kept awake for no system (%v)", err), func() {}
}
