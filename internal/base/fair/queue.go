package fair

import "sync"

// Quantum is the cost that a user, and a job of that user, is served in one round.
const Quantum = 1 << 20

// spareMax bounds the nodes that a queue keeps for reuse.
const spareMax = 64

// Queue orders waiting requests by deficit round robin over users, and then over their jobs. The zero value is empty.
// Precondition: every method is called with the owner's mutex held.
type Queue struct {
	root  node // its children are users, theirs jobs, and theirs requests
	users map[uint64]*node
	jobs  map[Flow]*node
	spare []*node
	count int
}

// node is a user, a job or a request. The children of a node form a ring, and it is the turn of first.
type node struct {
	parent, first, prev, next *node

	flow Flow
	// deficit is a user's or a job's. That of a first child is above 0.
	deficit int64

	// Of a request:
	cost    int64
	value   uint32
	item    any
	granted chan struct{} // has room for one token
}

// Waiter is the place of a request in a Queue.
type Waiter struct{ n *node }

// Len is how many requests wait.
func (q *Queue) Len() int { return q.count }

// Push adds a request. Wait must follow.
func (q *Queue) Push(flow Flow, cost int64) Waiter {
	if q.users == nil {
		q.users = map[uint64]*node{}
		q.jobs = map[Flow]*node{}
	}
	user := q.users[flow.User]
	if user == nil {
		user = q.add(&q.root, flow)
		q.users[flow.User] = user
	}
	job := q.jobs[flow]
	if job == nil {
		job = q.add(user, flow)
		q.jobs[flow] = job
	}
	request := q.add(job, flow)
	request.cost = cost
	q.count++
	return Waiter{request}
}

// Next is the cost of the request whose turn it is. Precondition: Len > 0.
func (q *Queue) Next() int64 { return q.root.first.first.first.cost }

// Grant ends the wait of the request whose turn it is, and passes it a value. It does not block. Precondition: Len > 0.
func (q *Queue) Grant(value uint32) {
	request := q.pop()
	request.value = value
	request.granted <- struct{}{}
}

// Put adds an item that no goroutine waits with, at the cost Quantum. Precondition: the queue is used with Put and Take alone.
func (q *Queue) Put(flow Flow, item any) { q.Push(flow, Quantum).n.item = item }

// Take removes and returns the item whose turn it is. Precondition: Len > 0.
func (q *Queue) Take() any {
	request := q.pop()
	item := request.item
	request.item = nil
	q.keep(request)
	return item
}

// pop removes the request whose turn it is, and charges its user and its job.
func (q *Queue) pop() *node {
	user := q.root.first
	job := user.first
	request := job.first
	user.deficit -= request.cost
	job.deficit -= request.cost
	q.remove(request)
	return request
}

// Wait waits until w is granted, or until cancel or stop is closed; either may be nil. It unlocks mu, the owner's mutex, meanwhile.
// A request that was not granted has left the queue, and the next one may fit where this one did not.
func (q *Queue) Wait(w Waiter, mu *sync.Mutex, cancel, stop <-chan struct{}) (value uint32, granted bool) {
	request := w.n
	mu.Unlock()
	select {
	case <-request.granted:
	case <-cancel:
	case <-stop:
	}
	mu.Lock()
	granted = request.parent == nil
	if !granted {
		q.remove(request)
	} else if len(request.granted) > 0 {
		<-request.granted
	}
	value = request.value
	q.keep(request)
	return value, granted
}

// remove takes a request out, with its job and its user if those have no other.
func (q *Queue) remove(request *node) {
	job := request.parent
	user := job.parent
	q.count--
	request.unlink()
	if job.first == nil {
		job.unlink()
		delete(q.jobs, job.flow)
		q.keep(job)
	}
	user.advance()
	if user.first == nil {
		user.unlink()
		delete(q.users, user.flow.User)
		q.keep(user)
	}
	q.root.advance()
}

// add makes a node the last child of parent.
func (q *Queue) add(parent *node, flow Flow) *node {
	var n *node
	if last := len(q.spare) - 1; last >= 0 {
		n = q.spare[last]
		q.spare = q.spare[:last]
	} else {
		n = &node{granted: make(chan struct{}, 1)}
	}
	n.parent = parent
	n.flow = flow
	n.deficit = Quantum
	if parent.first == nil {
		parent.first = n
		n.prev = n
		n.next = n
		return n
	}
	n.prev = parent.first.prev
	n.next = parent.first
	n.prev.next = n
	n.next.prev = n
	return n
}

func (q *Queue) keep(n *node) {
	if len(q.spare) < spareMax {
		q.spare = append(q.spare, n)
	}
}

// unlink takes n from its parent.
func (n *node) unlink() {
	if n.next == n {
		n.parent.first = nil
	} else if n.parent.first == n {
		n.parent.first = n.next
	}
	n.prev.next = n.next
	n.next.prev = n.prev
	n.parent = nil
	n.prev = nil
	n.next = nil
}

// advance passes the turn on until a child has it that may be served. Each one that is passed over gets the quantum of its next round.
func (n *node) advance() {
	for n.first != nil && n.first.deficit <= 0 {
		n.first.deficit += Quantum
		n.first = n.first.next
	}
}
