package reconciler

import "github.com/poplin-net/poplin/schema/wake"

// Put sets an object as another program would, and signals a change.
func (m *Memory) Put(o Object) {
	m.mu.Lock()
	m.objects[o.Key()] = o
	m.mu.Unlock()
	wake.Signal(m.changes)
}

// Remove removes an object as another program would, and signals a change.
func (m *Memory) Remove(key Key) {
	m.mu.Lock()
	delete(m.objects, key)
	m.mu.Unlock()
	wake.Signal(m.changes)
}

// Fail makes every operation on key fail with err. A nil err ends that.
func (m *Memory) Fail(key Key, err error) {
	m.mu.Lock()
	m.failures[key] = err
	m.mu.Unlock()
}

// Conflicts sets the conflicts that Observe returns.
func (m *Memory) Conflicts(c ...Conflict) {
	m.mu.Lock()
	m.conflicts = c
	m.mu.Unlock()
}
