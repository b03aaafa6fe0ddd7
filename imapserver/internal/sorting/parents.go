package sorting

// maxSteps is the approximate number of steps between two calls of the function alive.
const maxSteps = 1 << 20

// A linker finds the parents of messages by their references (RFC 5256 §3, REFERENCES, step 1). The
// nodes are those of a Forest, but here each missing message has a node.
type linker struct {
	nodes    idTable
	parent   []int32 // of each node, or none; never a cycle
	isParent []bool  // whether the node has, or had, a child
	steps    int     // since the last call of alive
}

// parents returns the parent of each node. The parent of a message is another message, a missing
// message without a parent, or none.
func parents(links []Links, alive func() error) ([]int32, error) {
	l := &linker{nodes: newIDTable(len(links)), parent: filled(len(links)), isParent: make([]bool, len(links))}
	for i, m := range links {
		if m.ID != 0 {
			l.nodes.find(m.ID, int32(i)) // of messages with the same id, the first one keeps it
		}
	}
	for i, m := range links {
		l.add(int32(i), m.References)
		if l.steps >= maxSteps {
			l.steps = 0
			if err := alive(); err != nil {
				return nil, err
			}
		}
	}
	for i := range links {
		l.parent[i] = l.existing(l.parent[i], int32(len(links)))
	}
	return l.parent, nil
}

// add links the ancestors of a message with each other, and the last of them with the message.
func (l *linker) add(message int32, references []uint64) {
	l.steps += len(references) + 1
	last := int32(none)
	for _, id := range references {
		node := l.node(id)
		if last != none && l.parent[node] == none {
			l.link(last, node)
		}
		last = node
	}
	// The last reference is the true parent, even if another message has linked this one elsewhere.
	if l.parent[message] != last {
		l.parent[message] = none
		if last != none {
			l.link(last, message)
		}
	}
}

// node returns the node with this message id. If there is none, it adds a missing message.
func (l *linker) node(id uint64) int32 {
	next := int32(len(l.parent))
	node := l.nodes.find(id, next)
	if node == next {
		l.parent = append(l.parent, none)
		l.isParent = append(l.isParent, false)
	}
	return node
}

// link makes a node the child of another one, unless this would make a cycle. The child must have
// no parent.
func (l *linker) link(parent, child int32) {
	if parent == child {
		return
	}
	if l.isParent[child] {
		for node := parent; node != none; node = l.parent[node] {
			l.steps++
			if node == child {
				return
			}
		}
	}
	l.parent[child] = parent
	l.isParent[parent] = true
}

// existing replaces missing messages by their ancestors (step 3): it returns node or its nearest
// ancestor below n, which is the number of messages. If all of them are missing, it returns the
// highest one. The nodes on the way get this result as their parent, so that later calls are short.
func (l *linker) existing(node, n int32) int32 {
	if node < n {
		return node // also none
	}
	top := node
	for top >= n && l.parent[top] != none {
		top = l.parent[top]
	}
	for node != top {
		node, l.parent[node] = l.parent[node], top
	}
	return top
}

// An idTable maps hashes of message ids to nodes. It is faster than a map, because it need not hash
// its keys. THREAD looks up each reference of each message.
type idTable struct {
	slots []idSlot // a power of two, at least a third of them free
	used  int
}

// newIDTable returns a table with room for n ids.
func newIDTable(n int) idTable {
	size := 8
	for size < 2*n {
		size *= 2
	}
	return idTable{slots: make([]idSlot, size)}
}

type idSlot struct {
	id   uint64 // 0: the slot is free
	node int32
}

// find returns the node of id, which must not be 0. If there is none yet, id gets the given node.
func (t *idTable) find(id uint64, node int32) int32 {
	s := t.slot(id)
	if s.id == id {
		return s.node
	}
	t.used++
	if 3*t.used > 2*len(t.slots) {
		old := t.slots
		t.slots = make([]idSlot, 2*len(old))
		for _, o := range old {
			if o.id != 0 {
				*t.slot(o.id) = o
			}
		}
		s = t.slot(id)
	}
	*s = idSlot{id, node}
	return node
}

// slot returns the slot that has id, or the free slot for it.
func (t *idTable) slot(id uint64) *idSlot {
	last := uint64(len(t.slots) - 1)
	for i := id; ; i++ {
		if s := &t.slots[i&last]; s.id == id || s.id == 0 {
			return s
		}
	}
}
