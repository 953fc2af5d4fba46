package osc

import (
	"bytes"
	"sync/atomic"
)

// Job is the job that works on a file, and its user, for the OSTs' statistics and queues. The file's objects share it. Its zero value is none. Safe for concurrent use.
type Job struct {
	name atomic.Pointer[[]byte]
	user atomic.Uint32 // one more than the uid
}

// SetUser makes uid the user.
func (j *Job) SetUser(uid uint32) { j.user.Store(uid + 1) }

// wireUser is the user as requests name it.
func (j *Job) wireUser() uint32 {
	if j == nil {
		return 0
	}
	return j.user.Load()
}

// Set makes name the job; it must not be changed afterwards.
func (j *Job) Set(name []byte) {
	if have := j.name.Load(); have == nil && len(name) == 0 || have != nil && bytes.Equal(*have, name) {
		return
	}
	j.name.Store(&name)
}

// append adds the job's name to b.
func (j *Job) append(b []byte) []byte {
	if j == nil {
		return b
	}
	if name := j.name.Load(); name != nil {
		return append(b, *name...)
	}
	return b
}
