package fair

import "context"

// Flow says whose a request is. The zero value stands for all requests whose user is not known.
type Flow struct {
	// User is one more than the uid. Values above 1<<32 are for work that is no user's.
	User uint64
	// Job is a hash of the job's name, 0 for none.
	Job uint32
}

// NewFlow returns the flow of a job, whose name may be empty. user is one more than the uid, or 0.
func NewFlow(user uint32, job []byte) Flow {
	flow := Flow{User: uint64(user)}
	for _, b := range job {
		flow.Job = (flow.Job ^ uint32(b)) * 16777619 // FNV-1a, from 0
	}
	return flow
}

// Key is the context key under which a request's context offers its Caller.
type Key struct{}

// Caller finds out whose a request is. It is asked only when the request has to wait, by any goroutine, also after the request has ended.
type Caller interface {
	Flow() Flow
}

// FlowOf returns the flow of the request of ctx.
func FlowOf(ctx context.Context) Flow {
	if c, ok := ctx.Value(Key{}).(Caller); ok {
		return c.Flow()
	}
	return Flow{}
}
