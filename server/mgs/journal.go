package mgs

import "container/list"

// journal knows when each target has last changed in this start of the MGS, removed ones included. It has one entry for each. The zero
// value is empty.
type journal struct {
	order list.List // of change, the newest last
	byKey map[targetKey]*list.Element
}

type change struct {
	key targetKey
	// version was the configuration's at the time.
	version uint64
}

// note enters a change. Precondition: version is no lower than any before.
func (j *journal) note(key targetKey, version uint64) {
	if j.byKey == nil {
		j.byKey = make(map[targetKey]*list.Element)
	}
	if e := j.byKey[key]; e != nil {
		j.order.Remove(e)
	}
	j.byKey[key] = j.order.PushBack(change{key, version})
}

// since lists the targets that have changed under a version or later. Its time is proportional to their number.
func (j *journal) since(version uint64) (keys []targetKey) {
	for e := j.order.Back(); e != nil && e.Value.(change).version >= version; e = e.Prev() {
		keys = append(keys, e.Value.(change).key)
	}
	return keys
}
