package cli

import (
	"net"
	"os"
	"strconv"
	"time"
)

// The words of sd_notify(3) and sd_watchdog_enabled(3).
const (
	notifyEnv       = "NOTIFY_SOCKET"
	watchdogEnv     = "WATCHDOG_USEC"
	watchdogPIDEnv  = "WATCHDOG_PID"
	readyMessage    = "READY=1"
	watchdogMessage = "WATCHDOG=1"
)

// notifyReady tells whoever started the process that it is up: systemd (Type=notify) and the mount helper listen on the socket that
// NOTIFY_SOCKET names. It feeds systemd's watchdog until stop is called.
func (r *runner) notifyReady() (stop func()) {
	r.tellReady()
	return r.feedWatchdog()
}

func (r *runner) tellReady() {
	r.notify(readyMessage + "\nSTATUS=" + r.cfg.Roles.String() + " of " + r.cfg.FSName)
}

// feedWatchdog feeds systemd's watchdog until stop is called.
//
// The watchdog asks neither disks nor other nodes: a restart brings neither back, and would cost a client what it has not written yet.
func (r *runner) feedWatchdog() (stop func()) {
	usec, err := strconv.ParseUint(getEnv(r.deps.Environ, watchdogEnv), 10, 48)
	if pid := getEnv(r.deps.Environ, watchdogPIDEnv); err != nil || usec == 0 || pid != "" && pid != strconv.Itoa(os.Getpid()) {
		return func() {}
	}
	return every(time.Duration(usec)*time.Microsecond/4, func() { r.notify(watchdogMessage) })
}

func (r *runner) notify(message string) {
	name := getEnv(r.deps.Environ, notifyEnv)
	if name == "" {
		return
	}
	if w := r.deps.worker; w != nil { // systemd listens only to the process that it has started.
		w.link.Notify(message)
		return
	}
	conn, err := net.Dial("unixgram", name)
	if err == nil {
		_ = conn.SetDeadline(time.Now().Add(stopLimit / 2)) // a starter that does not read must not keep the process
		_, err = conn.Write([]byte(message))
		conn.Close()
	}
	if err != nil {
		r.log.Warn("cannot tell the starter that the node is up", "socket", name, "error", err)
	}
}

// every calls f again and again until stop is called, which waits for it.
func every(period time.Duration, f func()) (stop func()) {
	quit := make(chan struct{})
	go func() {
		for tick := time.Tick(period); ; {
			select {
			case <-tick:
				f()
			case <-quit:
				return
			}
		}
	}()
	return func() { quit <- struct{}{} }
}
