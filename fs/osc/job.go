package osc

import (
	"bytes"
	"sync/atomic"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/internal/base/fair"
)

// Job is the job that works on a file, and its user, for the OSTs' statistics and queues. The file's objects share it. Its zero value is none. Safe for concurrent use.
type Job struct {
	name  atomic.Pointer[[]byte]
	user  atomic.Uint32 // one more than the uid
	group atomic.Uint32 // one more than that user's gid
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

// SetGroup makes gid the user's primary group.
func (j *Job) SetGroup(gid uint32) { j.group.Store(gid + 1) }

// wireGroup is the group as requests name it.
func (j *Job) wireGroup() uint32 {
	if j == nil {
		return 0
	}
	return j.group.Load()
}

// flow is that of the job's requests.
func (j *Job) flow() fair.Flow {
	if j == nil {
		return fair.Flow{}
	}
	if name := j.name.Load(); name != nil {
		return fair.NewFlow(j.user.Load(), *name)
	}
	return fair.NewFlow(j.user.Load(), nil)
}

// asker is for whom the file's locks are asked.
func (j *Job) asker() ldlm.Asker {
	if j == nil {
		return ldlm.Asker{}
	}
	if name := j.name.Load(); name != nil {
		return ldlm.NewAsker(j.user.Load(), *name)
	}
	return ldlm.Asker{User: j.user.Load()}
}

// Set makes name the job; it must not be changed afterwards.
func (j *Job) Set(name []byte) {
	if have := j.name.Load(); have == nil && len(name) == 0 || have != nil && bytes.Equal(*have, name) {
		return
	}
	j.name.Store(&name)
}

// Get returns what Set, SetUser and SetGroup were given.
func (j *Job) Get() (name []byte, uid, gid uint32) {
	return j.append(nil), j.user.Load() - 1, j.group.Load() - 1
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
